package policies

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// newTestStore returns the Store of a mesh with some topics.
func newTestStore(t *testing.T, topics ...string) *Store {
	log := slog.New(slog.DiscardHandler)
	r := registry.New(registry.Options{ID: strings.Repeat("1", 32)}, nil)
	for _, topic := range topics {
		r.Intents.Intend(registry.Intent{Kind: registry.Create, Topic: topic})
	}
	p := NewStore(Options{Broker: queue.New(queue.Options{DataPath: t.TempDir(), Log: log}), Registry: r, Log: log}, nil)
	p.Apply()
	return p
}

func (p *Store) set(pattern, text string) {
	p.o.Registry.Policies.Set(pattern, text)
	p.Apply()
}

func TestAChangeReachesOnlyTheTopicsThatItConcerns(t *testing.T) {
	p := newTestStore(t, "orders.eu", "orders.us", "mail", "dead")
	watch, sweep := p.Watch(), p.Changes(policy.MessageTTL)
	for _, step := range []struct {
		pattern, text, topics string
		wakesSweep            bool
	}{
		{"mail:c", `{"message-ttl":"1h"}`, "mail", true},
		{"orders*", `{"dead-letter-topic":"dead"}`, "dead orders.eu orders.us", false},
		{"orders.eu", `{"replicas":"3"}`, "dead nsqmesh_dead orders.eu", false},
		{"orders*", "", "dead nsqmesh_dead orders.eu orders.us", false},
		{"orders.eu", "", "nsqmesh_dead orders.eu", false},
		{"nothing*", `{"max-depth":"1"}`, "", false},
		{"mail:c", "", "mail", true},
	} {
		p.set(step.pattern, step.text)
		woken := len(sweep) > 0
		if woken {
			<-sweep
		}
		if got := strings.Join(watch.Take(), " "); got != step.topics || woken != step.wakesSweep {
			t.Errorf("%s %s concerns %q, and wakes the sweep: %t", step.pattern, step.text, got, woken)
		}
	}
	if p.JudgesByAge() || p.KeepsMessages() || len(p.Replicas()) > 0 {
		t.Errorf("removed policies still count: %+v", p.now.Load())
	}
}

func TestScheduleOfTheMeshOverridesThatOfTheFile(t *testing.T) {
	p := newTestStore(t)
	watch := p.Watch()
	want := func(schedule string) {
		t.Helper()
		if got, changed := p.Schedule("report"), watch.Take(); got != schedule || !slices.Contains(changed, "report") {
			t.Errorf("got %q after a change of %v, want %q", got, changed, schedule)
		}
	}
	p.SetFile([]policy.Rule{{Pattern: "report", Policy: policy.Policy{"schedule": "@daily"}, Source: policy.File}})
	want("@daily")
	p.set("report", `{"schedule":"off"}`)
	want("")
	p.set("report", "")
	want("@daily")
	p.SetFile(nil)
	want("")
}

// Journals record the sum, so all releases must come to the same.
func TestVersionSumsAllMatchingPatterns(t *testing.T) {
	p := newTestStore(t)
	for _, pattern := range strings.Fields("* a ab a* ab* *b a*b a*a *b* a*b*c a:* *:b") {
		p.set(pattern, `{"max-depth":"1"}`)
		p.set(pattern, "")
	}
	for _, topic := range strings.Fields("a ab aba abc ac b z") {
		var want uint64
		for pattern, counter := range p.o.Registry.Policies.Counters() {
			if policy.Matches(pattern, topic) {
				want += counter
			}
		}
		if got := p.Version(topic); got != want {
			t.Errorf("%s has version %d, want %d", topic, got, want)
		}
	}
}

func TestOnlyPoliciesInForceCountTowardsTheLimit(t *testing.T) {
	p := newTestStore(t)
	var many []string
	for i := range maxPolicies {
		p.o.Registry.Policies.Set(fmt.Sprint("gone", i), "")
		many = append(many, fmt.Sprint("new", i))
	}
	p.set("gone0", `{"max-depth":"1"}`)
	for name, tc := range map[string]struct {
		added   []string
		refusal string
	}{
		"up to the limit": {many[1:], ""},
		"beyond it":       {many, "may have 10000 policies"},
	} {
		err := p.checkRoom(tc.added...)
		if (err == nil) != (tc.refusal == "") || !strings.Contains(fmt.Sprint(err), tc.refusal) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestEntryWhoseTicksCannotBeMessagesIsRefused(t *testing.T) {
	const large = `@daily {"text":"more than the limit"}`
	for value, refused := range map[string]bool{"@daily": false, "@hourly; " + large: true, "off " + large: false} {
		err := (&Options{MaxMsgSize: 40}).checkTickSizes(policy.Change{Set: policy.Policy{policy.ScheduleSetting: value}})
		if (err != nil) != refused {
			t.Errorf("%s: got %v", value, err)
		}
	}
}

func TestFirstReservedTopicWakesTheLoopsForHomesAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestStore(t, "search-results")
		var sweeps atomic.Int32
		go p.Sweep(t.Context(), policy.MessageTTL, func(time.Duration) { sweeps.Add(1) })
		view := p.NoticeSince(p.o.Registry.Lookups.View())
		p.Notice(view.Topics()...)
		time.Sleep(time.Hour)
		if p.Homed() || p.JudgesByAge() || sweeps.Load() > 0 {
			t.Errorf("a mesh without reserved topics has had %d sweeps, and may have homes: %v", sweeps.Load(), p.Homed())
		}
		p.o.Registry.Intents.Intend(registry.Intent{Kind: registry.Create, Topic: "shop-nsqmesh-results"})
		p.NoticeSince(view)
		time.Sleep(time.Hour)
		if !p.Homed() || !p.JudgesByAge() || sweeps.Load() < 2 {
			t.Errorf("a mesh with results has had %d sweeps, and may have homes: %v", sweeps.Load(), p.Homed())
		}
	})
}
