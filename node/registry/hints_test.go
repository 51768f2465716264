package registry

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// justChanged returns a running registry in a mesh of some nodes, which has sent a broadcast this instant.
func justChanged(t *testing.T, nodes int) (*Registry, *fakeMembership) {
	peers := &fakeMembership{}
	r := New(Options{ID: id(0)}, peers)
	runUntilCleanup(t, r)
	for n := 1; n < nodes; n++ {
		pull(t, r, newTest(n))
	}
	r.SetTopic("earlier", with())
	peers.takeBroadcasts()
	return r, peers
}

func TestNewTopicIsBroadcastAtOnceOnlyInASmallMesh(t *testing.T) {
	for name, create := range map[string]func(*Registry){
		"of the node":     func(r *Registry) { r.SetTopic("new", with()) },
		"of a stock nsqd": func(r *Registry) { identifyNsqd(r, "stock").Register("new", "") },
	} {
		for nodes, want := range map[int]int{smallMesh: 1, smallMesh + 1: 0} {
			synctest.Test(t, func(t *testing.T) {
				r, peers := justChanged(t, nodes)
				create(r)
				if got := len(peers.takeBroadcasts()); got != want {
					t.Errorf("a topic %s among %d nodes: got %d broadcasts, want %d", name, nodes, got, want)
				}
			})
		}
	}
}

func TestThousandsOfNewTopicsShareBroadcasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, peers := justChanged(t, 3)
		for i := range 2000 {
			r.SetTopic(fmt.Sprint("t", i), with())
		}
		if got := len(peers.takeBroadcasts()); got > urgentBurst {
			t.Errorf("got %d broadcasts", got)
		}
		time.Sleep(urgentEvery)
		synctest.Wait()
		if got := len(peers.takeBroadcasts()); got != 1 {
			t.Errorf("the remaining topics took %d broadcasts, want 1", got)
		}
	})
}
