package diskspace

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const mb = 1 << 20

// keeperOf returns the keeper of a disk with a reserve of 1,024 MB.
func keeperOf(free int64, use Use, rules ...policy.Rule) *Manager {
	k := New(func() (int64, int64) { return free * mb, 100 << 30 }, nil)
	k.held.Store(80_000 * mb)
	k.Watch(Users{
		Measure:  func() (Use, error) { return Use{maps.Clone(use.OnDisk), use.InMemory, use.Waiting, use.Durable}, nil },
		Rules:    func() policy.Rules { return policy.NewRules(rules) },
		PolicyOf: func(topic string) policy.Limits { return policy.NewRules(rules).For(topic) },
	})
	return k
}

var threeTopics = Use{OnDisk: map[string]int64{"large": 60_000 * mb, "medium": 20_000 * mb, "small": mb}, Durable: true}

func topicsThat(are func(string) bool) string {
	return strings.Join(slices.DeleteFunc([]string{"large", "medium", "small"}, func(topic string) bool { return !are(topic) }), " ")
}

func refusedBy(admit func(string) error) string {
	return topicsThat(func(topic string) bool { return errors.Is(admit(topic), journal.ErrFull) })
}

// admitting returns a function that publishes one byte to a topic of a journal.
func admitting(j journal.Space) func(topic string) error {
	return func(topic string) error { return j.Admit(topic, 1) }
}

func TestLargestTopicIsRefusedFirstAndOnlyItsHistoryMayGo(t *testing.T) {
	for free, want := range map[int64]struct{ durable, queued string }{
		1025: {"", ""},
		1023: {"large", "large"},
		600:  {"large medium", "large medium"},
		512:  {"large medium", "large medium"},
		3:    {"large medium", "large medium"},
		1:    {"large medium small", "large medium"},
	} {
		k := keeperOf(free, threeTopics)
		j := k.ForJournal(nil)
		got := []string{refusedBy(admitting(j)), topicsThat(j.Expendable()), refusedBy(k.AdmitQueued), strings.Join(k.Largest(5), " ")}
		if !slices.Equal(got, []string{want.durable, want.durable, want.queued, want.durable}) {
			t.Errorf("with %d MB free: got %q, want %+v", free, got, want)
		}
	}
}

func TestEachTopicThatLacksRoomIsReportedAtItsFirstRefusal(t *testing.T) {
	k, reported := keeperOf(0, threeTopics), []string(nil)
	k.Watch(Users{
		Measure: func() (Use, error) { return threeTopics, nil },
		Rules:   func() policy.Rules { return nil },
		Refused: func(topic string) { reported = append(reported, topic) },
	})
	k.NoteRefusal("large", journal.ErrFull)
	k.NoteRefusal("large", journal.ErrFull)
	k.NoteRefusal("small", queue.ErrAway)
	k.NoteRefusal("medium", journal.ErrFull)
	if want := []string{"large", "medium"}; !slices.Equal(reported, want) {
		t.Errorf("got %q, want %q", reported, want)
	}
}

func TestNodeWithoutDurableTopicsWritesToTheLastByte(t *testing.T) {
	k := keeperOf(0, Use{OnDisk: threeTopics.OnDisk})
	k.ForJournal(nil) // left from an earlier policy
	if got := refusedBy(k.AdmitQueued); got != "" {
		t.Errorf("refused %s", got)
	}
}

type replicas struct{ lacking int64 }

func (c replicas) AreMostLow() bool { return c.lacking > 0 }
func (c replicas) Lacking() int64   { return c.lacking }

func TestDisksOfOtherCopiesCount(t *testing.T) {
	j := keeperOf(9000, threeTopics).ForJournal(replicas{lacking: mb})
	refused, expendable := refusedBy(admitting(j)), topicsThat(j.Expendable())
	if refused != "large" || expendable != refused || j.Lacking() != mb {
		t.Errorf("a leader with room and short followers refuses %q, and frees %d bytes of %q", refused, j.Lacking(), expendable)
	}
	k := keeperOf(1000, threeTopics)
	if shared, alone := k.ForJournal(replicas{}).Lacking(), k.ForJournal(nil).Lacking(); shared != 0 || alone != 24*mb {
		t.Errorf("history has to free %d bytes if most copies have room, and %d without copies", shared, alone)
	}
}

func TestOneJournalAtATimeRemovesHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := keeperOf(1000, threeTopics)
		remove := func() map[string]int64 { return map[string]int64{"large": 7} }
		first, second := k.ForJournal(nil), k.ForJournal(nil)
		first.Shed(remove)
		second.Shed(remove)
		told := k.TakeRemoved()
		time.Sleep(turnTime)
		second.Shed(remove)
		if next := k.TakeRemoved(); told["large"] != 7 || next["large"] != 7 || k.Removed() != 14 {
			t.Errorf("told of %v and %v, and counted %d", told, next, k.Removed())
		}
	})
}

func TestTopicsOfAPatternShareTheirBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		use := Use{OnDisk: map[string]int64{"logs.own": 5000, "other": 5000}, InMemory: map[string]int64{"logs.b": 600}}
		k := keeperOf(9000, use, policy.Rule{Pattern: "logs*", Policy: policy.Policy{policy.MaxBytes: "1600"}},
			policy.Rule{Pattern: "logs.own", Policy: policy.Policy{policy.MaxBytes: "0"}})
		b := policy.Budget{Pattern: "logs*", Bytes: 1600}
		for range 1000 {
			if err := k.AdmitWithin(b, 10); err != nil {
				t.Fatalf("while consumers keep up: %v", err)
			}
		}
		var err error
		for ; err == nil && use.OnDisk["logs.a"] < 5000; use.OnDisk["logs.a"] += 10 {
			err = k.AdmitWithin(b, 10)
		}
		if used := k.Budgets()[b]; !errors.Is(err, queue.ErrFull) || used < 1600 || used > 1710 {
			t.Errorf("got %v at %d bytes", err, used)
		}
		clear(use.OnDisk)
		time.Sleep(shortestLife)
		if err := k.AdmitWithin(b, 10); err != nil {
			t.Errorf("after the backlog is gone: %v", err)
		}
	})
}

func TestFollowerMeasuresOnlyForLargeWritesOrOnAShortDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free, measured := int64(50<<30), 0
		k := New(func() (int64, int64) { measured++; return free, 100 << 30 }, nil)
		k.ForJournal(replicas{})
		mayStore := ForFollower(k, func(int64) bool { return false })
		if !mayStore(500) || !mayStore(smallWrite) || measured != 1 {
			t.Errorf("want two small writes accepted after one measurement, got %d measurements", measured)
		}
		if mayStore(smallWrite + 1) {
			t.Error("a large write was accepted without asking")
		}
		free = 1023 * mb
		if time.Sleep(100 * time.Millisecond); mayStore(500) {
			t.Error("a write to a short disk was accepted without asking")
		}
	})
}
