package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

func (w *world) wantWaiting(t *testing.T, topic, channel string, want int) {
	t.Helper()
	counts, _ := w.counts()
	if got := counts[[2]string{topic, channel}]; got.Waiting+got.InTopic != want {
		t.Errorf("%s/%s shows %+v, want %d messages", topic, channel, got, want)
	}
}

func TestNodeThatBecomesASidecarHandsAllOver(t *testing.T) {
	byHand(t, `mesh nodes=4 raft-bootstrap-expect=3 keys=3
policy node=1 topic=orders replicas=3
policy node=1 topic=keyed key=/key home=node1
policy node=1 topic=both replicas=3 key=/key home=node1
leader node=1`, func(w *world, take func(string)) {
		topics := []string{"orders", "keyed", "both"}
		publish := func(node int) {
			for _, topic := range topics {
				take(fmt.Sprintf("create topic=%s\npublish node=%d topic=%[1]s count=2", topic, node))
			}
		}
		restart := func(sidecar bool) (journals string) {
			w.nodes[1].sidecar = sidecar
			take("stop node=1\nstart node=1\nwait for=15s")
			publish(1)
			return w.call(1, nsqdPort, "GET /journals", "").text
		}
		publish(1)
		if journals := restart(true); strings.Contains(journals, "node1") {
			t.Errorf("the sidecar has replicas: %s", journals)
		}
		take("stop node=1 how=kill\nwait for=2s")
		publish(2)
		for _, topic := range topics {
			w.wantWaiting(t, topic, "billing", 6)
		}
		var group api.Raft
		w.call(2, lookupPort, "GET /raft", "").into(&group)
		if complaints, _ := w.health(); complaints != nil || group.VotersAlive != 3 || len(group.Servers) != 3 {
			t.Errorf("the mesh misses the sidecar: %v, %+v", complaints, group)
		}
		if journals := restart(false); !strings.Contains(journals, `"owner":"node1"`) {
			t.Errorf("the node owns no journal without the option: %s", journals)
		}
	})
}

func TestSidecarSendsItsBacklogAndDeadLettersToLastingNodes(t *testing.T) {
	byHand(t, "mesh nodes=4\npolicy node=1 topic=jobs max-attempts=1 dead-letter-topic=dead", func(w *world, take func(string)) {
		sidecar := w.addSidecar()
		for _, topic := range []string{"orders", "unread", "jobs"} {
			w.publish(sidecar.number, topic, "tcp-batch", 3, 0, 0)
		}
		w.call(sidecar.number, nsqdPort, "POST /channel/create", "", "topic", "orders", "channel", "private")
		for _, topic := range []string{"orders", "unread", "dead"} {
			take("policy node=1 replicas=3 topic=" + topic)
		}
		take(fmt.Sprintf("wait for=1s\nconsume node=%d topic=jobs answer=requeue\nwait for=8s\nclose", sidecar.number))
		w.publish(sidecar.number, "orders", "tcp", 1, 0, 0)
		w.endSidecar(sidecar, model.Kill)
		w.wantWaiting(t, "orders", "private", 4)
		w.wantWaiting(t, "unread", "", 3)
		w.wantWaiting(t, "dead", "", 3)
	})
}

func TestErrorsSayThatSidecarsDoNotCount(t *testing.T) {
	byHand(t, "mesh nodes=1\nconfigure node=0 topic=filed replicas=3", func(w *world, take func(string)) {
		for range 2 {
			defer w.endSidecar(w.addSidecar(), model.Stop)
		}
		take("wait for=2s")
		const tooFew = "needs 3 nodes without --sidecar, and this mesh has 1"
		for _, c := range []struct{ route, body, want string }{
			{"POST /policy/set", `{"replicas":3}`, tooFew},
			{"POST /policy/set", `{"key":"/k","home":"node40"}`, "node40 is a sidecar"},
			{"POST /pub", "x", tooFew},
		} {
			if a := w.call(firstSidecar, nsqdPort, c.route, c.body, "pattern", "orders", "topic", "filed"); !strings.Contains(a.text, c.want) {
				t.Errorf("%s %s: got %s", c.route, c.body, a.text)
			}
		}
	})
}

func TestHomesPreferTheNodesThatHaveTheirTopic(t *testing.T) {
	byHand(t, "mesh nodes=3\nconfigure node=0 topic=t* dedupe=body", func(w *world, take func(string)) {
		for _, next := range []string{"stop node=1\nstop node=3", "wait for=1ms"} {
			for i := range 12 {
				if a := w.call(2, nsqdPort, "POST /pub", "x", "topic", fmt.Sprint("t", i)); a.outcome != model.OK {
					t.Errorf("topic t%d: %s", i, a.text)
				}
			}
			take(next)
		}
	})
}
