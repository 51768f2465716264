package pages

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestFilterIsReadAsPeopleTypeIt(t *testing.T) {
	for line, want := range map[string]string{
		``:                                           ``,
		`"id":7, "a":  "b"`:                          `text="id":7, "a":  "b"`,
		`paid topic:orders/billing`:                  `channel=billing&text=paid&topic=orders`,
		`topic:a topic:b* case:any Zoë`:              `ignore_case=true&text=Zoë&topic=a&topic=b*`,
		`error:"no answer" case:exact`:               `error=no answer&ignore_case=false`,
		`from:10m ago until:2 minutes ago 4711`:      `from=10m ago&text=4711&until=2 minutes ago`,
		`from:2026-01-02 9:30 pm until:"3 Jan 2026"`: `from=2026-01-02 9:30 pm&until=3 Jan 2026`,
		`from:1h agony`:                              `from=1h&text=agony`,
		`text:"id:7" node:n1`:                        `node=n1&text=id:7`,
		`https://example.com/topic:x`:                `text=https://example.com/topic:x`,
	} {
		if got, _ := url.QueryUnescape(parseFilter(line).Encode()); got != want {
			t.Errorf("%s is read as %s, want %s", line, got, want)
		}
	}
}

func FuzzFilterKeepsItsMeaningWhenSentAgain(f *testing.F) {
	f.Add("ago", "10m")
	f.Add(` topic:"x" `, "2026-01-02 09:00")
	f.Add("a\n\xff", `"`)
	f.Fuzz(func(t *testing.T, text, from string) {
		if from == "" {
			return
		}
		line := formatFilter(url.Values{"topic": {"orders"}, "from": {from}, "text": {text}})
		if q := parseFilter(line); q.Get("text") != text || q.Get("from") != from || len(q["topic"]) != 1 {
			t.Errorf("%q from %q became %q, and then %q", text, from, line, q)
		}
	})
}

var actionOnOne = regexp.MustCompile(`/actions/([a-z-]+)\?channel=billing&amp;id=00000000000000a1-7&amp;topic=orders`)

func TestARowOffersWhatItsStateAndTheRightsAllow(t *testing.T) {
	letter := &api.Letter{Topic: "refunds", Channel: "bank"}
	for _, c := range []struct {
		role   admin.Role
		state  string
		letter *api.Letter
		want   string
	}{
		{admin.AdminRole, api.Waiting, nil, "move-waiting drop-waiting"},
		{admin.AdminRole, api.Waiting, letter, "send-back move-waiting drop-waiting"},
		{admin.AdminRole, api.Deferred, nil, "release-message move-waiting drop-waiting"},
		{admin.AdminRole, api.InFlight, nil, "requeue move drop-waiting"},
		{admin.AdminRole, api.Retained, nil, ""},
		{admin.Operator, api.Waiting, letter, "send-back"},
		{admin.Operator, api.InFlight, nil, "requeue"},
	} {
		node := singleNode(fakeNode{"GET /messages/find": api.Found{Messages: []api.FoundMessage{
			{Topic: "orders", ID: "00000000000000a1", Timestamp: time.Unix(0, 7), Letter: c.letter, Places: []api.Location{{Channel: "billing", State: c.state}}},
		}}})
		_, page := read(t, site(t, node, c.role), "/messages")
		kinds := mapSlice(actionOnOne.FindAllStringSubmatch(page, -1), func(match []string) string { return match[1] })
		if got := strings.Join(kinds, " "); got != c.want {
			t.Errorf("%s, %s: offered %q, want %q", c.role, c.state, got, c.want)
		}
	}
}

func TestAListOfMessagesMeasuresNoDiskForEachTopic(t *testing.T) {
	type object = map[string]any
	var stats api.Stats
	var found api.Found
	for _, topic := range []string{"a", "b", "c", "orders"} {
		stats.Topics = append(stats.Topics, api.Topic{Name: topic, Channels: []api.Channel{{Name: "billing"}}})
		found.Messages = append(found.Messages, api.FoundMessage{Topic: topic, ID: "00000000000000a1", Places: []api.Location{{State: api.Retained}}})
	}
	var measured atomic.Int64
	text, _ := read(t, site(t, singleNode(fakeNode{
		"GET /stats":         stats,
		"GET /policy":        object{"rules": []object{{"pattern": "orders", "policy": object{"retain": "1h"}}}},
		"GET /disk":          func(*http.Request) any { measured.Add(1); return api.Disk{} },
		"GET /messages/find": found,
	}), admin.AdminRole), "/messages")
	if replays := strings.Count(text, "Replay from here"); replays != 1 || measured.Load() != 1 {
		t.Errorf("the page offers %d replays and has measured the disk %d times, want one of each:\n%s", replays, measured.Load(), text)
	}
}

func TestStatesAreCountedForTheQueuesOfTheFilter(t *testing.T) {
	type object = map[string]any
	h := site(t, singleNode(fakeNode{
		"GET /stats": api.Stats{Health: "OK", Topics: []api.Topic{
			{Name: "failed", Depth: 7},
			{Name: "orders", Channels: []api.Channel{{Name: "billing", Depth: 40, InFlight: 2, Deferred: 3}, {Name: "mail", Depth: 100}}},
			{Name: "orders.eu", Depth: 1},
		}},
		"GET /policy":        object{"rules": []object{{"pattern": "orders*", "policy": object{"max-attempts": "2", "dead-letter-topic": "failed", "retain": "1h"}}}},
		"GET /disk":          api.Disk{Topics: []api.TopicDisk{{Topic: "orders", RetainedMessages: 9}}},
		"GET /messages/find": api.Found{Next: "more"},
	}), admin.AdminRole)
	for query, want := range map[string]string{
		"":                             "Waiting up to 141 In flight 2 Deferred at least 3 Dead letters 7 Retained 9",
		"topic=orders*":                "Waiting up to 141 In flight 2 Deferred at least 3 Dead letters 7 Retained 9",
		"topic=orders.eu":              "Waiting up to 1 In flight 0 Deferred Dead letters up to 7 Retained 0",
		"topic=orders&channel=billing": "Waiting 40 In flight 2 Deferred 3 Dead letters up to 7",
		"node=n1":                      "Waiting In flight Deferred",
	} {
		if text, _ := read(t, h, "/messages?"+query); !strings.Contains(text, want) {
			t.Errorf("%q lacks %q: %s", query, want, text)
		}
	}
}

func TestDeadLettersWaitOnlyInAChannelWithConsumers(t *testing.T) {
	type object = map[string]any
	h := site(t, singleNode(fakeNode{
		"GET /stats": api.Stats{Health: "OK", Topics: []api.Topic{
			{Name: "failed", Channels: []api.Channel{{Name: "keep", Depth: 7}, {Name: "slow", Depth: 5, ClientCount: 1}}},
			{Name: "orders", Channels: []api.Channel{{Name: "keep", Depth: 2, ClientCount: 1}}},
		}},
		"GET /policy": object{"rules": []object{{"pattern": "orders", "policy": object{"dead-letter-topic": "failed"}}}},
		"GET /messages/find": func(req *http.Request) any {
			if req.FormValue("no_dead") != "" {
				return api.Found{}
			}
			return api.Found{Messages: []api.FoundMessage{{Topic: "failed", ID: "00000000000000a1", Body: new("a large job")}}}
		},
	}), admin.AdminRole)
	for query, want := range map[string]struct {
		count    string
		isListed bool
	}{
		"topic=failed&channel=slow": {"Waiting 5 ", true},
		"topic=fail*&channel=slow":  {"Waiting 5 ", true},
		"channel=slow":              {"Waiting 5 ", true},
		"topic=failed&channel=keep": {"Waiting 0 ", false},
		"channel=keep":              {"Waiting 2 ", false},
		"topic=orders&channel=slow": {"Waiting 0 ", false},
	} {
		text, _ := read(t, h, "/messages?state=waiting&"+query)
		if !strings.Contains(text, want.count) || strings.Contains(text, "a large job") != want.isListed {
			t.Errorf("%s: want %+v, got %s", query, want, text)
		}
	}
}

func TestALongBodyIsWholeOnItsOwnPage(t *testing.T) {
	long := api.FoundMessage{Topic: "orders", ID: "00000000000000a1", Body: new(strings.Repeat("東", bodyShown/2) + "its end")}
	h := site(t, singleNode(fakeNode{"GET /messages/find": api.Found{Messages: []api.FoundMessage{long}}}), admin.AdminRole)
	if text, _ := read(t, h, "/messages"); strings.Contains(text, "its end") || !strings.Contains(text, "show all") || !strings.Contains(text, "東…") {
		t.Error("the list does not cut the body between two characters, or does not lead to the rest")
	}
	if text, _ := read(t, h, "/messages?id="+long.ID); !strings.Contains(text, "its end") {
		t.Error("the page of the message lacks its end")
	}
}
