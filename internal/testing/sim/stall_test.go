package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/client"
)

// reminder makes the calls of one producer for one job.
type reminder struct {
	*client.Producer
	job string
}

func (r reminder) body(version int) string { return fmt.Sprintf(`{"job":%q,"v":%d}`, r.job, version) }

func (r reminder) set(version int) error {
	return r.DeferredPublish("orders", time.Second, []byte(r.body(version)))
}

func (r reminder) cancel() error {
	_, err := r.Cancel("orders", r.job)
	return err
}

// reminderCalls are made while the first node stalls. Each job has version 1 before, and must be left with the version
// that is returned, or with none for 0.
var reminderCalls = map[string]func(reminder) (int, error){
	"cancel and set": func(r reminder) (int, error) { return 2, errors.Join(r.cancel(), r.set(2)) },
	"set twice":      func(r reminder) (int, error) { return 3, errors.Join(r.set(2), r.set(3)) },
	"set and cancel": func(r reminder) (int, error) { return 0, errors.Join(r.set(2), r.cancel()) },
	"set and exit": func(r reminder) (int, error) { // it is not resent, so the node executes it when it wakes
		defer r.Stop()
		return 2, r.PublishAsync("orders", []byte(r.body(2)), nil)
	},
}

func TestStalledNodeUndoesNoLaterCommand(t *testing.T) {
	freeze := func(w *world) { w.nodes[1].host.Freeze() }
	holdBack := func(w *world) { w.net.Cut(w.client, w.nodes[1].host) }
	const restart = "stop node=3 how=kill\nwait for=1s\nstart node=3\nwait for=3s"
	for name, c := range map[string]struct {
		home      string
		stall     func(*world)
		meanwhile string // after the calls, and before node 1 wakes
	}{
		"it forwards":             {home: "replicas=3 home=node3", stall: freeze},
		"it leads":                {home: "replicas=3 home=node1", stall: freeze},
		"the leader fails":        {"replicas=3 home=node3", holdBack, "stop node=3 how=kill\nwait for=8s"},
		"it wakes to an election": {"replicas=3 home=node2", freeze, "wait for=100ms\nstop node=2 how=kill"},
		"the home moves to it":    {"durability=disk home=node3", holdBack, "policy node=2 topic=orders replace=/job durability=disk home=node1\nwait for=8s"},
		"the only home reboots":   {"durability=disk home=node3", holdBack, restart},
	} {
		t.Run(name, func(t *testing.T) {
			setUp := "mesh nodes=3 delay=1ms\npolicy topic=orders replace=/job " + c.home + "\ncreate topic=orders channel=billing\nwait for=12s"
			byHand(t, setUp, func(w *world, take func(string)) {
				var calls sync.WaitGroup
				begin, left := make(chan struct{}), make(chan string, len(reminderCalls))
				for job, call := range reminderCalls {
					r := reminder{w.newProducer(1, 2, 3), job}
					defer r.Stop()
					if err := r.set(1); err != nil {
						t.Error(err)
					}
					calls.Go(func() {
						<-begin
						if version, err := call(r); err != nil {
							t.Errorf("%s: %v", job, err)
						} else if version > 0 {
							left <- r.body(version)
						}
					})
				}
				c.stall(w)
				close(begin)
				calls.Wait()
				take(c.meanwhile)
				w.nodes[1].host.Thaw()
				take("heal\nwait for=12s")
				close(left)
				var want []string
				for body := range left {
					want = append(want, body)
				}
				slices.Sort(want)
				if got := w.takeBodies(1); !slices.Equal(got, want) {
					t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
				}
			})
		})
	}
}

// takeBodies returns the sorted bodies that a new consumer of orders/billing gets within a few seconds.
func (w *world) takeBodies(node int) (bodies []string) {
	c, err := w.connect(context.Background(), node)
	must(err)
	defer c.Close()
	c.ask(nil, "SUB", "orders", "billing")
	c.send(nil, "RDY", 100)
	c.SetReadDeadline(time.Now().Add(5 * time.Second))
	for kind, data, err := c.read(); err == nil; kind, data, err = c.read() {
		if kind == messageFrame {
			bodies = append(bodies, string(data[26:]))
		}
	}
	slices.Sort(bodies)
	return bodies
}
