package journal

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// checkState checks that the state needs no message that may have been freed. It also checks that all replicas of a
// journal in this process have the same state after the same entry, however they got there. The name of a replica's
// parent directory identifies its journal. r.mu is held.
func (r *Replica) checkState() {
	if !invariants.On {
		return
	}
	for name, t := range r.state.topics {
		if oldest := t.oldestKept(t.firstUnread()); oldest < t.sweptBefore && t.count(oldest, t.sweptBefore) > 0 {
			invariants.Broken("topic %s needs message %d again, after those before %d were freed", name, oldest, t.sweptBefore)
		}
	}
	if r.replicated {
		invariants.Agree(fmt.Sprintf("journal %s after entry %d", filepath.Base(filepath.Dir(r.o.Dir)), r.state.index), r.state.String())
	}
}

// checkRunning checks the invariant that stands at Cursor.running, before each write of the cursor. Topic.mu is held.
func (c *Cursor) checkRunning() {
	if invariants.On && (c.running.count > 0 || c.HasRevoked()) {
		if fault := c.faultOfRunning(); fault != "" {
			invariants.Broken("channel %s: %s", c.channel, fault)
		}
	}
}

// faultOfRunning returns how that invariant is broken, or "".
func (c *Cursor) faultOfRunning() string {
	returned, revoked := c.returned(), 0
	for p := range c.running.all() {
		if _, isReturned := returned.get(p.number); isReturned || p.number >= c.next {
			return fmt.Sprintf("message %d is revoked and running, but will be delivered again", p.number)
		}
	}
	for l := range c.lent.all() {
		_, isRunning := c.running.get(l.number)
		_, isReturned := returned.get(l.number)
		switch {
		case isRunning:
			return fmt.Sprintf("message %d is lent, and also waits to be lent as a running one", l.number)
		case l.revoked && isReturned:
			return fmt.Sprintf("message %d is revoked and lent, but will be delivered again", l.number)
		case l.running && !l.revoked, l.revoked && c.lent.revoked[l.id] == nil:
			return fmt.Sprintf("the marks of lent message %d do not agree", l.number)
		case l.revoked:
			revoked++
		}
	}
	if revoked != len(c.lent.revoked) {
		return "a revocation has outlived its loan"
	}
	return ""
}

// String describes all that replicas must agree on.
func (s *state) String() string {
	var text strings.Builder
	for _, name := range s.names() {
		t := s.topics[name]
		h := t.header
		h.dropped = spanSet{} // the shape of its tree differs between replicas
		fmt.Fprintf(&text, "%s %+v dropped %v; ", name, h, t.dropped.all())
		for _, channel := range slices.Sorted(maps.Keys(t.cursors)) {
			c := t.cursors[channel]
			fmt.Fprintf(&text, "%s/%s created %d next %d unfinished %v; ", name, channel, c.created, c.next, slices.Collect(c.unfinished.all()))
			if c.running.count > 0 {
				fmt.Fprintf(&text, "running %v; ", slices.Collect(c.running.all()))
			}
		}
	}
	return text.String()
}
