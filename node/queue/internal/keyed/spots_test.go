package keyed

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// idleChannel has only a state.
type idleChannel struct {
	Channel
	state State
}

func (c *idleChannel) State() State { return c.state }

func newLanes(c Channel) *lanes { return New(c, &policy.Limits{}, nil, nil, nil).(*lanes) }

func anyMessage(*message.Message) bool { return true }

func hasID(ids ...message.ID) Filter {
	return func(m *message.Message) bool { return slices.Contains(ids, m.ID) }
}

// parkJobs parks the jobs from 1 to n behind one key.
func parkJobs(ls *lanes, n message.ID) *lane {
	l := ls.laneOf(bodyKey{})
	for id := range n {
		ls.park(l, message.Message{ID: id + 1, Timestamp: int64(id + 1), Origin: message.FromJournal})
	}
	return l
}

// TestLanesBehaveLikeLists removes messages from anywhere, also ones that share an id, and compares with plain lists.
func TestLanesBehaveLikeLists(t *testing.T) {
	for seed := range uint64(8) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		ls := newLanes(&idleChannel{})
		var want [3][]message.Message
		for step := range int64(600) {
			key := rnd.IntN(len(want))
			l := ls.laneOf(bodyKey{hash: uint64(key)})
			ids := []message.ID{message.ID(1 + rnd.IntN(1500))}
			for range min(len(want[key]), 1+rnd.IntN(3)) {
				ids = append(ids, want[key][rnd.IntN(len(want[key]))].ID)
			}
			switch n := rnd.IntN(12); {
			case n < 8:
				m := message.Message{ID: ids[0], Timestamp: step + 1, Origin: message.FromJournal}
				ls.park(l, m)
				want[key] = append(want[key], m)
			case n < 10:
				among := [][]message.ID{ids, nil}[n%2]
				listed, taken := ls.First(math.MaxInt, among, hasID(ids...)), ls.Extract(math.MaxInt, among, hasID(ids...))
				var gone []message.Message
				for key := range want {
					want[key] = slices.DeleteFunc(want[key], func(m message.Message) bool {
						if slices.Contains(ids, m.ID) {
							gone = append(gone, m)
						}
						return slices.Contains(ids, m.ID)
					})
				}
				slices.SortFunc(gone, message.ByAge)
				if slices.SortFunc(taken, message.ByAge); !slices.Equal(listed, gone) || !slices.Equal(taken, gone) {
					t.Fatalf("seed %d, step %d: listed %v and took %v, want %v", seed, step, listed, taken, gone)
				}
			case len(want[key]) > 0:
				m := ls.unpark(l)
				if m != want[key][0] {
					t.Fatalf("seed %d, step %d: got %v, want %v", seed, step, m, want[key][0])
				}
				if n%2 == 0 {
					ls.grantPermit(l, &m)
					ls.parkFirst(m)
				} else {
					want[key] = want[key][1:]
				}
			}
			all := slices.SortedFunc(slices.Values(slices.Concat(want[:]...)), message.ByAge)
			if got := ls.First(math.MaxInt, nil, anyMessage); !slices.Equal(got, all) || ls.parked != len(all) {
				t.Fatalf("seed %d, step %d: %d messages wait: %v, want %v", seed, step, ls.parked, got, all)
			}
			if ls.behind(l) != len(want[key]) || len(l.parked) > 2*len(want[key]) {
				t.Fatalf("seed %d, step %d: %d wait in %d elements, want %d", seed, step, ls.behind(l), len(l.parked), len(want[key]))
			}
		}
	}
}

func TestRemovalMovesNoOtherMessage(t *testing.T) {
	ls := newLanes(&idleChannel{})
	l := parkJobs(ls, 1000)
	first, last := &l.parked[0], &l.parked[999]
	for id := message.ID(2); id < 1000; id += 3 {
		ls.Extract(1, []message.ID{id}, hasID(id))
	}
	if ls.parked != 667 || first.ID != 1 || last.ID != 1000 || first != &l.parked[0] {
		t.Errorf("%d messages are left, and %v and %v are where the first and the last were", ls.parked, first.ID, last.ID)
	}
}

func TestGapIsNotTheOldestMessage(t *testing.T) {
	ls := newLanes(&idleChannel{})
	parkJobs(ls, 3).parked[0].Due = math.MaxInt64
	ls.Extract(1, nil, hasID(2))
	if got := ls.Oldest(); got != 3 {
		t.Errorf("the oldest due message is from %d, want 3", got)
	}
}

func TestMapOfSpotsTakesOnlySpareMemory(t *testing.T) {
	c := &idleChannel{state: State{MemoryShort: true}}
	ls := newLanes(c)
	parkJobs(ls, 1000)
	without := ls.Bytes()
	take := func(id message.ID) int64 {
		if taken := ls.Extract(1, []message.ID{id}, hasID(id)); len(taken) != 1 {
			t.Fatalf("took %v, want message %v", taken, id)
		}
		return ls.Bytes() - without
	}
	if n := take(500); n != 0 {
		t.Errorf("the map takes %d bytes while memory is short", n)
	}
	if c.state.MemoryShort = false; take(501) == 0 {
		t.Error("the map is not counted")
	}
	if ls.Extract(900, nil, anyMessage); ls.Bytes() != without {
		t.Errorf("the map takes %d bytes after most messages have left", ls.Bytes()-without)
	}
}
