package raftstore

import (
	"context"
	"testing"
	"time"
)

func TestElectionAfterAnotherMemberWasOpenedAgain(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[0].append("0")
		if err := all[0].Transfer(context.Background(), all[1].id); err != nil {
			t.Fatal(err)
		}
		c.within(time.Second, "another one leads", all[1].Leads)
		all[2].close()
		all[2].open()
		c.within(5*time.Second, "it is back", func() bool { return all[2].Status().Leader == all[1].id })
		all[1].host.Crash()
		begin := time.Now()
		all[0].Elect()
		c.within(5*time.Second, "the first one leads", all[0].Leads)
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("the election took %v", took)
		}
	})
}
