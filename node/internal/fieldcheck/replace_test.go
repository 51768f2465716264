package fieldcheck

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestWrongFieldOfReplaceIsNoticed(t *testing.T) {
	for field, want := range map[string]string{"/id": "", "/di": "cannot be rescheduled", "/type": "will replace them all"} {
		p := policy.Rules{}.With("jobs", policy.Policy{"replace": field}).For("jobs")
		var sum Sample
		for _, id := range "abcdefghij" { // each on a node of its own
			var s Sample
			s.Try(&p, &message.Message{Body: `{"type":"mail","id":"` + string(id) + `"}`}, 0)
			sum.Add(s)
		}
		if got := strings.Join(sum.Warnings(p), "\n"); !NeedsSample(policy.Limits{}, p) || (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("replace=%s: got %q", field, got)
		}
	}
}

func TestPartThatIsZeroIsDoubtfulOnlyWithoutRequireFields(t *testing.T) {
	for required, want := range map[string]int{"false": 1, "true": 0} {
		p := policy.Rules{}.With("jobs", policy.Policy{"replace": "/user,/step", "require-fields": required}).For("jobs")
		var s Sample
		s.Try(&p, &message.Message{Body: `{"user":17,"step":0}`}, 0)
		if got := s.Warnings(p); len(got) != want {
			t.Errorf("require-fields=%s: got %q", required, got)
		}
	}
}
