package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

const (
	longJobs    = "topic=long&channel=c"
	longTimeout = 20 * time.Second
)

// beginLongJob publishes a job at one node, and returns when a worker has had it at another for long enough to hold it.
func beginLongJob(store, poll virtualNode, settings string) api.ReceivedMessage {
	store.t.Helper()
	store.mustPost("/policy/set?pattern=long", settings)
	time.Sleep(time.Second)
	store.mustPost("/topic/create?topic=long", "")
	store.mustPost("/channel/create?"+longJobs, "")
	time.Sleep(30 * time.Second)
	store.mustPost("/pub?topic=long", `{"id":"a"}`)
	var got api.Received
	poll.decode("POST", fmt.Sprintf("/receive?wait=5s&timeout=%v&%s", longTimeout, longJobs), "", &got)
	if len(got.Messages) != 1 || got.MaxTimeoutMs != poll.opts.MaxMsgTimeout.Milliseconds() {
		store.t.Fatalf("received %+v", got)
	}
	time.Sleep(2 * time.Second)
	return got.Messages[0]
}

// answerFirmly repeats an answer while it gets 503, or its job is out of reach.
func (n virtualNode) answerFirmly(request string, job api.ReceivedMessage) (got api.TouchedReceipts) {
	n.t.Helper()
	for range 30 {
		status, text := n.call("POST", request+"receipt="+job.Receipt, "")
		if status != http.StatusServiceUnavailable && !strings.Contains(text, "node_gone") {
			noError(n.t, json.Unmarshal([]byte(text), &got))
			break
		}
		time.Sleep(time.Second)
	}
	return got
}

func (n virtualNode) wantNoLongJob(wait time.Duration) {
	n.t.Helper()
	var got api.Received
	if n.decode("POST", fmt.Sprintf("/receive?wait=%v&%s", wait, longJobs), "", &got); len(got.Messages) > 0 {
		n.t.Fatalf("the job came again: %+v", got.Messages[0])
	}
}

// keepAndFinish touches a job for several timeouts while another worker is idle, and then finishes it.
func (n virtualNode) keepAndFinish(job api.ReceivedMessage) {
	n.t.Helper()
	for range 12 {
		if got := n.answerFirmly("/touch?renew=true&", job); got.Accepted != 1 || len(got.Cancelled) > 0 {
			n.t.Fatalf("a touch got %+v", got)
		}
		n.wantNoLongJob(longTimeout / 4)
	}
	if got := n.answerFirmly("/finish?", job); got.Accepted != 1 {
		n.t.Fatalf("the finish got %+v", got)
	}
	n.wantNoLongJob(3 * longTimeout)
}

func wantNoAdviceOnGrace(n virtualNode) {
	n.t.Helper()
	if strings.Contains(n.log.String(), "--stop-grace") {
		n.t.Error("the stop has warned of a job that is held")
	}
}

func TestStopWarnsOfAJobThatIsNotHeld(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		beginLongJob(n, n, `{"durability":"memory"}`)
		if n.stop(); !strings.Contains(n.log.String(), "a longer --stop-grace") {
			t.Error("the stop has not warned")
		}
	})
}

func TestLongJobOutlivesALoneNode(t *testing.T) {
	for _, settings := range []string{`{"max-attempts":"1"}`, `{"key":"/id"}`, `{"unique":"/id"}`, `{"max-in-flight":"1"}`} {
		t.Run(settings, func(t *testing.T) {
			t.Parallel()
			onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
				n := m.start(1)
				job := beginLongJob(n, n, settings)
				n.stop()
				wantNoAdviceOnGrace(n)
				time.Sleep(2 * longTimeout)
				m.launch(1).keepAndFinish(job)
			})
		})
	}
}

func TestLongJobOutlivesItsNodeInAMesh(t *testing.T) {
	for name, event := range map[string]func(m virtualMesh, nodes []virtualNode){
		"stop": func(_ virtualMesh, nodes []virtualNode) {
			nodes[0].stop()
			wantNoAdviceOnGrace(nodes[0])
		},
		"partition": func(m virtualMesh, nodes []virtualNode) {
			m.net.Split([]*simnet.Host{nodes[0].host}, []*simnet.Host{nodes[1].host, nodes[2].host})
		},
		"restart of all": func(m virtualMesh, nodes []virtualNode) { m.restartTogether(nodes) },
	} {
		for store := range 2 {
			t.Run(fmt.Sprint(name, ", stored at ", store), func(t *testing.T) {
				t.Parallel()
				onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
					nodes := []virtualNode{m.start(1), m.start(2), m.start(3)}
					job := beginLongJob(nodes[store], nodes[0], `{"replicas":"3","max-attempts":"1"}`)
					event(m, nodes)
					nodes[2].keepAndFinish(job)
					m.net.Heal()
				})
			})
		}
	}
}

func TestLongJobKeepsItsIDWhenItsNodeIsCutOff(t *testing.T) {
	for _, home := range []string{"n1", "n2"} {
		t.Run(home, func(t *testing.T) {
			t.Parallel()
			onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
				nodes := []virtualNode{m.start(1), m.start(2), m.start(3)}
				job := beginLongJob(nodes[1], nodes[0], fmt.Sprintf(`{"replicas":"3","unique":"/id","home":%q}`, home))
				m.net.Split([]*simnet.Host{nodes[0].host}, []*simnet.Host{nodes[1].host, nodes[2].host})
				at := 0 // like the packages, the worker stays with a node until that fails
				for range 3 * longTimeout / time.Second {
					if status, _ := nodes[at].call("POST", "/touch?renew=true&receipt="+job.Receipt, ""); status != http.StatusOK {
						at = (at + 1) % len(nodes)
					}
					nodes[2].wantNoLongJob(time.Second)
				}
				nodes[2].mustPost("/pub?topic=long", `{"id":"a"}`)
				nodes[2].keepAndFinish(job)
				m.net.Heal()
			})
		})
	}
}

func TestLongJobOutlivesANodeThatIsCutOffWithItsSidecars(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
		nodes := []virtualNode{m.start(1), m.start(2), m.start(3)}
		isSidecar := func(o *Options) { o.Sidecar = true }
		cutOff := []*simnet.Host{nodes[0].host, m.start(4, isSidecar).host, m.start(5, isSidecar).host}
		job := beginLongJob(nodes[1], nodes[0], `{"replicas":"3","home":"n2"}`)
		m.net.Split(cutOff, []*simnet.Host{nodes[1].host, nodes[2].host})
		at := 0
		for range 3 * longTimeout / time.Second {
			if status, _ := nodes[at].call("POST", "/touch?renew=true&receipt="+job.Receipt, ""); status != http.StatusOK {
				at = (at + 1) % len(nodes)
			}
			nodes[2].wantNoLongJob(time.Second)
		}
		nodes[2].keepAndFinish(job)
		m.net.Heal()
	})
}

func TestLongJobOutlivesADrain(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
		stays, leaves := m.start(1), m.start(2)
		job := beginLongJob(leaves, leaves, `{"durability":"fsync"}`)
		leaves.mustPost("/drain?wait=1s&timeout=3s&stay=true", "")
		time.Sleep(4 * time.Second)
		leaves.stop()
		stays.keepAndFinish(job)
	})
}

func TestHeldJobOfADeadWorkerComesAgain(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		first := beginLongJob(n, n, `{"max-attempts":"5"}`)
		n.stop()
		n = m.start(1)
		time.Sleep(longTimeout)
		second := n.receiveOne(longJobs)
		if second.Attempts != 2 {
			t.Errorf("it comes as attempt %d", second.Attempts)
		}
		n.wantAnswer("/finish?receipt="+first.Receipt, http.StatusGone, "node_restarted")
	})
}

func TestReceiptOfAPostponedAttemptIsNotReclaimed(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		first := beginLongJob(n, n, `{"max-attempts":"5"}`)
		n.mustPost("/postpone?delay=0&receipt="+first.Receipt, "")
		second := n.receiveOne(longJobs)
		n.stop()
		n = m.start(1)
		n.wantAnswer("/finish?receipt="+first.Receipt, http.StatusGone, "node_restarted")
		status, text := n.call("POST", "/fail?delay=1s&error=Broken&body=trace&receipt="+second.Receipt, "the whole trace")
		if status != http.StatusOK || n.receiveOne(longJobs).Attempts != 2 {
			t.Fatalf("the failure got %d %s", status, text)
		}
		if traces := n.broker.FindTopic("long").FindChannel("c").Traces(); len(traces) != 1 || traces[0].Text != "the whole trace" {
			t.Errorf("the traces are %+v", traces)
		}
	})
}

func TestOnlyRenewOutlastsTheLongestTimeout(t *testing.T) {
	for _, durability := range []string{"memory", "fsync"} {
		t.Run(durability, func(t *testing.T) {
			t.Parallel()
			onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
				limit := func(o *Options) { o.MsgTimeout, o.MaxMsgTimeout = longTimeout, longTimeout }
				store, poll := m.start(1, limit), m.start(2, limit)
				settings := fmt.Sprintf(`{"durability":%q}`, durability)
				poll.keepAndFinish(beginLongJob(store, poll, settings))

				touch := "/touch?receipt=" + beginLongJob(store, poll, settings).Receipt
				time.Sleep(longTimeout / 2)
				poll.wantAnswer(touch, http.StatusOK, "")
				time.Sleep(longTimeout / 2)
				poll.wantAnswer(touch, http.StatusGone, "timed_out")
			})
		})
	}
}

func TestOnlyInterruptAsksTheWorkerToEndItsJob(t *testing.T) {
	for _, request := range []string{"/cancel?topic=long&id=a", "/channel/waiting/drop?" + longJobs + "&id=ID"} {
		for _, c := range []struct {
			interrupt, failover bool
			poll                int
		}{{false, false, 1}, {true, false, 0}, {true, false, 1}, {true, true, 0}, {true, true, 1}} {
			t.Run(fmt.Sprint(request[1:7], c), func(t *testing.T) {
				t.Parallel()
				onVirtualTime(t, func(t *testing.T, m virtualMesh) {
					nodes := []virtualNode{m.start(1), m.start(2), m.start(3)}
					job := beginLongJob(nodes[0], nodes[c.poll], `{"replicas":"3","unique":"/id","home":"n1"}`)
					asked := nodes[0]
					if strings.HasPrefix(request, "/cancel") { // any node passes it on to the home
						asked = nodes[2]
					}
					asked.mustPost(fmt.Sprint(strings.Replace(request, "ID", job.ID, 1), "&interrupt=", c.interrupt), "")
					if c.failover {
						m.net.Split([]*simnet.Host{nodes[0].host}, []*simnet.Host{nodes[1].host, nodes[2].host})
						time.Sleep(5 * time.Second)
					}
					if got := nodes[2].answerFirmly("/touch?", job); slices.Contains(got.Cancelled, job.Receipt) != c.interrupt {
						t.Errorf("a touch got %+v", got)
					}
					nodes[2].wantNoLongJob(3 * longTimeout)
					m.net.Heal()
				})
			})
		}
	}
}

func TestInterruptionOutlivesALoneNode(t *testing.T) {
	for _, request := range []string{"/cancel?topic=long&id=a", "/channel/waiting/drop?" + longJobs + "&id=ID"} {
		t.Run(request[1:7], func(t *testing.T) {
			t.Parallel()
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				n := m.start(1)
				job := beginLongJob(n, n, `{"unique":"/id"}`)
				n.mustPost(strings.Replace(request, "ID", job.ID, 1)+"&interrupt=true", "")
				n.stop()
				n = m.launch(1)
				if got := n.answerFirmly("/touch?", job); !slices.Contains(got.Cancelled, job.Receipt) {
					t.Errorf("a touch got %+v", got)
				}
				n.wantNoLongJob(3 * longTimeout)
			})
		})
	}
}
