package policy

import (
	"slices"
	"strings"
	"testing"
)

func TestTopicHasFsyncUnlessAPolicyNamesADurability(t *testing.T) {
	for _, c := range []struct {
		rules, topic  string
		want, without Durability
		broadcasts    bool
	}{
		{"other durability=memory", "t", Synced, InMemory, true},
		{"t max-depth=5", "t", Synced, InMemory, true},
		{"t key=/id", "t", Synced, OnDisk, false},
		{"t retain=1h", "t", Synced, OnDisk, false},
		{"t replicas=3", "t", Synced, InMemory, false},
		{"jobs dead-letter-topic=t", "t", Synced, InMemory, false},
		{"t durability=fsync", "t", Synced, Synced, false},
		{"* durability=disk", "t", OnDisk, OnDisk, false},
		{"* durability=memory", "t", InMemory, InMemory, true},
		{"* durability=memory dead-letter-topic=t", "t", InMemory, InMemory, false},
		{"* durability=memory key=/id", "t", OnDisk, OnDisk, false},
		{"* max-depth=5", "t#ephemeral", InMemory, InMemory, true},
	} {
		rules := rulesOf(c.rules)
		index := NewIndex(rules)
		index.For("unrelated") // its cached limits must not serve an ephemeral topic
		for _, l := range []Limits{rules.For(c.topic), index.For(c.topic)} {
			if l.Durability != c.want || l.WithoutDefault().Durability != c.without || l.MayBroadcast() != c.broadcasts {
				t.Errorf("%+v: got %v, %v without the default, and may broadcast: %v", c, l.Durability, l.WithoutDefault().Durability, l.MayBroadcast())
			}
		}
	}
}

func TestDeadLettersInheritTheDefaultOfTheirSources(t *testing.T) {
	for _, c := range []struct {
		sources []string
		want    Durability
	}{
		{[]string{"jobs dead-letter-topic=dead"}, Synced},
		{[]string{"jobs* dead-letter-topic=dead"}, Synced},
		{[]string{"a#ephemeral dead-letter-topic=dead"}, InMemory},
		{[]string{"a#ephemeral dead-letter-topic=dead", "jobs dead-letter-topic=dead"}, Synced},
		{[]string{"jobs dead-letter-topic=dead", "* durability=memory"}, InMemory},
	} {
		rules := rulesOf(append(c.sources, "dead durability=memory")...)
		for _, got := range []Limits{rules.For("dead"), NewIndex(rules).RulesOf("dead").For("dead")} {
			if got.Durability != c.want {
				t.Errorf("%q: got %v, want %v", c.sources, got.Durability, c.want)
			}
		}
	}
}

func TestWhatIsGivenUpGoesToTheDefaultTopicUnlessAPolicyNamesAnother(t *testing.T) {
	for _, c := range []struct{ rules, topic, want, ofChannels string }{
		{"t max-attempts=2", "t", DefaultDeadLetters, DefaultDeadLetters},
		{"t dead-letter-topic=mine", "t", "mine", "mine"},
		{"t:c dead-letter-topic=mine", "t", DefaultDeadLetters, "mine " + DefaultDeadLetters},
		{"* dead-letter-topic=", "t", "", ""},
		{"t* dead-letter-topic=t_dead", "t_dead", DefaultDeadLetters, DefaultDeadLetters},
		{"* max-attempts=2", "t#ephemeral", "", ""},
		{"* dead-letter-topic=mine", DefaultDeadLetters, "", ""},
	} {
		rules := rulesOf(c.rules)
		got, ofChannels := NewIndex(rules).For(c.topic).DeadLetter, strings.Join(rules.DeadLetterTopicsOf(c.topic), " ")
		if got != c.want || ofChannels != c.ofChannels {
			t.Errorf("%+v: got %q and %q", c, got, ofChannels)
		}
	}
	isDeadLetter := func(e Effective) bool { return e.Setting == DeadLetter }
	if slices.ContainsFunc(Rules{}.EffectiveForChannel("t", "c#ephemeral"), isDeadLetter) {
		t.Error("an ephemeral channel is said to make dead letters")
	}
}

func TestOffIsStoredSoThatTheLastReleaseDiscardsToo(t *testing.T) {
	for _, typed := range []string{"off", " OFF "} {
		if value, isSet := (Policy{DeadLetter: typed}).Normal()[DeadLetter]; !isSet || value != "" {
			t.Errorf("%q is stored as %q", typed, value)
		}
	}
}

func TestOnlyItsOwnNameAppliesToTheDefaultDeadLetterTopic(t *testing.T) {
	const limits = " max-depth=5 max-bytes=1MB message-ttl=1h durability=memory key=/id auto-create=false"
	for _, pattern := range []string{"*", "nsqmesh_*", "*_dead"} {
		rules := rulesOf(pattern + limits)
		for _, got := range []Limits{rules.For(DefaultDeadLetters), NewIndex(rules).For(DefaultDeadLetters)} {
			if got != (Rules{}).For(DefaultDeadLetters) || got.MayBroadcast() {
				t.Errorf("%s gives it %+v", pattern, got)
			}
		}
	}
	if l := rulesOf(DefaultDeadLetters + limits).For(DefaultDeadLetters); l.MaxDepth != 5 || l.MessageTTL == 0 || l.Durability != Synced {
		t.Errorf("its own policy gives it %+v", l)
	}
}

func TestDefaultDeadLettersHaveTheMostReplicasOfAnyTopic(t *testing.T) {
	for want, lines := range map[int][]string{
		0: {"a replicas=1"},
		3: {"a replicas=3 dead-letter-topic=a_dead", DefaultDeadLetters + " replicas=1"},
		5: {"a replicas=3", "b replicas=3", "c* replicas=5", "d replicas=3"},
	} {
		rules := rulesOf(lines...)
		if all, indexed := rules.For(DefaultDeadLetters).Replicas, NewIndex(rules).For(DefaultDeadLetters).Replicas; all != want || indexed != want {
			t.Errorf("%q: got %d and %d, want %d", lines, all, indexed, want)
		}
	}
}
