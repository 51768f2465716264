package inspect

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

const storedNote = "orders.late=1 dead=3 orders.logs=1 orders*=3 "

func TestNotesKeepTheirFormat(t *testing.T) {
	rules := policy.NewRules([]policy.Rule{
		{Pattern: "orders*", Policy: policy.Policy{"replicas": "3", "max-attempts": "2", policy.DeadLetter: "dead"}},
		{Pattern: "orders.logs", Policy: policy.Policy{"replicas": "1"}},
	})
	if got := string(exceptBehind(replicatedNote(rules), []string{"orders.late"})); got != storedNote {
		t.Errorf("got %q, want %q", got, storedNote)
	}
	for topic, want := range map[string]int{"orders": 3, "dead": 3, "orders.late": 1, "orders.logs": 1, "other": 1} {
		if got := replicasIn(storedNote, topic); got != want {
			t.Errorf("%s has %d replicas, want %d", topic, got, want)
		}
		for end := range storedNote {
			if got := replicasIn(storedNote[:end], topic); got > want {
				t.Errorf("%q promises %d replicas of %s, and the whole note %d", storedNote[:end], got, topic, want)
			}
		}
	}
}

func FuzzReplicatedNote(f *testing.F) {
	f.Add(storedNote)
	f.Add("= *=-1")
	f.Fuzz(func(t *testing.T, note string) {
		if n := replicasIn(note, "orders"); n < 1 {
			t.Errorf("%d replicas", n)
		}
	})
}
