package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// nodesWith returns the running nodes that have a channel of the topic orders.
func (w *world) nodesWith(channel string) (nodes []int) {
	for _, n := range w.running() {
		if strings.Contains(w.call(n.number, nsqdPort, "GET /stats", "", "format", "json").text, `"`+channel+`"`) {
			nodes = append(nodes, n.number)
		}
	}
	return nodes
}

func TestChannelOfAReplicatedTopicHasSpreadWhenItsCreateReturns(t *testing.T) {
	for name, steps := range map[string]string{
		"three nodes":    "mesh nodes=3\npolicy replicas=3\ncreate\nwait for=10s",
		"five nodes":     "mesh nodes=5\npolicy replicas=3\ncreate\nprobe\nwait for=30s",
		"after a delete": "mesh nodes=3\npolicy replicas=3\ncreate\nwait for=10s\ndelete\ncreate",
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, steps, func(w *world, take func(string)) {
				w.changeOld("create", "", 1)
				atOnce := w.nodesWith("old")
				take("wait for=1m")
				if later := w.nodesWith("old"); len(atOnce) < 3 || !slices.Equal(atOnce, later) {
					t.Errorf("the nodes %v had the channel at once, and %v later", atOnce, later)
				}
			})
		})
	}
}

func TestChannelOfAReplicatedTopicWaitsForNoHungNodeAndSparesSidecars(t *testing.T) {
	byHand(t, "mesh nodes=4", func(w *world, take func(string)) {
		w.nodes[4].sidecar = true
		take("stop node=4\nstart node=4\nwait\npolicy replicas=3\ncreate\nwait for=10s\ncut node=3")
		began := time.Now()
		w.changeOld("create", "", 1)
		if took, got := time.Since(began), w.nodesWith("old"); took > 1100*time.Millisecond || !slices.Equal(got, []int{1, 2}) {
			t.Errorf("after %v of virtual time, the nodes %v have the channel", took, got)
		}
	})
}

func TestPauseOfAnEphemeralQueueEndsWithItsLastCopy(t *testing.T) {
	for name, c := range map[string]struct {
		between string
		node    int
		paused  bool
	}{
		"the consumer returns":            {"close\nwait", 1, false},
		"it returns at once":              {"close\nwait for=10ms", 1, false},
		"it moves to another node":        {"close\nwait for=10ms", 2, false},
		"its node is killed":              {"stop how=kill\nwait for=30s", 2, false},
		"another consumer keeps the name": {"consume id=2 node=3 QUEUE\nclose\nwait", 2, true},
	} {
		for _, q := range []struct{ consumed, paused string }{
			{"channel=live#ephemeral", "channel=live#ephemeral"},
			{"topic=t#ephemeral channel=live#ephemeral", "topic=t#ephemeral"},
		} {
			t.Run(name+"/"+q.paused, func(t *testing.T) {
				steps := fmt.Sprintf("mesh nodes=3\ncreate\nconsume QUEUE\nwait\npause %s\n%s\nconsume id=3 node=%d QUEUE\nwait", q.paused, c.between, c.node)
				byHand(t, strings.ReplaceAll(steps, "QUEUE", q.consumed), func(w *world, _ func(string)) {
					paused := slices.ContainsFunc(w.running(), func(n *node) bool {
						return strings.Contains(w.call(n.number, nsqdPort, "GET /stats", "", "format", "json").text, `"paused":true`)
					})
					if paused != c.paused {
						t.Errorf("paused: %t, want %t", paused, c.paused)
					}
				})
			})
		}
	}
}
