package sim

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// slowestKey sends messages with new keys through a node for a while, and returns the longest way to their consumer.
func (w *world) slowestKey(t *testing.T, node int, during time.Duration) (slowest time.Duration) {
	c, err := w.connect(context.Background(), node)
	must(err)
	defer c.Close()
	c.ask(nil, "SUB", "orders", "quick")
	c.send(nil, "RDY", 1)
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		began := time.Now()
		w.call(node, nsqdPort, "POST /pub", fmt.Sprintf(`{"key":"%d","id":"%[1]d"}`, began.UnixNano()), "topic", "orders")
		c.SetReadDeadline(began.Add(patience))
		kind, data, err := c.read()
		if err != nil || kind != messageFrame {
			t.Errorf("got %q (%v), want a message", data, err)
			break
		}
		slowest = max(slowest, time.Since(began))
		c.send(nil, "FIN", string(data[10:26]))
	}
	return slowest
}

func TestChangeOfLeaderHoldsUpOnlyTheKeysInFlight(t *testing.T) {
	long(t)
	const restart = "stop node=1 how=kill\nwait for=1s\nstart node=1"
	for name, c := range map[string]struct {
		worker int // the node of a consumer that does not answer in time
		fault  string
	}{
		"kill with its consumer":      {1, restart},
		"kill beside a slow consumer": {2, restart},
		"full disk":                   {2, "disk node=1 fault=full"},
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, fmt.Sprintf("mesh nodes=3 keys=3 delay=1ms sync=1ms\n"+keyedPolicy+`replicas=3 home=node1
create topic=orders channel=billing
wait for=12s
publish topic=orders count=3
consume id=1 node=%d topic=orders channel=billing ready=3 answer=ignore
create topic=orders channel=quick
wait for=1s`, c.worker), func(w *world, take func(string)) {
				slowest := make(chan time.Duration)
				go func() { slowest <- w.slowestKey(t, 3, 12*time.Second) }()
				take("wait for=1s\n" + c.fault)
				if got := <-slowest; got > 150*time.Millisecond {
					t.Errorf("a message took %v", got)
				} else {
					t.Logf("the slowest message took %v", got)
				}
			})
		})
	}
}
