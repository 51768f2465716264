package nsqd

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestConnectionsOfOneProcessHaveOneName(t *testing.T) {
	library := identity{ClientID: "web", Hostname: "web.example", UserAgent: "go-nsq/1.1.0"}
	with := func(change func(*identity)) string {
		id := library
		change(&id)
		return id.process()
	}
	if with(func(id *identity) { id.MsgTimeout = 5000 }) != library.process() {
		t.Error("a setting changes the name")
	}
	for field, name := range map[string]string{
		"client_id":  with(func(id *identity) { id.ClientID = "web-2" }),
		"hostname":   with(func(id *identity) { id.Hostname = "web.test" }),
		"user_agent": with(func(id *identity) { id.UserAgent = "pynsq/0.9.1" }),
		"process_id": with(func(id *identity) { id.ProcessID = "7" }),
	} {
		if name == library.process() {
			t.Errorf("another %s has the same name", field)
		}
	}
	if name := (&identity{UserAgent: "go-nsq/1.1.0"}).process(); name != "" {
		t.Errorf("a client that names only its library has the name %q", name)
	}
}

func TestASiblingMayBeSilentWhileItsMessageIsInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		hasSibling bool
		closedAt   time.Duration
	}{
		"with a sibling": {true, 25 * time.Second},
		"without one":    {false, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, testOptions(), func(t *testing.T, h *harness) {
				worker := h.open()
				worker.identify(`{"hostname":"web","heartbeat_interval":1000,"msg_timeout":25000}`)
				start := time.Now()
				worker.Send("PUB t\n", sized("x"), "SUB t c\nRDY 1\n")
				worker.expect("response OK", "response OK", "message #1 x")
				channel := h.broker.FindTopic("t").FindChannel("c")
				if processes, _ := queue.SiblingsOf(channel).Processes(0); c.hasSibling {
					queue.SiblingsOf(channel).NoteProgress(queue.Progress{Process: processes[0]})
				}
				consumersAt := func(after time.Duration) int {
					time.Sleep(after - time.Since(start))
					return channel.LocalConsumers().Count
				}
				if consumersAt(c.closedAt-time.Millisecond) != 1 || consumersAt(c.closedAt+1100*time.Millisecond) != 0 {
					t.Errorf("the connection was not closed after %v", c.closedAt)
				}
			})
		})
	}
}
