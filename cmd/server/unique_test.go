package server

import (
	"net/http"
	"testing"
	"time"
)

func TestPublishAfterAFinishUnderUniqueIsStoredByTheNextLeader(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replicas string
		worker   int
		stops    bool
	}{
		"the home leaves the worker's node":   {"1", 0, false},
		"the home moves between other nodes":  {"1", 1, false},
		"the home comes to the worker's node": {"1", 2, false},
		"a replicated home moves":             {"3", 0, false},
		"the leader stops":                    {"3", 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				const job = `{"id":1}`
				nodes := []virtualNode{m.start(1), m.start(2), m.start(3)}
				worker, publisher := nodes[c.worker], nodes[2]
				time.Sleep(time.Second)
				publisher.mustPost("/policy/set?pattern=orders", `{"unique":"/id","home":"n1","replicas":`+c.replicas+`}`)
				time.Sleep(time.Minute)
				nodes[0].mustPost("/pub?topic=orders", job)
				got := worker.receiveOne(ordersQueue)
				time.Sleep(time.Second)
				if c.stops {
					nodes[0].stop()
				} else {
					publisher.mustPost("/policy/change?pattern=orders", `{"home":"n3"}`)
				}
				time.Sleep(20 * time.Second)

				stored := func() (n int64) {
					for _, node := range nodes[1:] {
						for _, topic := range node.node.Stats("orders", "") {
							n += topic.MessageCount
						}
					}
					return n
				}
				before := stored()
				if publisher.mustPost("/pub?topic=orders", job); stored() != before {
					t.Error("a publish during the run is stored")
				}
				if status, text := worker.call("POST", "/finish?receipt="+got.Receipt, ""); status != http.StatusOK {
					t.Fatalf("the finish is answered with %d %s", status, text)
				}
				if publisher.mustPost("/pub?topic=orders", job); stored() != before+1 {
					t.Error("a publish after the finish is left out")
				}
			})
		})
	}
}
