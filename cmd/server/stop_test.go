package server

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestStopMovesOrReportsTheMessagesThatItsDiskRefuses(t *testing.T) {
	const allLost = `ERROR msg="failed to save or move all messages" saved=0 moved=0 lost=2`
	for name, c := range map[string]struct {
		arrange func(stopping, other virtualNode)
		moved   int64
		fails   bool
		logs    []string
	}{
		"another node has room": {func(_, _ virtualNode) {}, 2, false, []string{`were saved or moved" saved=0 moved=2 lost=0`}},
		"no node has room":      {func(_, other virtualNode) { other.disk.free.Store(1 << 20) }, 0, true, []string{"no room to spare", allLost}},
		"a second signal":       {func(n, _ virtualNode) { n.Hurry() }, 0, true, []string{allLost}},
		"the disk works":        {func(n, _ virtualNode) { n.disk.refusesQueues.Store(false) }, 0, false, []string{"messages saved"}},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				n, other := m.start(1, inMemory), m.start(2, inMemory)
				n.mustPost("/mpub?topic=t", "1\n2")
				n.disk.refusesQueues.Store(true)
				c.arrange(n, other)
				err := n.end()
				if moved := max(other.depth("t", ""), 0); moved != c.moved || (err != nil) != c.fails {
					t.Errorf("the stop has moved %d messages, and returns %v", moved, err)
				}
				for _, want := range c.logs {
					if !strings.Contains(n.log.String(), want) {
						t.Errorf("the log lacks %s", want)
					}
				}
			})
		})
	}
}

func TestStopDuringADrainMovesEachMessageOnce(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n, other := m.start(1, inMemory), m.start(2, inMemory)
		n.mustPost("/mpub?topic=t", "1\n2")
		n.disk.refusesQueues.Store(true)
		m.net.SetLatency(100 * time.Millisecond)
		n.mustPost("/drain?wait=0s&stay=true", "")
		n.stop()
		if got := other.depth("t", ""); got != 2 {
			t.Errorf("the other node has %d messages, want 2", got)
		}
	})
}

// sidecarKinds has the options of a mesh for each way in which a stopping sidecar moves its messages.
var sidecarKinds = map[string]func(*Options){"durable": func(*Options) {}, "in memory": inMemory}

// startWithSidecar returns a permanent node, and a sidecar with three messages in the channel c of the topic orders.
func (m virtualMesh) startWithSidecar(kind func(*Options)) (permanent, sidecar virtualNode) {
	permanent = m.start(1, kind)
	permanent.createForMesh("c")
	sidecar = m.start(2, kind, func(o *Options) { o.Sidecar = true })
	sidecar.mustPost("/mpub?topic=orders", "1\n2")
	sidecar.mustPost("/pub?topic=orders&defer=600000", "3")
	time.Sleep(time.Second)
	return permanent, sidecar
}

// wantHeld checks how many unfinished messages the channel c of the topic orders has on this node.
func (n virtualNode) wantHeld(want int64) {
	n.t.Helper()
	var stats api.Stats
	n.decode("GET", "/stats?format=json&topic=orders&channel=c", "", &stats)
	var held int64
	for _, topic := range stats.Topics {
		for _, c := range topic.Channels {
			held += c.Depth + c.InFlight + c.Deferred
			if topic.Paused || c.Paused {
				n.t.Error("the queue is paused")
			}
		}
	}
	if held != want {
		n.t.Errorf("%s has %d messages, want %d", n.opts.NodeName, held, want)
	}
}

func TestSidecarHandsItsMessagesOverWhenItStops(t *testing.T) {
	t.Parallel()
	grace := Defaults().StopGrace
	for name, c := range map[string]struct {
		arrange func(permanent, sidecar virtualNode)
		moved   int64
		longest time.Duration
	}{
		"a backlog":       {func(_, _ virtualNode) {}, 3, grace / 2},
		"a hung worker":   {func(_, n virtualNode) { n.workOnOne() }, 3, grace + 3*time.Second},
		"a relayed job":   {func(n, _ virtualNode) { n.workOnOne() }, 3, grace + 3*time.Second},
		"a patient drain": {func(_, n virtualNode) { n.workOnOne(); n.mustPost("/drain?wait=1m", "") }, 3, grace + 3*time.Second},
		"a second signal": {func(_, n virtualNode) { n.Hurry() }, 0, grace / 2},
		"a silent mesh":   {func(n, _ virtualNode) { n.host.Freeze() }, 0, grace + 3*time.Second},
	} {
		for kindName, kind := range sidecarKinds {
			t.Run(name+", "+kindName, func(t *testing.T) {
				onVirtualTime(t, func(t *testing.T, m virtualMesh) {
					permanent, sidecar := m.startWithSidecar(kind)
					c.arrange(permanent, sidecar)
					began := time.Now()
					sidecar.stop()
					if took := time.Since(began); took > c.longest {
						t.Errorf("the stop took %v, want at most %v", took, c.longest)
					}
					permanent.host.Thaw()
					time.Sleep(2 * time.Minute)
					sidecar = m.start(2, kind, func(o *Options) { o.Sidecar, o.Relay = true, false })
					permanent.wantHeld(c.moved)
					sidecar.wantHeld(3 - c.moved)
					sidecar.mustPost("/pub?topic=orders", "4")
				})
			})
		}
	}
}

// workOnOne returns a worker of the channel c of the topic orders, and the job that it has taken.
func (n virtualNode) workOnOne() (*testkit.Client, testkit.Message) {
	worker := n.subscribe("c")
	worker.Send("RDY 1\n")
	job := worker.Message()
	worker.Send("RDY 0\n")
	return worker, job
}

func TestJobThatEndsDuringASidecarsStopRunsOnce(t *testing.T) {
	t.Parallel()
	for name, kind := range sidecarKinds {
		for _, isRelayed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", relayed=", isRelayed), func(t *testing.T) {
				onVirtualTime(t, func(t *testing.T, m virtualMesh) {
					permanent, sidecar := m.startWithSidecar(kind)
					worker, job := map[bool]virtualNode{false: sidecar, true: permanent}[isRelayed].workOnOne()
					time.AfterFunc(4*time.Second, func() { worker.Send("FIN " + job.ID + "\n") })
					sidecar.stop()
					time.Sleep(2 * time.Minute)
					permanent.wantHeld(2)
				})
			})
		}
	}
}

func TestNodeKeepsAndReportsTheRoomForAStop(t *testing.T) {
	for keeps, change := range map[bool]func(*Options){true: func(*Options) {}, false: func(o *Options) { o.KeepStopRoom = false }} {
		onVirtualTime(t, func(t *testing.T, m virtualMesh) {
			n := m.start(1, inMemory, change, func(o *Options) { o.MemQueueSize = 1 })
			body := strings.Repeat("x", 500_000)
			n.mustPost("/pub?topic=t", body)
			n.disk.free.Store(600_000)
			time.Sleep(10 * time.Second)
			if unsaved := n.vitals().UnsavedBytes; unsaved < int64(len(body)) || n.nodeMetrics().UnsavedBytes != unsaved {
				t.Errorf("the vitals have %d unsaved bytes, and the metrics %d", unsaved, n.nodeMetrics().UnsavedBytes)
			}
			if status, text := n.call("POST", "/pub?topic=t", body); (status != http.StatusOK) != keeps {
				t.Errorf("keeps=%t: an overflow into that room gets %d %s", keeps, status, text)
			}
			if keeps && !n.hasMetric(`nsqmesh_disk_refusing{topic="t"} 1`) {
				t.Error("the metrics lack the refused topic")
			}
		})
	}
}

func TestStopSendsStatsdALastReport(t *testing.T) {
	t.Parallel()
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	noError(t, err)
	defer server.Close()
	n := startNode(t, func(o *Options) { o.StatsdAddress, o.StatsdInterval = server.LocalAddr().String(), time.Hour })
	mustPost(t, "", n.Addresses().HTTP+"/pub?topic=t", "x")
	n.stop()
	server.SetReadDeadline(time.Now().Add(testkit.Patience))
	packet := make([]byte, 1000)
	size, _, err := server.ReadFrom(packet)
	if !strings.Contains(string(packet[:size]), "topic.t.depth:1|g") {
		t.Errorf("got %q, %v", packet[:size], err)
	}
}
