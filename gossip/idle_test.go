package gossip

import (
	"fmt"
	"runtime"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"
)

// turns counts how often goroutines of this process got to run. Go's runtime samples every eighth time.
func turns() (n uint64) {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(sample)
	for _, count := range sample[0].Value.Float64Histogram().Counts {
		n += 8 * count
	}
	return n
}

// TestIdleNodeWakesRarely counts the wake-ups of an idle node, which are its main cost. A ticker of 50 ms alone
// adds some 2,500 turns a minute.
func TestIdleNodeWakesRarely(t *testing.T) {
	skipShort(t)
	// On several processors, goroutines also take turns at locks and with the garbage collector. That adds up to a half,
	// depending on the machine. On one, the count varies by a hundredth.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, c := range []struct{ nodes, turns, packets uint64 }{{1, 1000, 0}, {3, 6000, 400}} {
		t.Run(fmt.Sprint(c.nodes), func(t *testing.T) {
			simulate(t, 1, func(s *sim) {
				for i := range c.nodes {
					s.add(fmt.Sprint("n", i))
					time.Sleep(130 * time.Millisecond) // so that the nodes' timers do not fire together
				}
				time.Sleep(time.Minute)
				const minutes = 10
				ran, sent := turns(), s.nodes[0].host.Traffic().Packets
				time.Sleep(minutes * time.Minute)
				ran, sent = (turns()-ran)/minutes/c.nodes, (s.nodes[0].host.Traffic().Packets-sent)/minutes
				if ran > c.turns || sent > c.packets {
					t.Errorf("a node had %d turns and sent %d packets in a minute, want at most %d and %d", ran, sent, c.turns, c.packets)
				}
				t.Log(ran, sent)
			})
		})
	}
}

// TestPingsLeaveWithProbes also notices if a new memberlist shifts its ticker against the beat.
func TestPingsLeaveWithProbes(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		s.net.SetLatency(10 * time.Millisecond)
		a := s.add("a")
		time.Sleep(130 * time.Millisecond) // so that the nodes' timers do not fire together
		b := s.add("b")
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		l := a.links.get(b.cfg.ID)
		// memberlist skips a probe now and then, so this compares the moments within a beat.
		pings, packets := map[time.Duration]bool{}, map[time.Duration]bool{}
		for at := time.Duration(0); at < 2*measureRTTEvery*lan.beat; at += time.Millisecond {
			pinged, sent := l.pinged.Load(), a.host.Traffic().Packets
			time.Sleep(time.Millisecond)
			synctest.Wait()
			if l.pinged.Load() > pinged {
				pings[at%lan.beat] = true
			}
			if a.host.Traffic().Packets > sent {
				packets[at%lan.beat] = true
			}
		}
		if len(pings) == 0 {
			s.t.Error("the link was never pinged")
		}
		for at := range pings {
			if !packets[at] {
				s.t.Errorf("a ping left %v into the beat, but packets at %v", at, packets)
			}
		}
	})
}
