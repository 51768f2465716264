package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestEachProblemHasAHarmlessNextStep(t *testing.T) {
	for kind := range problemsByKind {
		a := Alert{Kind: kind, Topic: "orders", Channel: "billing"}
		step := withNextSteps([]Alert{a})[0].Next
		if step == "" || strings.Contains(step, "{") || strings.Contains(step, "delete orders") || strings.Contains(step, "empty orders") {
			t.Errorf("%s has the next step %q", kind, step)
		}
	}
}

func TestStatusCheckAndRiskShareProblems(t *testing.T) {
	answer := func(path string, v any) func(*fakeFleet) { return func(f *fakeFleet) { f.answers[path] = v } }
	fail := func(path string, status int) func(*fakeFleet) {
		return func(f *fakeFleet) { f.nodes[1].fails = map[string]int{path: status} }
	}
	restoring := policyAnswer{Rules: policy.Rules{{Pattern: "new", Source: policy.Mesh, Policy: policy.Policy{"restoring": "r"}}}}
	later := policy.Rules{{Pattern: "jobs", Source: policy.Mesh, Policy: policy.Policy{"future": "1", "relay": "true"}}}
	reported := policyAnswer{Rules: later, Ignored: map[string][]string{"jobs": {"future"}}}
	for says, arrange := range map[string]func(*fakeFleet){
		"fails to reload":                    answer("/vitals", api.Vitals{ReloadFails: true}),
		"cannot connect to its cluster port": answer("/vitals", api.Vitals{Links: &api.Links{Failing: []string{"id-n3"}}}),
		"closed to clients: new":             answer("/policy", restoring),
		"ignores future of the policy for j": answer("/policy", reported),
		"no quorum":                          answer("/journals", journalsOfThree("n2", "n3")),
		"n2: its health cannot be checked":   fail("/vitals", 500),
		"n2: its replicas cannot be checked": fail("/journals", 403),
	} {
		synctest.Test(t, func(t *testing.T) {
			f := replicatedFleet()
			arrange(f)
			s := laterState(t, f.admin())
			_, err := s.Overview().Check()
			for _, got := range []any{s.Alerts()[0], err, s.Risk().Warnings()} {
				if !strings.Contains(fmt.Sprint(got), says) || !s.Alerts()[0].Grave {
					t.Errorf("got %v, want the grave problem %q", got, says)
				}
			}
		})
	}
}

func TestCheckSkipsALiveNodeOnlyForLackOfRights(t *testing.T) {
	for status, passes := range map[int]bool{401: true, 500: false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(2, encodeTopics())
			f.nodes[1].fails = map[string]int{"/stats": status, "/journals": status}
			if skipped, err := laterState(t, f.admin()).Overview().Check(); (err == nil) != passes || len(skipped) != oneIf(passes) {
				t.Errorf("after %d the check skips %q and returns %v", status, skipped, err)
			}
		})
	}
}

func TestCheckTellsAJoiningNodeFromOneWithoutHTTP(t *testing.T) {
	for says, c := range map[string]struct {
		version string
		passes  bool
	}{
		"is still joining": {"", false},
		"has no HTTP API":  {"1.3.0", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(1, encodeTopics())
			f.addressless = []api.Member{{ID: "id-bert", Name: "bert", Status: "alive", Version: c.version}}
			skipped, err := laterState(t, f.admin()).Overview().Check()
			if (err == nil) != c.passes || !strings.Contains(fmt.Sprint(skipped, err), says) {
				t.Errorf("for a node that %s, the check skips %q and returns %v", says, skipped, err)
			}
		})
	}
}

func TestStockNsqdInThePlaceOfAMemberCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		a := f.admin()
		laterState(t, a)
		f.set(1, func(n *fakeNode) {
			n.status, n.stock, n.stats = "left", true, encodeTopics(api.Topic{Name: "invoices", Depth: 507})
		})
		s := laterState(t, a)
		if got := s.topic("invoices").Depth; got != 507 || !strings.Contains(fmt.Sprint(s.Alerts()), "n2: has been replaced") {
			t.Errorf("got a depth of %d and the alerts %v", got, s.Alerts())
		}
	})
}

func TestRiskNamesAHomeWithoutReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		f.answers["/policy"] = policyAnswer{Rules: policy.Rules{
			{Pattern: "orders", Source: policy.Mesh, Policy: policy.Policy{"key": "/k", "home": "node/id-n3"}},
		}}
		want := []string{"a crash of n3 stops the topic orders, whose home has no replica"}
		if got := laterState(t, f.admin()).Risk().Warnings(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestDeadSidecarIsGraveOnlyWithMessages(t *testing.T) {
	for depth := range int64(2) {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(2, encodeTopics(api.Topic{Name: "known-only", Depth: depth, BackendDepth: depth}))
			a := f.admin()
			laterState(t, a)
			f.set(1, func(n *fakeNode) { n.status, n.sidecar = "dead", true })
			if s := laterState(t, a); s.Alerts()[0].Grave != (depth > 0) || s.Missing[0].IdleSidecar != (depth == 0) {
				t.Errorf("with %d messages: %#v, %+v", depth, s.Alerts(), s.Missing)
			}
		})
	}
}

func TestOverviewShowsLessSafeMessagesAndMembersWithoutSeeds(t *testing.T) {
	for nodes, wantNotes := range map[int]int{1: 0, 2: 1} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(nodes, encodeTopics(api.Topic{Name: "orders", LessSafe: 3}))
			f.answers = map[string]any{"/vitals": api.Vitals{Links: &api.Links{NoSeeds: true}}}
			o := laterState(t, f.admin()).Overview()
			if len(o.Notes) != wantNotes || (wantNotes > 0 && !strings.Contains(o.Notes[0], "no --gossip-seed on n1 and n2")) {
				t.Errorf("with %d nodes the notes are %q", nodes, o.Notes)
			}
			want := fmt.Sprintf("topic orders: %d older messages not yet stored as safely", 3*nodes)
			if _, err := o.Check(); err != nil || len(o.Alerts) != 1 || o.Alerts[0].Grave || !strings.HasPrefix(o.Alerts[0].String(), want) {
				t.Errorf("got the alerts %v, and the check returns %v", o.Alerts, err)
			}
		})
	}
}

func TestMemoryIsAProblemOnlyIfItHoldsSomebodyBack(t *testing.T) {
	for want, budget := range map[string]api.MemoryBudget{
		"":                              {Budget: 100, Used: 120},
		"slows channels down":           {Slows: true},
		"publishes and drops ephemeral": {Refuses: true, Drops: true},
	} {
		got := lacksMemory(nil, &member{NodeRow: NodeRow{Vitals: &api.Vitals{MemoryBudget: &budget}}})
		if !strings.Contains(got.Text, want) || (got.Text == "") != (want == "") || got.Grave != budget.Refuses {
			t.Errorf("%+v: got %+v, want %q", budget, got, want)
		}
	}
}

func TestSlowDiskWarnsAndAdvisesADrainUnlessMostAreSlow(t *testing.T) {
	for slow, drain := range map[int]bool{1: true, 2: false} {
		synctest.Test(t, func(t *testing.T) {
			s := laterState(t, newFakeFleet(3, encodeTopics()).admin())
			for _, m := range s.members[:slow] {
				m.Vitals = &api.Vitals{SlowDisk: &api.SlowDisk{SyncMs: 500}}
			}
			got := s.Alerts()
			if len(got) != slow || got[0].Grave || strings.Contains(got[0].Next, "drain --stay n1") != drain {
				t.Errorf("got %+v, want %d warnings, and the advice to drain: %t", got, slow, drain)
			}
			if _, err := s.Overview().Check(); err != nil {
				t.Errorf("the check fails: %v", err)
			}
		})
	}
}

func TestAlertSaysIfAStopWouldLoseMessages(t *testing.T) {
	for name, c := range map[string]struct {
		free, total int64
		alerts      bool
	}{
		"too little room": {99, 1000, true},
		"just enough":     {100, 1000, false},
		"unknown space":   {-1, 1000, false},
		"unknown disk":    {0, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(1, encodeTopics())
			f.nodes[0].vitals = &api.Vitals{UnsavedBytes: 100, DiskFree: c.free, DiskTotal: c.total}
			if got := fmt.Sprint(laterState(t, f.admin()).Alerts()); strings.Contains(got, "a stop would lose messages") != c.alerts {
				t.Errorf("%s: got %s", name, got)
			}
		})
	}
}

func TestOnlyASidecarMayJoinForAMomentWithoutAnAlert(t *testing.T) {
	for _, c := range []struct {
		sidecar bool
		ms      int64
		alerts  int
	}{{true, 500, 0}, {true, 60_000, 1}, {false, 500, 1}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(1, encodeTopics())
			f.addressless = []api.Member{{ID: "id-new", Name: "new", Status: "alive", Sidecar: c.sidecar, StatusForMs: c.ms}}
			got := laterState(t, f.admin()).Alerts()
			if len(got) != c.alerts || (c.alerts > 0 && !strings.HasPrefix(got[0].Next, "Wait")) {
				t.Errorf("%+v: got %#v", c, got)
			}
		})
	}
}
