package server

import (
	"net/http"
	"testing"
	"time"
)

const (
	deleteBilling = "/channel/delete?topic=orders&channel=billing"
	keptByN2      = `{"kept_by":["n2"]}`
)

// twoWithOrders starts two nodes that both have the empty channels audit and billing.
func twoWithOrders(m virtualMesh) (here, other virtualNode) {
	here, other = m.start(1), m.start(2)
	for _, n := range []virtualNode{here, other} {
		n.mustPost("/topic/create?topic=orders", "")
		n.mustPost("/channel/create?topic=orders&channel=audit", "")
		n.mustPost("/channel/create?topic=orders&channel=billing", "")
	}
	time.Sleep(time.Second)
	return here, other
}

func TestTopicDeleteWithoutAScopeLeavesOtherNodesTheirBacklog(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		here, other := twoWithOrders(m)
		other.mustPost("/pub?topic=orders", "x")
		here.wantAnswer("/topic/delete?topic=orders", http.StatusOK, keptByN2)
		here.wantDepths(map[string]int64{"": noChannel})
		other.wantDepths(map[string]int64{"audit": 1, "billing": 1})

		if status, body := other.call("POST", "/topic/delete?topic=orders", ""); status != http.StatusOK || body != "" {
			t.Errorf("the last node answers %d %q", status, body)
		}
		here.mustPost("/pub?topic=orders", "after a cleanup of all nodes")
		here.wantDepths(map[string]int64{"audit": 1, "billing": 1})
	})
}

func TestChannelDeleteWithoutAScopeGoesOnlyWhereItCostsNothing(t *testing.T) {
	t.Parallel()
	publish := func(n virtualNode) { n.mustPost("/pub?topic=orders", "x") }
	visit := func(n virtualNode) {
		n.subscribe("billing").Conn.Close()
		time.Sleep(time.Second)
	}
	for name, c := range map[string]struct {
		before func(here, other virtualNode)
		left   int64 // the channel's depth on the other node
	}{
		"unused":              {func(_, _ virtualNode) {}, noChannel},
		"a backlog here":      {func(here, _ virtualNode) { publish(here) }, noChannel},
		"a backlog elsewhere": {func(_, other virtualNode) { publish(other) }, 1},
		"a consumer elsewhere": {func(_, other virtualNode) {
			other.subscribe("billing")
		}, 0},
		"a paused topic's backlog elsewhere": {func(_, other virtualNode) {
			other.mustPost("/topic/pause?topic=orders", "")
			publish(other)
		}, 0},
		"its program has just left": {func(here, other virtualNode) {
			publish(other)
			visit(here)
		}, noChannel},
		"its program left long ago": {func(here, other virtualNode) {
			publish(other)
			visit(here)
			time.Sleep(10 * time.Second)
		}, 1},
		"one of two consumers here has left": {func(here, other virtualNode) {
			publish(other)
			here.subscribe("billing")
			visit(here)
		}, 1},
		"one has left, and another node has one": {func(here, other virtualNode) {
			other.subscribe("billing")
			visit(here)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				here, other := twoWithOrders(m)
				c.before(here, other)
				want := keptByN2
				if c.left == noChannel {
					want = ""
				}
				if status, body := here.call("POST", deleteBilling, ""); status != http.StatusOK || body != want {
					t.Errorf("got %d %q, want %q", status, body, want)
				}
				other.wantDepths(map[string]int64{"billing": c.left})
			})
		})
	}
}

func TestChannelDeleteWithoutAScopeSparesANodeThatIsDown(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		here, other := twoWithOrders(m)
		other.mustPost("/pub?topic=orders", "x")
		other.stop()
		time.Sleep(time.Second)
		here.wantAnswer(deleteBilling, http.StatusOK, keptByN2)
		m.start(2).wantDepths(map[string]int64{"billing": 1})
	})
}

func TestDeleteOfAQueueWithAHomeNeedsAScope(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		here, home := twoWithOrders(m)
		here.mustPost("/policy/set?pattern=orders", `{"key":"topic","home":"n2"}`)
		time.Sleep(time.Second)
		here.mustPost("/pub?topic=orders", "x")
		here.wantAnswer(deleteBilling, http.StatusBadRequest, "scope=mesh")
		for _, n := range []virtualNode{here, home} {
			n.wantAnswer("/topic/delete?topic=orders", http.StatusBadRequest, "scope=mesh")
		}
		home.wantDepths(map[string]int64{"billing": 1})
		here.mustPost("/topic/delete?topic=orders&scope=mesh", "")
		home.wantDepths(map[string]int64{"": noChannel})
	})
}

func TestChannelDeleteWithoutAScopeSparesABacklogThatIsMoving(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		here, from := twoWithOrders(m)
		from.mustPost("/mpub?topic=orders", "1\n2\n3")
		time.Sleep(time.Minute)
		m.net.SetLatency(20 * time.Millisecond)
		from.mustPost("/drain?stay=true&wait=1ms", "")
		isHidden := func() bool {
			return from.broker.Inventory("orders", "billing").Topics[0].Channels[0].Depth == 0
		}
		for began := time.Now(); !isHidden(); time.Sleep(time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("the backlog does not move")
			}
		}
		m.net.SetLatency(0) // so that the delete overtakes the last step of the move
		here.wantAnswer(deleteBilling, http.StatusOK, keptByN2)
	})
}
