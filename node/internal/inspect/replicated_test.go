package inspect

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

const (
	storedNote      = "orders.late=1 #454a8c38c13d1c02 dead=3 nsqmesh_dead=3 orders.logs=1 orders*=3 "
	noteOfProtocol8 = "orders.late=1 dead=3 orders.logs=1 orders*=3 "
)

func TestNotesKeepTheirFormat(t *testing.T) {
	rules := policy.NewRules([]policy.Rule{
		{Pattern: "orders*", Policy: policy.Policy{"replicas": "3", "max-attempts": "2", policy.DeadLetter: "dead"}},
		{Pattern: "orders.logs", Policy: policy.Policy{"replicas": "1"}},
	})
	if got := string(exceptBehind(replicatedNote(rules), []string{"orders.late"})); got != storedNote {
		t.Errorf("got %q, want %q", got, storedNote)
	}
	others := policy.Rules{{Pattern: "*", Policy: policy.Policy{"replicas": "5"}}}
	for _, presumed := range []policy.Rules{rules, others} {
		checkNote(t, storedNote, presumed)
		checkNote(t, noteOfProtocol8, presumed)
	}
}

func checkNote(t *testing.T, note string, presumed policy.Rules) {
	t.Helper()
	for topic, want := range map[string]int{"orders": 3, "dead": 3, "orders.late": 1, "orders.logs": 1, "other": 1} {
		n := absentNode{note: note, rules: presumed, digest: digestOf(presumed)}
		if got := n.replicas(topic); got != want {
			t.Errorf("%q gives %s %d replicas, want %d", note, topic, got, want)
		}
		for end := range note {
			n.note = note[:end]
			if got := n.replicas(topic); got > want {
				t.Errorf("%q promises %d replicas of %s, and the whole note %d", n.note, got, topic, want)
			}
		}
	}
}

func FuzzReplicatedNote(f *testing.F) {
	f.Add(storedNote)
	f.Add("= *=-1")
	f.Fuzz(func(t *testing.T, note string) {
		if n := (absentNode{note: note}).replicas("orders"); n < 1 {
			t.Errorf("%d replicas", n)
		}
	})
}
