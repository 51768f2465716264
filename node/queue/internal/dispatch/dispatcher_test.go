package dispatch

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

// table is a dispatcher with waiting messages, whose recipients fetch them as soon as they are woken.
type table struct {
	Dispatcher
	now     time.Duration
	waiting int
}

// player is a recipient that remembers when it got its messages.
type player struct {
	Recipient
	ready int
	held  []delivery
	stuck bool // it never fetches
}

type delivery struct {
	at       time.Duration
	position int
}

func (*player) Wake() {}

func (tb *table) seat(ready int) *player {
	p := &player{ready: ready}
	tb.Join(&p.Recipient, p, Zones-1, time.Minute)
	tb.Set(&p.Recipient, ready, 0)
	return p
}

func (tb *table) link(l Load) *player {
	p := &player{stuck: true}
	tb.JoinNode(&p.Recipient, p, 0)
	tb.Report(&p.Recipient, l, tb.now)
	return p
}

// put adds n messages, and distributes until nobody is woken.
func (tb *table) put(n int) {
	tb.waiting += n
	for {
		tb.Dispatch(Supply{Own: tb.waiting}, tb.now)
		woken := tb.Wakers(nil)
		if len(woken) == 0 {
			return
		}
		for _, w := range woken {
			if p := w.(*player); !p.stuck {
				tb.fetch(p)
			}
		}
	}
}

func (tb *table) fetch(p *player) {
	tb.Fetching(&p.Recipient, tb.now)
	n := p.Granted()
	for range n {
		p.held = append(p.held, delivery{tb.now, len(p.held) + 1})
	}
	tb.waiting -= n
	tb.Fetched(&p.Recipient, n)
	p.Sent(n)
	tb.Set(&p.Recipient, p.ready, len(p.held))
	tb.Sleep(&p.Recipient)
}

func (tb *table) pass(d time.Duration) {
	tb.now += d
	tb.Check(tb.now)
	tb.put(0)
}

// finish finishes the n oldest messages of a player.
func (tb *table) finish(p *player, n int) {
	last := p.held[n-1]
	tb.Finished(&p.Recipient, Answer{Count: n, Took: tb.now - last.at, Position: last.position}, tb.now)
	tb.drop(p, n)
}

func (tb *table) drop(p *player, n int) {
	p.held = p.held[n:]
	tb.Set(&p.Recipient, p.ready, len(p.held))
	tb.put(0)
}

// teach lets all players finish one message, after the given time.
func (tb *table) teach(took time.Duration, players ...*player) {
	tb.put(len(players))
	tb.pass(took)
	for _, p := range players {
		tb.finish(p, 1)
	}
}

func wantHeld(t *testing.T, players []*player, want ...int) {
	t.Helper()
	var got []int
	for _, p := range players {
		got = append(got, len(p.held)+p.Granted())
	}
	if !slices.Equal(got, want) {
		t.Errorf("the recipients have %v messages, want %v", got, want)
	}
}

func TestABatchIsSharedWithinTheReadyCounts(t *testing.T) {
	var tb table
	all := []*player{tb.seat(100), tb.seat(100), tb.seat(2), tb.seat(0), tb.seat(100)}
	tb.put(62)
	wantHeld(t, all, 20, 20, 2, 0, 20)
}

func TestASlowConsumerGetsLittleOfABatch(t *testing.T) {
	var tb table
	quick, slow := tb.seat(1000), tb.seat(1000)
	tb.put(2)
	tb.pass(10 * ms)
	tb.finish(quick, 1)
	tb.pass(990 * ms)
	tb.finish(slow, 1)
	tb.put(404)
	if n := len(slow.held); n < 3 || n > 6 {
		t.Errorf("a consumer that is 100 times slower got %d of 404 messages", n)
	}
}

func TestANodeGetsAShareOfABatchForEachOfItsConsumers(t *testing.T) {
	var tb table
	here := tb.seat(1000)
	tb.link(Load{Room: 10_000, Consumers: 99, Free: 99, Ahead: 1})
	tb.put(1000)
	if n := len(here.held); n < 8 || n > 15 {
		t.Errorf("one of 100 consumers got %d of 1000 messages", n)
	}
}

func TestTheOnlyConsumerWithRoomGetsEverything(t *testing.T) {
	var tb table
	slow, full := tb.seat(100), tb.seat(1)
	tb.put(2)
	tb.pass(time.Hour)
	tb.put(99)
	wantHeld(t, []*player{slow, full}, 100, 1)
}

func TestAConsumerThatIsLateWithItsJobGetsNoMore(t *testing.T) {
	var tb table
	late, busy := tb.seat(20), tb.seat(20)
	tb.teach(10*ms, late, busy)
	tb.put(2)
	tb.pass(200 * ms)
	tb.finish(busy, 1)
	tb.put(10)
	wantHeld(t, []*player{late, busy}, 1, 10)
}

func TestANodeMustWinClearly(t *testing.T) {
	for name, test := range map[string]struct {
		pace time.Duration // of the consumer here, which has 10 messages
		load Load
		wins bool
	}{
		"it is free":                     {10 * ms, Load{Room: 5, Consumers: 1, Free: 1}, true},
		"it is much less busy":           {10 * ms, Load{Room: 5, Consumers: 1, Ahead: 3}, true},
		"it is a little less busy":       {10 * ms, Load{Room: 5, Consumers: 1, Ahead: 8}, false},
		"it has no room":                 {10 * ms, Load{Consumers: 1, Free: 1}, false},
		"the consumer here is very fast": {ms / 10, Load{Room: 5, Consumers: 1, Free: 1}, false},
	} {
		t.Run(name, func(t *testing.T) {
			var tb table
			tb.teach(test.pace, tb.seat(100))
			tb.put(10)
			node := tb.link(test.load)
			if tb.put(1); (node.Granted() == 1) != test.wins {
				t.Errorf("the node was granted %d messages", node.Granted())
			}
		})
	}
}

func TestANodeThatIsLessBusyButSlowerDoesNotWin(t *testing.T) {
	var tb table
	tb.teach(10*ms, tb.seat(100))
	tb.put(10)
	node := tb.link(Load{Room: 5, Consumers: 1, Ahead: 3})
	tb.Finished(&node.Recipient, Answer{Count: 1, Took: 50 * ms, Position: 1}, tb.now)
	tb.put(1)
	wantHeld(t, []*player{node}, 0)
}

func TestANearerZoneComesBeforeAFreeNodeThatIsFarther(t *testing.T) {
	var tb table
	near, far := &player{ready: 10}, &player{stuck: true}
	tb.Join(&near.Recipient, near, 0, time.Minute)
	tb.Set(&near.Recipient, near.ready, 0)
	tb.JoinNode(&far.Recipient, far, 1)
	tb.Report(&far.Recipient, Load{Room: 100, Consumers: 1, Free: 1}, 0)
	tb.put(12)
	wantHeld(t, []*player{near, far}, 10, 2)
}

func TestTheGrantOfANodeComesBack(t *testing.T) {
	for name, event := range map[string]func(tb *table, here, node *player){
		"when a consumer here is free first": func(tb *table, here, _ *player) { tb.finish(here, 1) },
		"when the node reports no room":      func(tb *table, _, node *player) { tb.Report(&node.Recipient, Load{}, tb.now) },
		"when the node is silent":            func(tb *table, _, _ *player) { tb.pass(nodeTimeout) },
		"when the node leaves":               func(tb *table, _, node *player) { tb.Leave(&node.Recipient) },
	} {
		t.Run(name, func(t *testing.T) {
			var tb table
			here, node := tb.seat(10), tb.link(Load{Room: 5, Consumers: 1, Free: 1})
			tb.put(2)
			wantHeld(t, []*player{here, node}, 1, 1)
			event(&tb, here, node)
			if tb.put(0); tb.waiting != 0 || node.Granted() != 0 {
				t.Errorf("%d messages wait, and the node is granted %d", tb.waiting, node.Granted())
			}
		})
	}
}

func TestAConsumerThatCollectsBatchesCountsAsFree(t *testing.T) {
	var tb table
	collector := tb.seat(200)
	for range 2 {
		tb.put(100)
		tb.pass(time.Second)
		tb.finish(collector, 100)
	}
	node := tb.link(Load{Room: 100, Consumers: 1, Free: 1})
	for range 100 {
		tb.put(1)
		tb.pass(10 * ms)
	}
	wantHeld(t, []*player{collector, node}, 100, 0)
	tb.put(2) // one more shows whether its batches can be larger
	wantHeld(t, []*player{collector, node}, 101, 1)
}

func TestAConsumerThatCatchesUpAfterALongJobCollectsNoBatches(t *testing.T) {
	var tb table
	serial := tb.seat(20)
	tb.put(10)
	tb.pass(time.Second)
	tb.finish(serial, 10)
	tb.put(1) // another long one
	node := tb.link(Load{Room: 100, Consumers: 1, Free: 1})
	tb.pass(10 * ms)
	tb.put(1)
	wantHeld(t, []*player{serial, node}, 1, 1)
}

// failForLong makes a player requeue the newest of its messages until it is on probation for the longest time.
func (tb *table) failForLong(p *player) {
	for range probationAfter {
		tb.now += maxPenalty / 2
		tb.Requeued(&p.Recipient, true, tb.now)
		p.held = p.held[:len(p.held)-1]
		tb.Set(&p.Recipient, p.ready, len(p.held))
	}
}

// troubled returns a player on probation that still holds some messages, and a healthy one that is full.
func (tb *table) troubled(holds int) (failing, healthy *player) {
	healthy = tb.seat(1)
	tb.teach(ms, healthy)
	tb.put(1)
	failing = tb.seat(10)
	tb.put(probationAfter + holds)
	tb.failForLong(failing)
	return failing, healthy
}

func TestALongJobDoesNotKeepAProbeAway(t *testing.T) {
	var tb table
	failing, _ := tb.troubled(2)
	tb.put(20)
	wantHeld(t, []*player{failing}, 2)
	tb.pass(probationStep)
	wantHeld(t, []*player{failing}, 3)
}

func TestProbesThatUseUpAttemptsAreRareBesideLongJobs(t *testing.T) {
	for isAtRisk, wait := range map[bool]time.Duration{false: probationStep, true: maxFirstStep} {
		var tb table
		healthy, failing := tb.seat(1), tb.seat(10)
		tb.put(11)
		for i := range 10 {
			if tb.pass(5 * time.Second); i == 5 {
				tb.finish(healthy, 1)
			}
			tb.Requeued(&failing.Recipient, isAtRisk, tb.now)
			tb.drop(failing, 1)
		}
		tb.put(20)
		tb.pass(wait - checkGap)
		wantHeld(t, []*player{failing}, 0)
		tb.pass(checkGap)
		wantHeld(t, []*player{failing}, 1)
		tb.pass(maxPenalty)
		wantHeld(t, []*player{failing}, 10)
	}
}

func TestNothingIsWithheldFromAConsumerThatFailsAlone(t *testing.T) {
	var tb table
	failing := tb.seat(10)
	tb.put(probationAfter)
	tb.failForLong(failing)
	if why := tb.Withheld(&failing.Recipient); why != "" || failing.Room() != 10 {
		t.Errorf("it has room for %d, and is said to be %q", failing.Room(), why)
	}
}

func TestProbationEndsWhenNobodyElseSucceeds(t *testing.T) {
	var tb table
	failing, healthy := tb.troubled(0)
	tb.put(20)
	tb.pass(probationStep / 2)
	wantHeld(t, []*player{failing}, 0)
	tb.Leave(&healthy.Recipient)
	tb.pass(maxPenalty)
	wantHeld(t, []*player{failing}, 10)
}

// TestTheCountsAddUp applies events in any order, and checks that no message is left while a healthy consumer has room.
func TestTheCountsAddUp(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		var tb table
		players := []*player{tb.seat(3), tb.seat(50), tb.seat(1), tb.link(Load{})}
		for range 500 {
			i := r.IntN(len(players))
			switch p, event := players[i], r.IntN(8); {
			case event == 0:
				tb.put(r.IntN(40))
			case event == 1:
				tb.pass(time.Duration(r.IntN(300)) * ms)
			case p.node != nil:
				tb.Report(&p.Recipient, Load{Room: r.IntN(9), Consumers: 2, Free: r.IntN(3), Ahead: r.IntN(5), Healthy: r.IntN(2) == 0}, tb.now)
			case event == 2:
				p.ready = r.IntN(30)
				tb.Set(&p.Recipient, p.ready, len(p.held))
			case event == 3 && r.IntN(10) == 0:
				tb.Leave(&p.Recipient)
				players[i] = tb.seat(r.IntN(30))
			case len(p.held) == 0:
				tb.AnsweredLate(&p.Recipient, tb.now)
				tb.Set(&p.Recipient, p.ready, 0)
			case event == 4:
				tb.TimedOut(&p.Recipient, p.held[0].at, tb.now)
				tb.drop(p, 1)
			case event == 5:
				tb.Requeued(&p.Recipient, r.IntN(2) == 0, tb.now)
				tb.drop(p, 1)
			default:
				tb.finish(p, 1+r.IntN(len(p.held)))
			}
			tb.put(0)
			room, granted := 0, 0
			for _, p := range players {
				if granted += p.granted; p.node == nil {
					room += p.room
				}
				isHealthy := p.node == nil && !p.health.onProbation && p.window.size == 0
				if p.granted > p.room || (p.granted > 0 && !p.expected) || (isHealthy && tb.Ungranted() > 0 && len(p.held) < p.ready) {
					t.Fatalf("seed %d: %d messages are left beside %+v", seed, tb.Ungranted(), p.Recipient)
				}
			}
			if room != tb.room || granted != tb.granted || granted > tb.waiting {
				t.Fatalf("seed %d: room %d and grants %d are counted as %d and %d", seed, room, granted, tb.room, tb.granted)
			}
		}
	}
}

func TestTheLeadFollowsTheUsualJob(t *testing.T) {
	for job, want := range map[time.Duration]Lead{0: MaxLead, ms / 10: MaxLead, 2 * ms: minLead, 50 * ms: Lead(100 * ms), time.Minute: MaxLead} {
		d := Dispatcher{baseline: baseline{took: job, shortest: job, position: 1}}
		if got := d.Lead(); got != want {
			t.Errorf("with jobs of %v the lead is %v, want %v", job, time.Duration(got), time.Duration(want))
		}
	}
}

func TestTurnsAlternateAndEndWhenTheyAreNotUsed(t *testing.T) {
	var turns Turns
	turns.Set(true)
	turns.Delivered(2)
	if n, _ := turns.Reserve(5, ms); n != 2 {
		t.Errorf("room for %d messages is reserved after two own ones", n)
	}
	turns.Arrived(1)
	n, until := turns.Reserve(5, ms)
	if n != 1 {
		t.Errorf("room for %d messages is reserved after one has come", n)
	}
	if n, _ = turns.Reserve(5, until); n != 0 {
		t.Errorf("room for %d messages is still reserved for a silent node", n)
	}
}

// BenchmarkDeal shows that a message costs no more among 10,000 busy consumers than among 100.
func BenchmarkDeal(b *testing.B) {
	for name, consumers := range map[string]int{"2": 2, "100": 100, "10000": 10_000} {
		b.Run(name, func(b *testing.B) {
			var tb table
			for range consumers {
				tb.seat(1 << 30)
			}
			tb.put(consumers)
			for b.Loop() {
				tb.put(1)
			}
		})
	}
}
