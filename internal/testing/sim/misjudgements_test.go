package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// failsSearch reports whether this run alone fails a search. A stored script also fails for a misjudgement.
func (r result) failsSearch() bool { return r.promise != "" && r.promise != model.Misjudged }

// misjudgements counts the plans of a search whose only breach is a known misjudgement, among those that have workers.
type misjudgements struct{ met, plans int }

func (m *misjudgements) add(r result) {
	if strings.Contains(r.script.String(), "serial=yes") {
		m.plans++
	}
	if r.promise == model.Misjudged {
		m.met++
	}
}

// allowed returns how many plans may meet one. At most one in 200 does, so chance exceeds this in less than one search of 400,
// whatever its length.
func (m misjudgements) allowed() int { return 3 + m.plans/100 }

func (m misjudgements) tooMany() bool { return m.met > m.allowed() }

func (m misjudgements) String() string {
	return fmt.Sprintf("%d of %d plans with workers met a known misjudgement; %d may", m.met, m.plans, m.allowed())
}

func TestASearchFailsIfMisjudgementsBecomeFrequent(t *testing.T) {
	workers, _ := readScript(t, "testdata/quick-worker-seems-to-have-two-handlers.txt")
	for met, want := range map[int]bool{0: false, 7: false, 8: true} {
		var m misjudgements
		for i := range 400 {
			r := result{script: workers}
			if i < met {
				r.promise = model.Misjudged
			}
			m.add(r)
			m.add(result{script: workers[:1]}) // plans without workers must not dilute the share
		}
		if m.tooMany() != want {
			t.Errorf("%v: too many is %t", m, !want)
		}
	}
}

func TestAnyOtherBreachFailsASearchAtOnce(t *testing.T) {
	for promise, want := range map[string]bool{"": false, model.Misjudged: false, "idle": true, "starved": true, "lost": true} {
		if got := (result{promise: promise}).failsSearch(); got != want {
			t.Errorf("%q fails a search: %t", promise, got)
		}
	}
}

func TestARunGoesOnAfterAMisjudgement(t *testing.T) {
	long(t)
	script, _ := readScript(t, "testdata/worker-that-had-a-queue-gets-little-of-a-burst.txt")
	for range 20 { // most runs of the script meet it
		var before *model.Breach
		r := tryAndCheck(t, script, func(w *world) {
			w.tell(func(m *model.Model) {
				before = m.Breach()
				m.Publish(1, "orders", []string{"a message that no node has got"}, 0)(model.OK, "")
			})
		})
		if before != nil {
			if before.Promise != model.Misjudged || !r.failsSearch() {
				t.Errorf("the script gave %v, and a lost message after it %q", before, r.how)
			}
			return
		}
	}
	t.Error("no run met the misjudgement")
}
