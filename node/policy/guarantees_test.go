package policy

import (
	"strings"
	"testing"
)

func TestSetEndsNoPromiseByOmission(t *testing.T) {
	for name, tc := range map[string]struct {
		rules     []string
		set, want string
	}{
		"order and ids": {[]string{"a* key=/k key-in-flight=2 dedupe=/id dedupe-window=1h home=node/1 max-rate=1/s"}, "max-depth=9",
			"dedupe=/id dedupe-window=1h home=node/1 key=/k key-in-flight=2 max-depth=9"},
		"dead letters":               {[]string{"a* max-attempts=5 dead-letter-topic=d"}, "max-attempts=3", "dead-letter-topic=d max-attempts=3"},
		"those of a channel":         {[]string{"a* dead-letter-topic=d", "*.eu:c max-attempts=1"}, "max-depth=9", "dead-letter-topic=d max-depth=9"},
		"letters that would expire":  {[]string{"a* max-attempts=5 dead-letter-topic=a_d"}, "message-ttl=1h", "dead-letter-topic=a_d message-ttl=1h"},
		"attempts without end":       {[]string{"a* max-attempts=5 dead-letter-topic=d"}, "max-depth=9", "max-depth=9"},
		"exceptions":                 {[]string{"* message-ttl=1h filter=/a=b", "a* message-ttl=2h filter=off"}, "relay=true", "filter=off message-ttl=2h relay=true"},
		"a queue that refuses":       {[]string{"* when-full=drop-oldest", "a* when-full=refuse"}, "max-depth=9", "max-depth=9 when-full=refuse"},
		"limits that only drop more": {[]string{"* message-ttl=2h", "a* message-ttl=1h filter=/a=b"}, "max-depth=9", "max-depth=9"},
	} {
		if got := rulesOf(tc.rules...).Apply(Change{Verb: Replace, Pattern: "a*", Set: settingsOf(tc.set)}).String(); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestChangeSaysWhichPromisesItEnds(t *testing.T) {
	rules := rulesOf("a* key=/k dedupe=/id home=node/1 max-rate=1/s")
	for _, tc := range []struct {
		verb               Verb
		pattern, set, want string
	}{
		{Merge, "a*", "max-depth=9", ""},
		{Replace, "a*", "max-rate=2/s", ""},
		{Replace, "a*", "max-depth=9", "removes max-rate=1/s;"},
		{Delete, "a*", "", "a*: the order by key /k ends\na*: dedupe by /id ends"},
		{Merge, "*:c", "key-in-flight=2", "a*:c: the order by key /k ends"},
		{Merge, "ab", "key=/other", "ab: the order by key /k ends"},
		{Merge, "a*", "home=node/2", ""},
		{Merge, "a*", "dedupe-window=1m", "older than 1m"},
	} {
		got := strings.Join(rules.Ends(Change{Verb: tc.verb, Pattern: tc.pattern, Set: settingsOf(tc.set)}), "\n")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

func TestLimitsOfTheirSourcesDropNoDeadLetters(t *testing.T) {
	for _, limit := range []string{"message-ttl=1h", "filter=/a=b", "max-depth=9 when-full=drop-oldest", "max-attempts=1"} {
		for pattern, drops := range map[string]bool{"*": false, "orders*": false, "orders_dead": true, "*_dead": true} {
			rules := rulesOf("orders:c dead-letter-topic=orders_dead", pattern+" "+limit)
			if got := rules.ForChannel("orders_dead", "d").WithoutDefault().dropsMoreThan(Limits{}); got != drops {
				t.Errorf("%s %s drops dead letters: %v", pattern, limit, got)
			}
			if !drops && !rules.For("orders").WithoutDefault().dropsMoreThan(Limits{}) {
				t.Errorf("%s %s does not apply to orders", pattern, limit)
			}
		}
	}
	rules := rulesOf("a* dead-letter-topic=a_dead max-depth=9 when-full=drop-oldest", "a*:* message-ttl=1h")
	if l := rules.ForChannel("a_dead", "c"); l != rulesOf("a dead-letter-topic=a_dead").For("a_dead") {
		t.Errorf("the letters have the limits %+v", l)
	}
	if l := rules.With("a_dead", settingsOf("max-depth=5")).For("a_dead"); l.MaxDepth != 5 || !l.DropOldest {
		t.Errorf("with a depth of their own the letters have %+v", l)
	}
}
