package policy

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

// settingsOf reads "name=value" words.
func settingsOf(text string) Policy {
	p := Policy{}
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		p[name] = value
	}
	return p
}

// rulesOf reads policies of the mesh, each a pattern and its settings.
func rulesOf(lines ...string) (r Rules) {
	for _, line := range lines {
		pattern, text, _ := strings.Cut(line, " ")
		r = r.With(pattern, settingsOf(text))
	}
	return r
}

func TestChangeKeepsWhatItDoesNotName(t *testing.T) {
	before := settingsOf("durability=fsync future=1 max-depth=5 replicas=3 retain=1h retain-bytes=1GB")
	for name, tc := range map[string]struct {
		verb       Verb
		body, want string
	}{
		"set keeps safety":     {Replace, `{"max-attempts": 2}`, "durability=fsync max-attempts=2 replicas=3 retain=1h retain-bytes=1GB"},
		"unless it names that": {Replace, `{"replicas": 1, "retain": null}`, "durability=fsync replicas=1 retain-bytes=1GB"},
		"change keeps all":     {Merge, `{"retain": "2h", "max-depth": null}`, "durability=fsync future=1 replicas=3 retain=2h retain-bytes=1GB"},
		"delete":               {Delete, "", ""},
	} {
		c, err := ParseChange(tc.verb, "orders", []byte(tc.body))
		if err := errors.Join(err, c.Check()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got := c.Apply(before).String(); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func FuzzChange(f *testing.F) {
	f.Add([]byte(`{"max-depth": 1e3, "retain": null, "relay": false}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		c, err := ParseChange(Merge, "orders*", body)
		if err != nil || c.Check() != nil {
			return
		}
		if again, err := ParseChange(Merge, c.Pattern, c.Body()); err != nil || !reflect.DeepEqual(again, c) {
			t.Errorf("%+v became %+v: %v", c, again, err)
		}
		_, _ = rulesOf("* replicas=3 max-attempts=1 dead-letter-topic=orders").Judge(c)
	})
}

func TestChangeIsJudgedWithTheOtherPolicies(t *testing.T) {
	for name, tc := range map[string]struct {
		rules         []string
		change        string
		refusal, note string
	}{
		"a cycle": {[]string{"a* max-attempts=2 dead-letter-topic=b_dead"}, "b* max-attempts=2 dead-letter-topic=a_dead",
			"a_dead -> b_dead -> a_dead", ""},
		"a cycle closed by max-attempts": {[]string{"a dead-letter-topic=b", "b dead-letter-topic=a"}, "* max-attempts=3", "a -> b -> a", ""},
		"a cycle that was there before": {[]string{"a max-attempts=1 dead-letter-topic=b", "b max-attempts=1 dead-letter-topic=a"},
			"a max-depth=5", "", ""},
		"a cycle through channels": {[]string{"a:x max-attempts=1 dead-letter-topic=b", "a:y max-attempts=1 dead-letter-topic=c"},
			"c:z max-attempts=1 dead-letter-topic=a", "a -> c -> a", ""},
		"a cycle of two channel patterns": {[]string{"a:x* dead-letter-topic=b", "b max-attempts=1 dead-letter-topic=a"},
			"a:*y max-attempts=1", "a -> b -> a", ""},
		"channels that have one half each": {[]string{"a:x dead-letter-topic=b", "b max-attempts=1 dead-letter-topic=a"},
			"a:y max-attempts=1", "", ""},
		"a channel's own topic":      {nil, "a:x max-attempts=1 dead-letter-topic=a", "its own dead-letter topic", ""},
		"a filter":                   {nil, "a:x filter=/type=paid", "", "lets bodies without /type pass"},
		"a delay that is cut short":  {[]string{"a max-defer=1m"}, "a:x retry-delay=1s..1h", "", "max-defer shortens retry-delay to 1m"},
		"a chain":                    {[]string{"a max-attempts=1 dead-letter-topic=b"}, "b max-attempts=1 dead-letter-topic=c", "", ""},
		"its own dead letters":       {nil, "a max-attempts=1 dead-letter-topic=a", "its own dead-letter topic", ""},
		"a pattern that matches it":  {nil, "a* max-attempts=1 dead-letter-topic=a_dead", "", ""},
		"with a limit":               {nil, "a* message-ttl=1h max-attempts=1 dead-letter-topic=a_dead", "", "message-ttl of a* drops no dead letters"},
		"a limit of the letters":     {[]string{"d* message-ttl=1h"}, "a max-attempts=1 dead-letter-topic=dead", "", "of d* drops dead letters in dead"},
		"ids for the letters":        {[]string{"a max-attempts=1 dead-letter-topic=dead", "d* replicas=3 dedupe=/x"}, "d* replace=/id", "", ""},
		"a durable ephemeral topic":  {nil, "*#ephemeral retain=1h", "ephemeral", ""},
		"a setting that lacks one":   {nil, "a when-full=drop-oldest", "", "when-full has no effect on topics without max-depth"},
		"which another policy has":   {[]string{"* max-depth=5"}, "a when-full=drop-oldest", "", ""},
		"a safer dead-letter topic":  {[]string{"* replicas=3", "dead replicas=1"}, "a max-attempts=1 dead-letter-topic=dead", "", "dead gets replicas=3"},
		"messages that are given up": {nil, "a max-attempts=1", "", ""},
		"and discarded":              {[]string{"* dead-letter-topic=off"}, "a max-attempts=1", "", "dropped after its last attempt"},
	} {
		pattern, text, _ := strings.Cut(tc.change, " ")
		notes, err := rulesOf(tc.rules...).Judge(Change{Verb: Merge, Pattern: pattern, Set: settingsOf(text)})
		if (err != nil) != (tc.refusal != "") || (err != nil && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tc.refusal))) {
			t.Errorf("%s: got error %v, want one with %q", name, err, tc.refusal)
		}
		if got := strings.Join(notes, "\n"); (got == "") != (tc.note == "") || !strings.Contains(got, tc.note) {
			t.Errorf("%s: got notes %q, want %q", name, got, tc.note)
		}
	}
}

func TestDeadLetterTopicIsAsSafeAsItsSources(t *testing.T) {
	const sends = " max-attempts=2 dead-letter-topic=dead"
	for name, tc := range map[string]struct {
		rules []string
		want  string
	}{
		"one policy":                 {[]string{"orders.* durability=fsync" + sends}, "durability=fsync"},
		"the safest source":          {[]string{"a replicas=3" + sends, "b replicas=5" + sends, "c" + sends}, "replicas=5"},
		"retention is on disk":       {[]string{"a retain=1h" + sends}, "durability=disk"},
		"a more specific policy":     {[]string{"*" + sends, "orders* replicas=3"}, "replicas=3"},
		"a more general one":         {[]string{"o* durability=fsync", "orders" + sends}, "durability=fsync"},
		"patterns that overlap":      {[]string{"orders.*" + sends, "*.eu replicas=3"}, "replicas=3"},
		"patterns that do not":       {[]string{"orders.*" + sends, "logs.* replicas=3"}, "durability=memory"},
		"a source that opted out":    {[]string{"l* durability=fsync", "logs* durability=memory" + sends}, "durability=memory"},
		"letters that go elsewhere":  {[]string{"*" + sends, "orders* replicas=3 dead-letter-topic=other", "other max-attempts=0 dead-letter-topic="}, "durability=memory"},
		"its own policy asks less":   {[]string{"a durability=fsync" + sends, "dead durability=memory"}, "durability=fsync"},
		"its own policy asks more":   {[]string{"a durability=disk" + sends, "dead replicas=3"}, "replicas=3"},
		"one channel sends":          {[]string{"orders replicas=3 dead-letter-topic=other", "o*:mail" + sends}, "replicas=3"},
		"the other channels send":    {[]string{"orders replicas=3" + sends, "orders:mail dead-letter-topic=other"}, "replicas=3"},
		"a channel of another topic": {[]string{"orders replicas=3", "logs:mail" + sends}, "durability=memory"},
		"letters of letters":         {[]string{"a replicas=3 max-attempts=1 dead-letter-topic=retry", "retry" + sends}, "replicas=3"},
		"a cycle from a config file": {[]string{"a durability=fsync" + sends, "dead max-attempts=1 dead-letter-topic=a"}, "durability=fsync"},
	} {
		rules := NewRules(append(rulesOf(tc.rules...), Rule{"*", Policy{durability: "memory"}, File})) // the default would hide much
		if got := rules.For("dead").Safety().String(); got != tc.want {
			t.Errorf("%s: the dead-letter topic has %s, want %s", name, got, tc.want)
		}
	}
}
