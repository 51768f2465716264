package queue

import (
	"testing"
	"testing/synctest"
)

// A move to another topic holds its channel until it has published, and a publish waits for the end of the start.
func TestAStartDoesNotWaitForAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := loadBroker(t, testOptions(t))
		tp, err := b.Topic("t")
		succeed(t, err)
		c := channelOf(t, tp, "c")
		b.SetJoining(true)
		succeed(t, c.WhileFrozen(func() error {
			hasStarted := false
			go func() { b.SetJoining(false); hasStarted = true }()
			if synctest.Wait(); !hasStarted {
				t.Error("the start waits for the move")
			}
			return nil
		}))
	})
}
