package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestConnWaitsForNumberOrBytes(t *testing.T) {
	c := Conn{expected: 10, size: 100}
	if got := c.missing(Input{Publishes: 2, Bytes: 200}); got != 701 {
		t.Errorf("it waits for %d bytes, want the first of the tenth publish", got)
	}
	if c.missing(Input{Publishes: 10, Bytes: 50}) > 0 || c.missing(Input{Publishes: 1, Bytes: 1000}) > 0 {
		t.Error("it waits although enough has come")
	}
}

func TestOnlyMissingPublishersAreAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for answered, want := range map[int]time.Duration{1: 0, 4: waitFactor * time.Millisecond} {
			var c Conn
			var next Group
			w, began := Writer{Next: func() (Group, bool) { return next, false }}, time.Now().Add(-time.Millisecond)
			w.Replicated(began, Group{answered, answered})
			c.Wrote(began, Input{Publishes: answered, Bytes: 100 * answered})

			var asked time.Duration
			c.Gather(Input{Publishes: 1, Bytes: 10}, func(_ int, limit time.Duration) int {
				asked = limit
				return 0
			})
			next, began = Group{1, 1}, time.Now()
			w.Gather()
			if waited := time.Since(began); asked != want || waited != want {
				t.Errorf("with 1 of %d publishes a connection waits %v and a journal %v, want %v", answered, asked, waited, want)
			}
		}
	})
}

func TestLocalWritesAwaitOnlyPublishersOfSingleMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for answered, want := range map[Group]time.Duration{{1, 1}: 0, {4, 4}: localMaxWait, {4, 256}: 0, {4, 2}: 0} {
			var next Group
			w := Writer{Next: func() (Group, bool) { return next, false }}
			w.Local(time.Now().Add(-time.Millisecond), answered)
			next = Group{1, 1}
			began := time.Now()
			if w.Gather(); time.Since(began) != want || w.IsUnshared() != (answered.Waiters == 1) {
				t.Errorf("after %+v the next write has waited %v, want %v; unshared: %t", answered, time.Since(began), want, w.IsUnshared())
			}
		}
	})
}

func TestConnHardlyWaitsAfterAForwardedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Conn
		for _, forwarded := range []bool{true, true, false} {
			c.Wrote(time.Now().Add(-time.Millisecond), Input{Publishes: 4, Bytes: 400, Forwarded: forwarded})
			if wait := c.pacer.left(); (wait == 0) != forwarded {
				t.Errorf("forwarded is %v, and the next write waits %v", forwarded, wait)
			}
		}
	})
}
