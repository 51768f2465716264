package gossip

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// firewall closes one address to new connections. Those that exist go on working.
type firewall struct {
	address string
	refuses bool // rather than drops
	closed  atomic.Bool
	dials   atomic.Int64 // to any cluster port
}

type behindFirewall struct {
	Network
	wall *firewall
}

func (n behindFirewall) Dial(ctx context.Context, address string) (net.Conn, error) {
	if _, port, _ := net.SplitHostPort(address); port == "4156" {
		n.wall.dials.Add(1)
	}
	switch {
	case address != n.wall.address || !n.wall.closed.Load():
		return n.Network.Dial(ctx, address)
	case n.wall.refuses:
		return nil, syscall.ECONNREFUSED
	}
	<-ctx.Done()
	return nil, os.ErrDeadlineExceeded
}

func (f *firewall) guard(c *Config) { c.Network = behindFirewall{c.Network, f} }

// startMesh starts nodes at 10.0.0.1 and the following addresses, one after another.
func (f *firewall) startMesh(s *sim, size int) {
	for i := range size {
		s.start(fmt.Sprintf("n%02d", i), fmt.Sprint("10.0.0.", i+1), f.guard)
		time.Sleep(200 * time.Millisecond)
	}
	s.waitConverged(time.Minute, s.nodes...)
}

// reporters counts the nodes that fail to connect to a member. It fails the test if one names another member.
func (s *sim) reporters(id string) (count int) {
	s.t.Helper()
	for _, n := range s.nodes {
		switch got := n.FailingLinks(); {
		case slices.Equal(got, []string{id}):
			count++
		case got != nil:
			s.t.Fatalf("%s fails to connect to %q", n.name, got)
		}
	}
	return count
}

// staysQuiet fails the test if any node reports a member within d.
func (s *sim) staysQuiet(d time.Duration) {
	s.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		s.reporters("nobody")
	}
}

func TestClosedPortIsReportedUntilItOpens(t *testing.T) {
	for name, c := range map[string]struct {
		node               int
		refuses, afterJoin bool
		within             time.Duration
	}{
		"a new node drops":       {node: 2, within: 8 * time.Second},
		"a new node refuses":     {node: 2, refuses: true, within: 8 * time.Second},
		"the first node drops":   {node: 0, within: 8 * time.Second},
		"drops after the join":   {node: 1, afterJoin: true, within: 30 * time.Second},
		"refuses after the join": {node: 1, refuses: true, afterJoin: true, within: 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(s *sim) {
				wall := &firewall{address: fmt.Sprintf("10.0.0.%d:4156", c.node+1), refuses: c.refuses}
				wall.closed.Store(!c.afterJoin)
				wall.startMesh(s, 3)
				if c.afterJoin {
					s.staysQuiet(5 * time.Second)
					wall.closed.Store(true)
				}
				id := s.nodes[c.node].cfg.ID
				s.within(c.within, "two reports", func() bool { return s.reporters(id) == 2 })
				for range 20 {
					time.Sleep(time.Second)
					if got := s.reporters(id); got != 2 {
						t.Fatalf("%d nodes still report it, want 2", got)
					}
				}
				wall.closed.Store(false)
				s.within(3*time.Second, "the end of the reports", func() bool { return s.reporters(id) == 0 })
			})
		})
	}
}

func TestWrongAdvertisedAddressIsReported(t *testing.T) {
	for name, address := range map[string]string{"nobody's": "10.0.0.9:4999", "another node's": "10.0.0.1:4156"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(s *sim) {
				s.startMesh(2)
				mapped := s.start("mapped", "10.0.0.9", func(c *Config) { c.LinkAdvertise = address })
				s.within(10*time.Second, "two reports", func() bool { return s.reporters(mapped.cfg.ID) == 2 })
			})
		})
	}
}

func TestBriefFailuresAndRestartsAreNotReported(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		wall := &firewall{address: "10.0.0.3:4156"}
		wall.startMesh(s, 3)
		a, b := s.nodes[0], s.nodes[2]
		dial := func() error {
			conn, err := a.DialStream(s.t.Context(), b.cfg.ID, purposeVouch)
			if err == nil {
				_ = conn.Close()
			}
			return err
		}
		for range 2 { // separate failures do not add up
			wall.closed.Store(true)
			if dial() == nil {
				t.Fatal("a dial has passed the firewall")
			}
			wall.closed.Store(false)
			s.staysQuiet(10 * time.Second)
		}
		for _, stop := range []func(){func() { b.stop() }, func() { s.crash(b) }, func() { b.host.PowerOff(); b.stop() }} {
			stop()
			for range 10 {
				_ = dial()
				s.staysQuiet(time.Second)
			}
			b.host.PowerOn()
			b = s.start(b.name, b.ip, wall.guard)
			s.staysQuiet(10 * time.Second)
		}
	})
}

func TestLargeMeshTestsRarelyAndFollowsUpOnAnyFailure(t *testing.T) {
	skipShort(t)
	simulate(t, 1, func(s *sim) {
		const size = 16
		s.fewLinks = true
		wall := &firewall{}
		wall.startMesh(s, size)
		s.staysQuiet(20 * time.Second)
		before := wall.dials.Load()
		time.Sleep(time.Minute)
		if got := wall.dials.Load() - before; got == 0 || got > 2*size {
			t.Errorf("%d idle nodes made %d dials in a minute, want about one each", size, got)
		}

		a := s.nodes[0]
		far := s.nodes[slices.IndexFunc(s.nodes, func(n *simNode) bool { return n != a && !slices.Contains(a.Neighbours(), n.cfg.ID) })]
		s.net.Cut(a.host, far.host)
		if _, err := a.DialStream(s.t.Context(), far.cfg.ID, purposeVouch); err == nil {
			t.Fatal("a dial has passed the cut")
		}
		s.within(15*time.Second, "a report", func() bool { return slices.Equal(a.FailingLinks(), []string{far.cfg.ID}) })
		s.net.Heal()
		s.within(5*time.Second, "the end of the report", func() bool { return a.FailingLinks() == nil })
	})
}
