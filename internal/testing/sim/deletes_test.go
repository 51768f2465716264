package sim

import (
	"strings"
	"testing"
)

// changeOld creates or deletes the channel old at the nsqd ports of some nodes. The model does not know that channel.
func (w *world) changeOld(verb, scope string, nodes ...int) {
	for _, node := range nodes {
		w.call(node, nsqdPort, "POST /channel/"+verb, "", "topic", "orders", "channel", "old", "scope", scope)
	}
}

// wantOld publishes on some nodes, and checks whether they have the channel old afterwards.
func (w *world) wantOld(t *testing.T, want bool, nodes ...int) {
	t.Helper()
	for _, node := range nodes {
		w.call(node, nsqdPort, "POST /pub", "x", "topic", "orders")
		if got := strings.Contains(w.call(node, nsqdPort, "GET /stats", "", "format", "json").text, `"old"`); got != want {
			t.Errorf("node %d has the channel: %t, want %t", node, got, want)
		}
	}
}

func TestChannelOfABusyReplicatedTopicIsDeletedNodeByNode(t *testing.T) {
	byHand(t, "mesh nodes=3\npolicy topic=orders replicas=3\ncreate\ncreate channel=old\nwait for=10s", func(w *world, take func(string)) {
		w.wantOld(t, true, 1, 2, 3)
		w.changeOld("delete", "local", 1, 2)
		w.wantOld(t, true, 1) // its journal tells node 2 of the new copy
		take("wait for=1s")
		w.changeOld("delete", "local", 3)
		take("wait")
		w.wantOld(t, false, 1, 2, 3)
	})
}

func TestLocalDeletesDoNotUndoACreateForTheMesh(t *testing.T) {
	for _, mesh := range []string{"mesh nodes=3", "mesh nodes=3 raft-bootstrap-expect=3"} {
		byHand(t, mesh+"\ncreate channel=old port=lookupd", func(w *world, _ func(string)) {
			w.wantOld(t, true, 1, 2)
			w.changeOld("delete", "local", 1, 2)
			w.wantOld(t, false, 1, 2)
			w.wantOld(t, true, 3)
		})
	}
}

func TestDeletesNodeByNodeSpareANodeThatIsCutOff(t *testing.T) {
	byHand(t, "mesh nodes=3\ncreate channel=old port=lookupd\nwait\ncut node=3\nwait for=10s", func(w *world, take func(string)) {
		w.wantOld(t, true, 1, 2, 3)
		w.changeOld("delete", "local", 1, 2)
		take("heal\nwait for=1m")
		w.wantOld(t, true, 3)
	})
}

func TestOnlyAPermanentNodeKeepsAChannelAfterItHasStoppedEmpty(t *testing.T) {
	for name, c := range map[string]struct{ sidecar, otherIsDown bool }{
		"a permanent node":                      {},
		"a sidecar":                             {sidecar: true},
		"a sidecar, while another node is down": {sidecar: true, otherIsDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, "mesh nodes=4", func(w *world, take func(string)) {
				w.nodes[3].sidecar = c.sidecar
				take("stop node=3\nstart node=3\nwait")
				for node := 1; node <= 3; node++ {
					w.call(node, nsqdPort, "POST /topic/create", "", "topic", "orders")
				}
				w.changeOld("create", "", 1, 2, 3)
				if c.otherIsDown {
					take("stop node=4 how=kill")
				}
				take("stop node=3\nwait")
				w.changeOld("delete", "local", 1, 2)
				w.wantOld(t, !c.sidecar, 1, 2)
				if !c.otherIsDown { // node 4 is new to the topic
					take("wait") // for gossip to bring it the deletes
					w.wantOld(t, !c.sidecar, 4, 2, 1)
				}
			})
		})
	}
}
