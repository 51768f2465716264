package admin

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// lossOfN2 returns the loss of a process with 7 jobs and 2 salaries in memory.
func lossOfN2(start int64) api.Crash {
	before := statsAnswer{Stats: api.Stats{StartTime: start, Topics: []api.Topic{
		{Name: "jobs", Volatile: 10, Channels: []api.Channel{{Name: "a", Depth: 12, BackendDepth: 5}, {Name: "b", InFlight: 3}}},
		{Name: "safe", Depth: 100, BackendDepth: 100},
		{Name: "salaries", Volatile: 2, Depth: 2},
	}}}
	loss := before.lossInCrash()
	loss.Node = "n2"
	return loss
}

func TestCrashNotes(t *testing.T) {
	own, first, second := api.Crash{Node: "n2"}, lossOfN2(1), lossOfN2(2)
	for name, c := range map[string]struct {
		reports      [3][]api.Crash
		status, page string
	}{
		"two observers":         {[3][]api.Crash{{first}, {own}, {first}}, "last seen before, it had about 9 messages", "unfinished of about 3 in"},
		"two crashes":           {[3][]api.Crash{{first}, {own, own}, {first, second}}, "about 18 messages", "unfinished of about 6 in"},
		"no observer":           {[3][]api.Crash{{}, {own}, {}}, "any messages", "not counting"},
		"a node without events": {[3][]api.Crash{{first}, nil, {}}, "last seen before, it had about 9 messages", "unfinished of about 3 in"},
		"an older topic":        {[3][]api.Crash{{}, {{Node: "n2", Topics: []string{"jobs"}}}, {}}, "any messages", "not counting"},
		"a later topic":         {[3][]api.Crash{{}, {{Node: "n2", Topics: []string{}}}, {}}, "", ""},
		"a missed clean stop":   {[3][]api.Crash{{first}, {}, {}}, "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(3, encodeTopics(api.Topic{Name: "jobs"}))
			f.answers = map[string]any{"/policy": policyAnswer{}}
			for i, crashes := range c.reports {
				f.nodes[i].vitals = &api.Vitals{Incidents: &api.Incidents{Crashes: crashes}}
			}
			s := laterState(t, f.admin())
			for _, pair := range [][2]string{{strings.Join(s.Overview().Notes, "; "), c.status}, {s.CrashNote("jobs", "b"), c.page}} {
				if got, want := pair[0], pair[1]; !strings.Contains(got, want) || (want == "" && got != "") {
					t.Errorf("%s: got %q, want %q", name, got, want)
				}
			}
			if len(s.Alerts()) > 0 || s.CrashNote("safe", "") != "" {
				t.Errorf("%s: got the alerts %v, and %q for a topic without a loss", name, s.Alerts(), s.CrashNote("safe", ""))
			}
			ofTeam := fmt.Sprint(s.only(func(topic string) bool { return topic == "jobs" }).Overview().Notes)
			if strings.Contains(ofTeam, "salaries") || strings.Contains(ofTeam, "9 messages") {
				t.Errorf("%s: a team sees the losses of another: %s", name, ofTeam)
			}
		})
	}
}

func TestLossOutlastsACrashLoopAndARestartForAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), EventFileName)
		start := func() *Admin {
			a := newFakeFleet(1, nil).admin()
			a.events = newAuditLog(nil, file, a.Log)
			if err := a.Load(); err != nil {
				t.Fatal(err)
			}
			return a
		}
		w := watcher{a: start()}
		w.recordCrash(&api.Member{Name: "n2"}, lossOfN2(1))
		for range 2 * maxCrashes {
			w.recordCrash(&api.Member{Name: "n1", Self: true}, api.Crash{})
		}
		time.Sleep(59 * time.Minute)
		for _, a := range []*Admin{w.a, start()} {
			if got := a.RecentCrashes(); len(got) != maxCrashes || got[0].Messages != 9 {
				t.Errorf("got %+v", got)
			}
		}
		time.Sleep(time.Minute)
		if got := w.a.RecentCrashes(); len(got) > 0 {
			t.Errorf("after an hour: got %+v", got)
		}
	})
}
