package commands

import (
	"strconv"
	"testing"
	"time"

	nodemessage "github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestJSONFilter(t *testing.T) {
	keep := []string{"id", "n", "none"}
	for name, c := range map[string]struct {
		filter jsonFilter
		body   string
		want   string
		pass   bool
	}{
		"no filter takes anything":              {jsonFilter{}, "no JSON", "no JSON", true},
		"what is no JSON":                       {jsonFilter{field: "a"}, "no JSON", "", false},
		"what is no object":                     {jsonFilter{field: "a"}, `["a"]`, "", false},
		"null":                                  {jsonFilter{keep: keep}, `null`, "", false},
		"a field that is there":                 {jsonFilter{field: "a"}, `{ "a" : null }`, `{ "a" : null }`, true},
		"a field that is not":                   {jsonFilter{field: "a"}, `{"b":1}`, "", false},
		"a field that is not, and a value":      {jsonFilter{field: "a", text: "1"}, `{"b":1}`, "", false},
		"a string":                              {jsonFilter{field: "a", text: "x"}, `{"a":"x"}`, `{"a":"x"}`, true},
		"another string":                        {jsonFilter{field: "a", text: "x"}, `{"a":"xx"}`, "", false},
		"a string of digits":                    {jsonFilter{field: "a", text: "1"}, `{"a":"1.0"}`, "", false},
		"a number by its value":                 {jsonFilter{field: "a", text: "1"}, `{"a":1.0}`, `{"a":1.0}`, true},
		"another number":                        {jsonFilter{field: "a", text: "1"}, `{"a":2}`, "", false},
		"a number for a word":                   {jsonFilter{field: "a", text: "x"}, `{"a":2}`, "", false},
		"true is neither string nor number":     {jsonFilter{field: "a", text: "true"}, `{"a":true}`, "", false},
		"fields to keep, in the order of names": {jsonFilter{keep: keep}, `{"x":1,"n":2,"id":"i"}`, `{"id":"i","n":2}`, true},
		"large numbers keep their digits":       {jsonFilter{keep: keep}, `{"n":9007199254740993}`, `{"n":9007199254740993}`, true},
		"none of the fields":                    {jsonFilter{keep: keep}, `{"x":1}`, `{}`, true},
		"both":                                  {jsonFilter{field: "x", text: "1", keep: keep}, `{"x":1,"id":2}`, `{"id":2}`, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got, pass := c.filter.apply([]byte(c.body)); string(got) != c.want || pass != c.pass {
				t.Errorf("got %q, %v, want %q, %v", got, pass, c.want, c.pass)
			}
		})
	}
}

func TestMirrorFinishesOnlyWhatIsCopiedOrFilteredOut(t *testing.T) {
	const copied, filtered, refused = `{"k":1,"secret":1}`, `{}`, `{"k":2}`
	for _, refusal := range []string{"E_PUB_FAILED full", "E_BAD_MESSAGE too big", killed} {
		from, to := startNsqd(t, nil, copied, filtered, refused), startNsqd(t, map[string]string{refused: refusal})
		mirror := start(t, Mirror(), silent, "t", from.flag(), "--destination-nsqd-tcp-address="+to.address, "--destination-topic=u",
			"--require-json-field=k", "--whitelist-json-field=k", "--max-in-flight=1")
		from.await(t, "FIN "+copied, "FIN "+filtered, "REQ "+refused)
		to.want(t, `u {"k":1}`)
		mirror.interrupt()
		mirror.wantSuccess(t, true)
	}
}

func TestMirrorCopiesNoTopicIntoItself(t *testing.T) {
	node := startNsqd(t, nil, "a")
	for _, flag := range []string{"--verbose", "--destination-topic=u"} {
		start(t, Mirror(), silent, "--topic=t", "--topic=u", flag, node.flag(), "--destination-nsqd-tcp-address="+node.address).wantSuccess(t, false)
	}
	node.want(t)
}

func TestOlderVersionOfAJobIsNotCopiedAfterANewerOne(t *testing.T) {
	ids := make([]nodemessage.Message, 3)
	nodemessage.NewIDSource(1).Number(ids[:2], time.Now().UnixNano())
	nodemessage.NewIDSource(2).Number(ids[2:], time.Now().Add(-time.Hour).UnixNano())
	older, newer, ofSlowClock := ids[0].ID, ids[1].ID, ids[2].ID
	v := newJobVersions()
	want := func(job string, id nodemessage.ID, want bool) {
		t.Helper()
		sent := false
		if isNewest := v.ifNewest(job, jobVersion{id: id}, func() { sent = true }); sent != want || isNewest != want {
			t.Errorf("message %v of job %s: sent=%t and newest=%t, want %t", id, job, sent, isNewest, want)
		}
	}
	want("a", newer, true)
	want("a", older, false)
	want("a", newer, true) // a retry
	want("a", ofSlowClock, true)
	want("b", older, true)
	for i := range 2 * rememberedJobs {
		if v.ifNewest(strconv.Itoa(i), jobVersion{id: newer}, func() {}); i == rememberedJobs {
			want("a", older, false)
		}
	}
	if n := len(v.recent) + len(v.earlier); n > 2*rememberedJobs {
		t.Errorf("%d jobs are remembered", n)
	}
}

func TestVersionFromAClockThatWasSetBackIsNewerIfItsSourceKeepsTheOrder(t *testing.T) {
	now := time.Now()
	later := now.Add(2 * handlerLag)
	for name, c := range map[string]struct {
		knownOn string
		next    jobVersion
		isOlder bool
	}{
		"later on the same connection": {"a", jobVersion{1, later, "a"}, false},
		"overtaken by another handler": {"a", jobVersion{1, now.Add(handlerLag / 2), "a"}, true},
		"on another connection":        {"a", jobVersion{1, later, "b"}, true},
		"the source keeps no order":    {"", jobVersion{1, later, ""}, true},
	} {
		if got := c.next.isOlderThan(jobVersion{2, now, c.knownOn}); got != c.isOlder {
			t.Errorf("%s: older is %t", name, got)
		}
	}
}

func TestDestinationsPolicyNamesTheJobOfACopy(t *testing.T) {
	limitsOf := func(p policy.Policy) *policy.Limits {
		return new(policy.NewRules([]policy.Rule{{Pattern: "t", Policy: p}}).For("t"))
	}
	byA, byB, plain := limitsOf(policy.Policy{"replace": "/a"}), limitsOf(policy.Policy{"replace": "/b"}), limitsOf(policy.Policy{"unique": "/a"})
	for name, c := range map[string]struct {
		source, destination *policy.Limits
		want                string
	}{
		"both":                         {byA, byB, "copies 2"},
		"an unknown destination":       {byA, nil, "t 1"},
		"a destination that keeps all": {byA, plain, ""},
		"a copy without the id":        {byA, byA, ""},
		"no policy is known":           {nil, nil, ""},
	} {
		tool := mirrorTool{topic: "copies", policies: map[string]*topicPolicies{"t": {}}}
		tool.policies["t"].source.Store(c.source)
		tool.policies["t"].destination.Store(c.destination)
		if got := tool.jobOf("t", []byte(`{"a":1,"b":2}`), []byte(`{"b":2}`)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
