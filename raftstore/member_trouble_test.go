package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// onDisks gives all members simulated disks.
func (c *memberSim) onDisks(seed uint64) {
	for _, h := range c.all {
		h.disk = simdisk.New(rand.New(rand.NewPCG(seed, uint64(h.id[1]))))
	}
}

func (c *memberSim) newLeader(but *memberHost) *memberHost {
	c.t.Helper()
	testkit.WaitWithin(c.t, 10*time.Second, "another member leads", func() bool { l := c.leader(); return l != nil && l != but })
	return c.leader()
}

func TestMemberWithAFullDiskStaysAMember(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		c.onDisks(1)
		all := c.formed(3)
		var want []string
		for i := range 20 { // which takes several files, of which Save removes the old ones
			want = append(want, fmt.Sprintf("%05000d", i))
			all[0].append(want[i])
			c.wantEntries(want, all...)
			for _, h := range all {
				if err := h.Save(); err != nil {
					t.Fatal(err)
				}
			}
		}
		saved := all[0].snapshots.count.Load()
		all[0].disk.Full.Store(true)
		if _, err := all[0].Append([]byte("refused")); err == nil {
			t.Error("appended to a full disk")
		}
		want = append(want, "refused") // the followers have got it during that write
		l := c.newLeader(all[0])
		l.append(numbers(0, 200)...)
		want = append(want, numbers(0, 200)...)
		time.Sleep(time.Minute)
		if c.leader() != l {
			t.Error("the leader changed while a disk was full")
		}
		all[0].disk.Full.Store(false)
		c.wantEntries(want, all...)
		if all[0].snapshots.count.Load() != saved {
			t.Error("the member needed a snapshot after its disk was briefly full")
		}
		if err := all[0].Failure(); err != nil {
			t.Error(err)
		}
	})
}

func TestMemberWithAFullDiskDoesNotStandForElection(t *testing.T) {
	for range 5 { // it would be elected every other time
		simulateMembers(t, func(c *memberSim) {
			c.onDisks(3)
			all := c.formed(3)
			all[0].append("0")
			c.wantEntries(numbers(0, 1), all...)
			all[2].host.Crash()
			all[0].disk.Full.Store(true)
			term := all[0].Status().Term
			_, _ = all[0].Append([]byte("refused"))
			if n := c.newLeader(all[0]).Status().Term - term; n != 1 {
				t.Errorf("got %d elections, want 1", n)
			}
		})
	}
}

func TestUnwrittenMemberChangeHasNoEffect(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		c.onDisks(2)
		all := c.formed(3)
		all[0].append("0")
		all[0].disk.Full.Store(true)
		if err := all[0].Change(RemoveServer, all[1].id); err == nil {
			t.Error("removed a member although the change was not written")
		}
		l := c.newLeader(all[0])
		l.append("1")
		all[0].disk.Full.Store(false)
		c.wantEntries(numbers(0, 2), all...)
		for _, h := range all {
			if n := len(h.Status().Members); n != 3 {
				t.Errorf("%s knows %d members, want 3", h.id, n)
			}
		}
	})
}

func TestDamagedMemberFailsWithoutCorruptingOthers(t *testing.T) {
	found, runs := 0, uint64(40)
	if testing.Short() {
		runs = 10
	}
	for seed := range runs {
		simulateMembers(t, func(c *memberSim) {
			c.onDisks(seed)
			all := c.formed(3)
			all[0].append(numbers(0, 30)...)
			c.wantEntries(numbers(0, 30), all...)
			damaged := all[seed%3]
			damaged.close()
			rnd := rand.New(rand.NewPCG(seed, 0))
			damaged.disk.Damage(func(path string, content []byte) bool {
				if filepath.Ext(path) == ".log" {
					content[rnd.IntN(len(bytes.TrimRight(content, "\x00")))] ^= 1 << rnd.IntN(8)
				}
				return filepath.Ext(path) == ".log"
			})
			err := damaged.start()
			if err == nil {
				damaged.Elect()
				time.Sleep(5 * time.Second)
				err = damaged.Failure()
			}
			if err != nil {
				found++
				damaged.close()
			}
			l := c.newLeader(nil)
			l.append("30")
			want := numbers(0, 31)
			for _, h := range all {
				if h != damaged || err == nil {
					c.wantEntries(want, h)
				}
			}
			if err != nil && !errors.Is(err, ErrDamaged) {
				t.Errorf("seed %d: %v", seed, err)
			}
		})
	}
	if found == 0 {
		t.Error("no damage was found")
	}
}

func TestMemberThatWasAwayForAMomentNeedsNoSnapshot(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[0].append(numbers(0, 10)...)
		c.wantEntries(numbers(0, 10), all...)
		if err := all[0].Save(); err != nil {
			t.Fatal(err)
		}
		all[2].close()
		all[0].append(numbers(10, 20)...)
		if err := all[0].Save(); err != nil {
			t.Fatal(err)
		}
		all[0].append(numbers(20, 30)...)
		all[2].open()
		c.wantEntries(numbers(0, 30), all...)
		if saved, err := all[2].snapshots.List(); err != nil || len(saved) > 0 {
			t.Errorf("it got %d snapshots, %v", len(saved), err)
		}
		if first, err := all[0].log.FirstIndex(); err != nil || first < 10 {
			t.Errorf("the leader's log begins at %d, %v: Save removed nothing", first, err)
		}
	})
}

func TestStatusShowsLaggingMembers(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[2].host.Crash()
		all[0].append(numbers(0, 10)...)
		time.Sleep(5 * time.Second)
		s := all[0].Status()
		i := slices.IndexFunc(s.Members, func(r ReplicaStatus) bool { return r.Server == all[2].id })
		if r := s.Members[i]; r.Behind < 10 || r.Silent < 4*time.Second || r.Silent > 6*time.Second {
			t.Errorf("the dead one: %+v", r)
		}
		i = slices.IndexFunc(s.Members, func(r ReplicaStatus) bool { return r.Server == all[1].id })
		if r := s.Members[i]; r.Behind != 0 || r.Silent != 0 {
			t.Errorf("the live one: %+v", r)
		}
	})
}

// TestMemberThatReturnsCountsAtOnce kills a member a second after another has returned, so that the majority needs the latter.
func TestMemberThatReturnsCountsAtOnce(t *testing.T) {
	for _, away := range []time.Duration{time.Second, 5 * time.Second, 12 * time.Second, 20 * time.Second, time.Minute} {
		simulateMembers(t, func(c *memberSim) {
			all := c.formed(3)
			all[0].append("0")
			all[2].close()
			all[2].host.Crash()
			all[0].append("1")
			time.Sleep(away)
			all[2].open()
			time.Sleep(time.Second)
			all[1].host.Crash()
			begin := time.Now()
			all[0].append("2")
			if took := time.Since(begin); took > memberTimeout {
				t.Errorf("away for %v: the next entry took %v", away, took)
			}
			c.wantEntries(numbers(0, 3), all[0], all[2])
		})
	}
}

func TestAStopDoesNotWaitForASilentMember(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[2].host.PowerOff()
		all[0].append("0")
		time.Sleep(10 * time.Second)
		begin := time.Now()
		all[0].close()
		if took := time.Since(begin); took > 2*memberTimeout { // its last heartbeat takes one
			t.Errorf("the stop took %v", took)
		}
	})
}

// TestMemberWithDivergedLogIsDamaged cuts the leader off with entries that nobody else gets. The others go on, and have only a
// snapshot from the middle of them when it returns.
func TestMemberWithDivergedLogIsDamaged(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		old := all[0]
		old.append("0")
		want := []string{"0"}
		c.wantEntries(want, all...)
		c.net.Split([]*simnet.Host{old.host}, []*simnet.Host{all[1].host, all[2].host})
		for range 40 {
			go func() { _, _ = old.Append([]byte("lost")) }()
		}
		l := c.newLeader(old)
		for i := range 20 { // which takes several files, of which Save removes the old ones
			want = append(want, fmt.Sprintf("%05000d", i))
			l.append(want[i+1])
			c.wantEntries(want, all[1:]...)
			for _, h := range all[1:] {
				if err := h.Save(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := l.Transfer(context.Background(), ""); err != nil {
			t.Fatal(err)
		}
		l = c.newLeader(l)            // the last one still has the first entries in memory
		time.Sleep(3 * memberTimeout) // and its last request must not arrive
		c.net.Heal()
		testkit.WaitWithin(c.t, time.Minute, "it notices", func() bool { return errors.Is(old.Failure(), ErrDamaged) })
		l.append("last")
		c.wantEntries(append(want, "last"), all[1:]...)
	})
}

// TestSaveStoresChangesMadeWithoutEntries saves twice without an entry in between.
func TestSaveStoresChangesMadeWithoutEntries(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		h := c.formed(1)[0]
		h.append("0")
		for range 2 {
			time.Sleep(time.Second)
			h.state.mu.Lock()
			h.state.All[0] += "x"
			h.state.mu.Unlock()
			if err := h.Save(); err != nil {
				t.Fatal(err)
			}
		}
		h.close()
		h.open()
		if got := h.state.entries(); !slices.Equal(got, []string{"0xx"}) {
			t.Errorf("after a restart: got %q, want 0xx", got)
		}
	})
}
