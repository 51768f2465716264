package sim

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const groupWithATopic = "mesh nodes=3 raft-bootstrap-expect=3\ncreate\nleader node=1\nwait for=6s"

// oneVoter begins a script in which the catalog of node 1 lags while that is cut from node 3.
const oneVoter = "mesh nodes=3 raft-bootstrap-expect=1 non-voters=2\nwait\n"

func (w *world) deleteOrders(node int) answer {
	return w.call(node, lookupPort, "POST /topic/delete", "", "topic", "orders")
}

func (w *world) wantOrders(t *testing.T, want bool, nodes ...int) {
	t.Helper()
	for _, node := range nodes {
		if stats, answered := w.stats(node); !answered || (len(stats.Topics) > 0) != want {
			t.Errorf("node %d has %d topics, and answers: %t; want the topic: %t", node, len(stats.Topics), answered, want)
		}
	}
}

func TestNodeWhoseCatalogLagsAppliesItsOwnDelete(t *testing.T) {
	byHand(t, groupWithATopic, func(w *world, take func(string)) {
		take("disk node=3 fault=writes\ncreate channel=missed port=lookupd")
		if a := w.deleteOrders(3); a.outcome != model.OK {
			t.Errorf("the delete is answered with %s", a.text)
		}
		w.wantOrders(t, false, 1, 2, 3)
	})
}

func TestCommittedPauseSucceedsAtANodeThatCannotWrite(t *testing.T) {
	byHand(t, groupWithATopic, func(w *world, take func(string)) {
		take("disk node=3 fault=writes")
		if a := w.call(3, nsqdPort, "POST /topic/pause", "", "topic", "orders"); a.outcome != model.OK {
			t.Errorf("the pause is answered with %s", a.text)
		}
	})
}

func TestUncommittedDeleteHasNoEffect(t *testing.T) {
	byHand(t, groupWithATopic, func(w *world, take func(string)) {
		take("disk node=2 fault=writes\ndisk node=3 fault=writes")
		if w.deleteOrders(1).outcome == model.OK {
			t.Error("a delete succeeds although only one voter can write")
		}
		take("wait")
		w.wantOrders(t, true, 1, 2, 3)
	})
}

func TestLeaderPassesOnADeleteWhoseEchoHasEnded(t *testing.T) {
	byHand(t, groupWithATopic, func(w *world, take func(string)) {
		take("cut node=3\ndelete port=lookupd\nwait for=70s\nheal\ndisk node=3 fault=writes\nwait for=30s")
		w.wantOrders(t, false, 3)
	})
}

func TestStartingNodeWithALaggingCatalogKeepsItsFirstMessages(t *testing.T) {
	byHand(t, oneVoter+"create\nwait\nstop node=1", func(w *world, take func(string)) {
		take("cut node=1 from=3\ndelete node=3 port=lookupd\nwait for=70s\nstart node=1")
		for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
			if w.call(1, nsqdPort, "POST /pub", "first", "topic", "orders").outcome == model.OK {
				break
			}
		}
		take("wait\nheal\nwait")
		if stats, _ := w.stats(1); len(stats.Topics) != 1 || stats.Topics[0].Depth != 1 {
			t.Errorf("the node has %+v, want a new topic with one message", stats.Topics)
		}
	})
}

func TestLeaderPassesOnAChangeThatIsCommittedAfterItsAnswer(t *testing.T) {
	for _, c := range []struct {
		path, channel string
		want          int
	}{{"POST /channel/create", "new", 2}, {"POST /channel/delete", "old", 0}} {
		byHand(t, oneVoter+"create channel=old\nwait", func(w *world, take func(string)) {
			take("cut node=1 from=3\nwait\nthrottle node=3 sync=6s")
			if w.call(2, lookupPort, c.path, "", "topic", "orders", "channel", c.channel).outcome == model.OK {
				t.Errorf("%s succeeds in time", c.path)
			}
			w.mendDisk(w.nodes[3])
			take("wait for=30s")
			if stats, _ := w.stats(1); len(stats.Topics) != 1 || len(stats.Topics[0].Channels) != c.want {
				t.Errorf("after %s the lagging node has %+v, want %d channels", c.path, stats.Topics, c.want)
			}
		})
	}
}

func TestEchoOfADeleteSparesRestoredDisks(t *testing.T) {
	for name, steps := range map[string]string{
		"all nodes have confirmed it": "delete node=3\nwait for=1s\nstop node=3",
		"it has expired":              "stop node=2\ndelete node=3\nwait for=1s\nstop node=3\nwait for=1m",
		"its witness has restarted":   "stop node=2\ndelete node=3\nwait for=1s\nstop node=3\nstop node=1\nstart node=1",
	} {
		t.Run(name, func(t *testing.T) {
			const mesh = "mesh nodes=3 raft-bootstrap-expect=1 non-voters=2\nwait\ncreate\nwait\nstop node=3"
			byHand(t, mesh, func(w *world, take func(string)) {
				saved, err := w.nodes[3].disk.copyTo(w.newDir(), false)
				must(err)
				take("start node=3\nwait for=10s\n" + steps)
				w.wantOrders(t, false, 1)
				w.nodes[3].disk = saved
				take("start node=3\nwait for=10s")
				w.wantOrders(t, true, 3)
			})
		})
	}
}

func TestPoliciesChangeWhileTheKeeperOfLocksIsCutOff(t *testing.T) {
	byHand(t, "mesh nodes=2\ncut", func(w *world, _ func(string)) {
		for node := 1; node <= 2; node++ { // one of them is the keeper
			w.overlapping.Go(func() {
				began := time.Now()
				a := w.call(node, nsqdPort, "POST /policy/change", `{"max-depth":"1"}`, "pattern", "orders")
				if took := time.Since(began); a.outcome != model.OK || took > model.Settle {
					t.Errorf("node %d answers after %v of virtual time: %s", node, took, a.text)
				}
			})
		}
	})
}
