package admin

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// savedCounts is a LastCounts that outlives an Admin.
type savedCounts struct{ byID sync.Map }

type savedCount struct {
	at    time.Time
	empty bool
}

func (s *savedCounts) SetLastCount(id string, at time.Time, empty bool) {
	s.byID.Store(id, savedCount{at, empty})
}

func (s *savedCounts) LastCount(id string) (empty, known bool) {
	count := s.of(id)
	return count.empty, !count.at.IsZero()
}

func (s *savedCounts) of(id string) savedCount {
	stored, _ := s.byID.Load(id)
	count, _ := stored.(savedCount)
	return count
}

func (s *savedCounts) adminOf(f *fakeFleet) *Admin {
	a := f.admin()
	a.LastCounts = s
	return a
}

// absenceAlert returns "grave", "warning" or "none" for the alert that a node is down.
func absenceAlert(s *MeshState) string {
	switch alerts := filter(s.Alerts(), func(a Alert) bool { return a.Kind == "node" }); {
	case len(alerts) == 0:
		return "none"
	case alerts[0].Grave:
		return "grave"
	}
	return "warning"
}

func TestAlertOfAnAbsentNodeOutlivesARestart(t *testing.T) {
	nothing, uncounted := encodeTopics(), fleetLacking(unreadableQueue).nodes[1].stats
	inMemory, replicated := encodeTopics(api.Topic{Name: "orders", Depth: 1, Volatile: 1}), encodeTopics(ordersWith(1))
	for name, c := range map[string]struct {
		status  string
		sidecar bool
		stats   []byte
		want    string
	}{
		"an idle sidecar":              {"dead", true, nothing, "warning"},
		"a sidecar with messages":      {"dead", true, inMemory, "grave"},
		"a sidecar that cannot count":  {"dead", true, uncounted, "grave"},
		"a permanent node":             {"dead", false, nothing, "grave"},
		"stopped with messages":        {"left", false, inMemory, "warning"},
		"stopped with replicated ones": {"left", false, replicated, "none"},
		"a stopped sidecar":            {"left", true, nothing, "none"},
	} {
		for _, polled := range []bool{false, true} { // otherwise a user asks for the state
			t.Run(fmt.Sprint(name, " polled=", polled), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f, saved := newFakeFleet(2, nothing), new(savedCounts)
					f.nodes[1].sidecar, f.nodes[1].stats, f.known = c.sidecar, c.stats, []string{"orders", "topic-1"}
					a := saved.adminOf(f)
					observe := func() { laterState(t, a) }
					if polled {
						go a.Run(t.Context())
						observe = func() { time.Sleep(2*memberInterval + time.Second) }
					}
					observe()
					wentAt := time.Now()
					f.set(1, func(n *fakeNode) { n.status = c.status })
					observe()
					if at := saved.of("id-n2").at; at.IsZero() || at.After(wentAt) {
						t.Errorf("the count is dated %v, and the node went at %v", at, wentAt)
					}
					if got := absenceAlert(laterState(t, saved.adminOf(f))); got != c.want {
						t.Errorf("after the restart the alert is %s, want %s", got, c.want)
					}
				})
			})
		}
	}
}

func TestAlertOfANodeThatNobodyHasCounted(t *testing.T) {
	for name, c := range map[string]struct {
		node fakeNode
		want string
	}{
		"a dead sidecar":           {fakeNode{status: "dead", sidecar: true}, "grave"},
		"replaced by a stock nsqd": {fakeNode{status: "dead", stock: true}, "grave"},
		"stopped":                  {fakeNode{status: "left"}, "none"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(1, encodeTopics())
			c.node.name, c.node.stats = "n2", encodeTopics()
			f.nodes = append(f.nodes, &c.node)
			if got := absenceAlert(laterState(t, new(savedCounts).adminOf(f))); got != c.want {
				t.Errorf("%s: the alert is %s, want %s", name, got, c.want)
			}
		})
	}
}

func TestOldCountersOfANodeThatWasNotPolledAreNotSaved(t *testing.T) {
	saved := new(savedCounts)
	a, dead := saved.adminOf(newFakeFleet(1, nil)), &member{NodeRow: NodeRow{ID: "x", Status: "dead"}}
	a.lastKnown.store(dead, &statsAnswer{at: time.Now().Add(-time.Hour)})
	a.saveLastCounts(nil, memberList{dead})
	if empty, _ := saved.LastCount("x"); empty {
		t.Error("the node counts as empty")
	}
}

func TestIdleSidecarMayHaveTakenMessagesAfterItsLastCount(t *testing.T) {
	if got := (NodeRisk{SeenMs: -1, IdleSidecar: true}).Summary(); !strings.Contains(got, "may have taken some") {
		t.Errorf("got %q", got)
	}
}
