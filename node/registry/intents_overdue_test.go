package registry

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// group is a node that repeats echoes while it leads, and one that has t/c and gets no commands.
type group struct {
	t               *testing.T
	leader, lagging *Registry
	leads           atomic.Bool
	barriers        atomic.Int64
}

func inGroup(t *testing.T, test func(*testing.T, *group)) {
	synctest.Test(t, func(t *testing.T) {
		g := &group{t: t, leader: newTest(1), lagging: newTest(2)}
		g.leads.Store(true)
		g.lagging.SetTopic("t", with("c"))
		pull(t, g.leader, g.lagging)
		runUntilCleanup(t, g.leader)
		go g.leader.Intents.Catalog().RepeatEchoes(t.Context(), g.confirm)
		test(t, g)
	})
}

func (g *group) confirm(context.Context) bool {
	g.barriers.Add(1)
	return g.leads.Load()
}

// wantEchoes waits for a while, and counts the intents in force that the leader gossips.
func (g *group) wantEchoes(want int, after time.Duration) {
	g.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	newcomer := newTest(9)
	pull(g.t, newcomer, g.leader)
	if got := newcomer.Intents.IntentsOf("t"); len(got) != want || newcomer.Intents.RecentlyDeleted("t") {
		g.t.Errorf("the leader gossips %v, want %d intents and no recent delete", got, want)
	}
}

func (g *group) setLaggingAlive(alive bool) {
	g.leader.mu.Lock()
	defer g.leader.commitAndUnlock()
	g.leader.docs.setAlive(g.leader.docs.all[id(2)], alive)
}

func TestLeaderEchoesADeleteForAsLongAsALiveNodeHasTheQueue(t *testing.T) {
	for _, channel := range []string{"", "c"} {
		inGroup(t, func(t *testing.T, g *group) {
			g.leads.Store(false)
			commit(g.leader, Intent{Kind: Delete, Topic: "t", Channel: channel})
			g.wantEchoes(0, time.Minute)
			g.leads.Store(true)
			for range 20 {
				g.wantEchoes(1, 700*time.Millisecond)
			}

			g.setLaggingAlive(false)
			g.wantEchoes(0, repeatedEchoLife)
			if g.leader.Intents.checkSuspects() {
				t.Error("the deletes of a node that is down are still checked")
			}
			g.setLaggingAlive(true)
			g.wantEchoes(1, time.Second)

			pull(t, g.lagging, g.leader)
			wantDeleted(t, g.lagging, "t", channel, true)
			g.lagging.RemoveTopic("t")
			g.lagging.SetTopic("t", with("c")) // which is newer than the delete
			pull(t, g.leader, g.lagging)
			g.wantEchoes(0, repeatedEchoLife)
			if len(g.leader.Intents.ownDeletes) > 0 {
				t.Error("the echoes are remembered")
			}
		})
	}
}

func TestLeaderEchoesADeleteWhenItsQueueReappears(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group) {
		commit(g.leader, Intent{Kind: Delete, Topic: "t", Channel: "old"})
		g.wantEchoes(0, time.Minute)
		g.lagging.mu.Lock()
		g.lagging.putStamped("c/t/old", stamped{stamp: Stamp{1, id(2)}}, noExpiry)
		g.lagging.commitAndUnlock()
		pull(t, g.leader, g.lagging)
		g.wantEchoes(1, time.Second)
	})
}

func TestLeaderEchoesTheChangesInASnapshot(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group) {
		earlier := newTest(3)
		pull(t, earlier, g.lagging)
		earlier.Intents.Catalog().Apply(propose(earlier, Delete, "t", "c", false), propose(earlier, Create, "t", "new", false))
		succeed(t, g.leader.Intents.Catalog().Restore(bytes.NewBufferString(catalogBytes(t, earlier))))
		g.wantEchoes(3, time.Second) // with the create of the topic
	})
}

func TestLeaderLeavesChangesToTheirAuthor(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group) {
		author := newTest(3)
		pull(t, author, g.lagging)
		for _, i := range []Intent{{Kind: Create, Topic: "t", Channel: "new"}, {Kind: Delete, Topic: "t", Channel: "c"}} {
			g.leader.Intents.Catalog().Apply(commit(author, i))
			time.Sleep(overdueAfter / 3)
			author.Intents.Echo(i)
			pull(t, g.leader, author)
		}
		time.Sleep(echoLife / 2)
		if n := g.barriers.Load(); n > 0 {
			t.Errorf("the leader has asked %d times whether it leads", n)
		}
	})
}

func TestAuthorEchoesADeleteBesideTheLeader(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group) {
		author, del := newTest(3), Intent{Kind: Delete, Topic: "t"}
		pull(t, author, g.lagging)
		g.leader.Intents.Catalog().Apply(commit(author, del))
		g.wantEchoes(1, time.Second)
		pull(t, author, g.leader)
		if !author.Intents.Echo(del) {
			t.Error("the leader's short echo has replaced the author's")
		}
	})
}

func TestLeaderEchoesALimitedNumberOfChangesAtATime(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group) {
		var cmds [][]byte
		for i := range maxOverdue + 10 {
			cmds = append(cmds, propose(g.leader, Create, "t", fmt.Sprint("c", i), false))
		}
		g.leader.Intents.Catalog().Apply(cmds...)
		g.wantEchoes(maxOverdue+1, overdueAfter) // with the create of the topic
		g.wantEchoes(len(cmds)+1, 3*overdueAfter)
	})
}
