package policy

import "testing"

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
