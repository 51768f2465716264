package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests check what the manual says of memory topics, without a power cut. Each begins with a hundred acknowledged messages on topic
// orders, channel c.

const (
	hundred   = 100
	taken     = 40        // by a consumer, in the cases that have one
	longDelay = time.Hour // longer than any test
)

// remaining counts the messages in a channel after a restart of the node.
type remaining struct{ waiting, deferred int }

// survivalCase is a row of the table: the setup, and the messages that remain after a SIGTERM and after a kill -9.
type survivalCase struct {
	flags           string
	channel         string
	before          func(*survivalRun)
	stopped, killed remaining
}

// A disk queue saves its read position when it syncs. The cases cover a stop before and after that.
const (
	synced   = "--mem-queue-size=0 --sync-timeout=50ms"
	unsynced = "--mem-queue-size=0 --sync-timeout=1h"
)

var survivalCases = map[string]survivalCase{
	"in memory, waiting":                    {"", "c", waiting, remaining{100, 0}, remaining{}},
	"in memory, in flight":                  {"", "c", inFlight, remaining{100, 0}, remaining{}},
	"in memory, finished":                   {"", "c", finished, remaining{60, 0}, remaining{}},
	"in memory, requeued with a delay":      {"", "c", requeuedWithDelay, remaining{60, 40}, remaining{}},
	"in memory, deferred":                   {"", "c", deferred, remaining{0, 100}, remaining{}},
	"in memory, on a topic without channel": {"", "c", noChannel, remaining{100, 0}, remaining{}},
	"in memory and beyond, waiting":         {"--mem-queue-size=10", "c", waiting, remaining{100, 0}, remaining{90, 0}},
	"in memory by bytes and beyond":         {"--mem-queue-bytes=20", "c", waiting, remaining{100, 0}, remaining{90, 0}},
	"an ephemeral channel":                  {"", "c#ephemeral", waiting, remaining{}, remaining{}},

	"on disk, waiting":                             {unsynced, "c", waiting, remaining{100, 0}, remaining{100, 0}},
	"on disk, on a topic without channel":          {unsynced, "c", noChannel, remaining{100, 0}, remaining{100, 0}},
	"on disk, deferred without channel":            {unsynced, "c", deferredNoChannel, remaining{0, 100}, remaining{0, 100}},
	"disk only, deferred":                          {unsynced, "c", deferred, remaining{0, 100}, remaining{}},
	"disk only, in flight, not synced":             {unsynced, "c", inFlight, remaining{100, 0}, remaining{100, 0}},
	"disk only, in flight, synced":                 {synced, "c", inFlight, remaining{100, 0}, remaining{60, 0}},
	"disk only, finished, not synced":              {unsynced, "c", finished, remaining{60, 0}, remaining{100, 0}},
	"disk only, finished, synced":                  {synced, "c", finished, remaining{60, 0}, remaining{60, 0}},
	"disk only, requeued, not synced":              {unsynced, "c", requeued, remaining{100, 0}, remaining{140, 0}},
	"disk only, requeued, synced":                  {synced, "c", requeued, remaining{100, 0}, remaining{100, 0}},
	"disk only, requeued with a delay, not synced": {unsynced, "c", requeuedWithDelay, remaining{60, 40}, remaining{100, 0}},
	"disk only, requeued with a delay, synced":     {synced, "c", requeuedWithDelay, remaining{60, 40}, remaining{60, 0}},
	"an ephemeral channel, disk only":              {unsynced, "c#ephemeral", waiting, remaining{}, remaining{}},
}

func TestMemoryTopicsSurviveStopAndKillAsDocumented(t *testing.T) {
	t.Parallel()
	for name, f := range survivalCases {
		for end, want := range map[string]remaining{"SIGTERM": f.stopped, "kill -9": f.killed} {
			t.Run(name+", "+end, func(t *testing.T) {
				t.Parallel()
				flags := append(strings.Fields(f.flags), inMemory(t), "--gossip-address=")
				n := &survivalRun{t: t, survivalCase: f, node: startNode(t, t.TempDir(), flags...)}
				f.before(n)
				n.awaitPersisted()
				if end == "SIGTERM" {
					n.node.stop()
				} else {
					n.node.Kill()
				}
				n.node.start()
				if got := n.consume(want); got != want {
					t.Errorf("got remaining messages %+v, want %+v", got, want)
				}
			})
		}
	}
}

// survivalRun runs a survivalCase on a node.
type survivalRun struct {
	t testing.TB
	survivalCase
	node *process
	read int // messages that were read from disk
}

func waiting(f *survivalRun) {
	f.create()
	f.publish(0)
}

func deferred(f *survivalRun) {
	f.create()
	f.publish(longDelay)
}

func noChannel(f *survivalRun)         { f.publish(0) }
func deferredNoChannel(f *survivalRun) { f.publish(longDelay) }

func inFlight(f *survivalRun) { f.take() }

func finished(f *survivalRun) {
	w, all := f.take()
	for _, m := range all {
		w.Sendf("FIN %s\n", m.ID)
	}
	f.await(channelStats{Depth: hundred - taken, Clients: 1})
}

func requeued(f *survivalRun) {
	w, all := f.take()
	for _, m := range all {
		w.Sendf("REQ %s 0\n", m.ID)
	}
	f.await(channelStats{Depth: hundred, Clients: 1})
}

func requeuedWithDelay(f *survivalRun) {
	w, all := f.take()
	for _, m := range all {
		w.Sendf("REQ %s %d\n", m.ID, longDelay.Milliseconds())
	}
	f.await(channelStats{Depth: hundred - taken, Deferred: taken, Clients: 1})
}

func (f *survivalRun) create() {
	post(f.t, f.node.nsqd("/topic/create?topic=orders"), "")
	post(f.t, f.node.nsqd("/channel/create?"+f.names()), "")
}

func (f *survivalRun) names() string {
	return url.Values{"topic": {"orders"}, "channel": {f.channel}}.Encode()
}

// publish returns when the node has said OK a hundred times.
func (f *survivalRun) publish(delay time.Duration) {
	f.t.Helper()
	w := testkit.Dial(f.t, f.node.addr.TCP)
	for n := range hundred {
		body := fmt.Sprintf("\x00\x00\x00\x02%02d", n)
		if delay == 0 {
			w.Sendf("PUB orders\n%s", body)
		} else {
			w.Sendf("DPUB orders %d\n%s", delay.Milliseconds(), body)
		}
	}
	for range hundred {
		if answer := w.Answer(); answer != "OK" {
			f.t.Fatalf("published: %s", answer)
		}
	}
}

// take publishes, and returns a consumer that holds the first messages in flight and accepts no more.
func (f *survivalRun) take() (*testkit.Client, []testkit.Message) {
	f.create()
	f.publish(0)
	w := testkit.Dial(f.t, f.node.addr.TCP)
	w.Sendf("SUB orders %s\nRDY %d\n", f.channel, taken)
	all := w.Messages(taken)
	w.Send("RDY 0\n")
	f.await(channelStats{Depth: hundred - taken, InFlight: taken, Clients: 1})
	f.read = taken
	return w, all
}

func (f *survivalRun) await(want channelStats) {
	f.t.Helper()
	want.Name = f.channel
	testkit.Wait(f.t, fmt.Sprintf("a channel with %+v", want), func() bool { return f.node.topic("orders").channel(f.channel) == want })
}

// awaitPersisted waits until the topic is in nsqd.dat and, in the synced cases, the read position is on disk.
func (f *survivalRun) awaitPersisted() {
	testkit.Wait(f.t, "the topic in nsqd.dat", func() bool { return strings.Contains(f.file("nsqd.dat"), `"orders"`) })
	if f.flags != synced {
		return
	}
	var depth, file, at int
	testkit.Wait(f.t, "the disk queue's sync", func() bool {
		_, _ = fmt.Sscanf(f.file("orders:c.diskqueue.meta.dat"), "%d\n%d,%d", &depth, &file, &at)
		return at == f.read*(4+26+2) && depth == f.node.topic("orders").channel("c").Depth
	})
}

func (f *survivalRun) file(name string) string {
	b, err := os.ReadFile(filepath.Join(f.node.dir, name))
	if err != nil && !os.IsNotExist(err) {
		f.t.Fatal(err)
	}
	return string(b)
}

// consume consumes until the channel has only deferred messages, which proves that the remaining ones can be delivered. It waits for the
// wanted number first, because a message on its way back to disk is briefly in no count.
func (f *survivalRun) consume(want remaining) remaining {
	f.t.Helper()
	f.create()
	f.node.awaitDistribution("orders")
	var came atomic.Int64
	// Two copies of a message are a hundred apart. If they met in flight, the second would wait for the message timeout.
	consumer := newConsumer(f.t, "orders", f.channel, hundred/2, func(*nsq.Message) error {
		came.Add(1)
		return nil
	})
	if err := consumer.ConnectToNSQD(f.node.addr.TCP); err != nil {
		f.t.Fatal(err)
	}
	testkit.Wait(f.t, fmt.Sprintf("%d messages", want.waiting), func() bool { return came.Load() >= int64(want.waiting) })
	f.await(channelStats{Deferred: want.deferred, Clients: 1})
	return remaining{int(came.Load()), want.deferred}
}

// awaitDistribution waits until a topic has copied its queue to its channels.
func (p *process) awaitDistribution(topic string) {
	p.t.Helper()
	testkit.Wait(p.t, "messages in the channel", func() bool { return p.topic(topic).Depth == 0 })
}

// The statements beside that table: names and pauses, order, a full disk, deletes by gossip.

// A pause is on disk before it is answered, a name some milliseconds after it was made.
func TestPausesAndNamesSurviveAKill(t *testing.T) {
	t.Parallel()
	f := &survivalRun{t: t, survivalCase: survivalCase{channel: "c"}, node: startNode(t, t.TempDir(), "--gossip-address=")}
	f.create()
	f.awaitPersisted()
	post(t, f.node.nsqd("/topic/pause?topic=orders"), "")
	f.node.Kill()
	f.node.start()
	if !f.node.topic("orders").Paused {
		t.Error("the topic is not paused any more")
	}
	post(t, f.node.nsqd("/topic/unpause?topic=orders"), "")
	post(t, f.node.nsqd("/channel/pause?"+f.names()), "")
	f.node.Kill()
	f.node.start()
	if o := f.node.topic("orders"); o.Paused || !o.channel("c").Paused {
		t.Errorf("got %+v after a kill, want only the channel paused", o)
	}
}

// A memory topic that was created too late to be in nsqd.dat gets its messages back when it is used again.
func TestTopicMissingFromMetadataKeepsItsMessages(t *testing.T) {
	t.Parallel()
	f := &survivalRun{t: t, survivalCase: survivalCase{channel: "c"}, node: startNode(t, t.TempDir(), inMemory(t), "--mem-queue-size=0", "--gossip-address=")}
	waiting(f)
	f.awaitPersisted()
	f.node.Kill()
	if err := os.WriteFile(filepath.Join(f.node.dir, "nsqd.dat"), []byte(`{"topics":null,"version":"1.3.0"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	f.node.start()
	if got := f.node.stats(); len(got) != 0 {
		t.Fatalf("a node that has forgotten its topics knows %+v", got)
	}
	if want := (remaining{waiting: hundred}); f.consume(want) != want {
		t.Error("found more messages than there were")
	}
}

// With one publisher, a channel delivers in publish order from memory, disk or both. A requeued message goes to the end. A clean stop
// appends the memory queue to the disk queue.
func TestMessagesArriveInPublishOrder(t *testing.T) {
	t.Parallel()
	f := &survivalRun{t: t, survivalCase: survivalCase{channel: "c"}, node: startNode(t, t.TempDir(), inMemory(t), "--mem-queue-size=10", "--gossip-address=")}
	waiting(f)
	w := testkit.Dial(t, f.node.addr.TCP)
	w.Send("SUB orders c\nRDY 1\n")
	var got []string
	for n := range hundred + 1 {
		m := w.Message()
		got = append(got, m.Body)
		if n == 5 {
			w.Sendf("REQ %s 0\n", m.ID)
		} else {
			w.Sendf("FIN %s\n", m.ID)
		}
	}
	want := append(published(0, hundred), "05")
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	w.Close()
	f.await(channelStats{}) // or the node may still send it something
	f.publish(0)
	f.node.stop()
	f.node.start()
	w = testkit.Dial(t, f.node.addr.TCP)
	w.Send("SUB orders c\nRDY 1\n")
	got = nil
	for range hundred {
		m := w.Message()
		w.Sendf("FIN %s\n", m.ID)
		got = append(got, m.Body)
	}
	if want := append(published(10, hundred), published(0, 10)...); !slices.Equal(got, want) {
		t.Errorf("after a stop: got %q, want %q", got, want)
	}
}

func published(from, to int) (bodies []string) {
	for n := from; n < to; n++ {
		bodies = append(bodies, fmt.Sprintf("%02d", n))
	}
	return bodies
}

// On a full disk publishers get an error, all acknowledged messages are delivered, and publishing resumes when there is space.
func TestFullDiskLosesNothing(t *testing.T) {
	t.Parallel()
	node := startNode(t, smallDisk(t, "1m"), inMemory(t), "--mem-queue-size=10", "--gossip-address=", "--keep-stop-room=false")
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=c"), "")
	padding := strings.Repeat(" ", 5000)
	acknowledged := 0
	var status int
	var answer string
	for ; ; acknowledged++ {
		body := bytes.NewBufferString(strconv.Itoa(acknowledged) + padding)
		if status, answer = request(http.MethodPost, node.nsqd("/pub?topic=orders"), body); status != http.StatusOK {
			break
		}
	}
	if status != http.StatusServiceUnavailable || !strings.HasPrefix(answer, `{"message":"EXITING","reason":`) || !strings.Contains(answer, "no space left") {
		t.Errorf("/pub on a full disk: %d %s", status, answer)
	}
	if status, answer := request(http.MethodGet, node.nsqd("/ping"), nil); status != http.StatusInternalServerError ||
		!strings.HasSuffix(answer, "no space left on device") {
		t.Errorf("/ping: %d %s", status, answer)
	}
	producer := testkit.Dial(t, node.addr.TCP)
	producer.Sendf("PUB orders\n\x00\x00\x13\x88%s", padding)
	if a := producer.Answer(); !strings.HasPrefix(a, "E_PUB_FAILED PUB failed write to disk queue") {
		t.Errorf("PUB: %s", a)
	}

	consumer := testkit.Dial(t, node.addr.TCP)
	consumer.Send("SUB orders c\nRDY 100\n")
	for n := range acknowledged {
		m := consumer.Message()
		if got := strings.TrimSpace(m.Body); got != strconv.Itoa(n) {
			t.Fatalf("message %d of %d is %q", n, acknowledged, got)
		}
		consumer.Sendf("FIN %s\n", m.ID)
	}
	consumer.Send("RDY 0\n")
	testkit.Wait(t, "a file that was read to go, and room for more messages than memory takes", func() bool {
		for range 11 {
			if status, _ := request(http.MethodPost, node.nsqd("/pub?topic=orders"), strings.NewReader(padding)); status != http.StatusOK {
				return false
			}
		}
		status, _ := request(http.MethodGet, node.nsqd("/ping"), nil)
		return status == http.StatusOK
	})
}

// Each node deletes the topic as it is when the delete arrives, including messages that were published there after the delete was
// issued. A topic that is created again later stays.
func TestLateDeleteRemovesNewerMessagesToo(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic=orders"), "x")
	}
	testkit.Wait(t, "both producers", func() bool { return nodes[0].listsProducers("orders", nodes...) })
	away := nodes[1]
	away.stop()
	post(t, nodes[0].lookupd("/topic/delete?topic=orders"), "")
	away.start("--gossip-address=")
	post(t, away.nsqd("/pub?topic=orders"), "not knowing")
	if got := away.topic("orders").Depth; got != 2 {
		t.Fatalf("the node that missed the delete has %d messages, want 2", got)
	}
	away.stop()
	away.start()
	testkit.Wait(t, "the topic to be deleted", func() bool { return away.topic("orders").Name == "" })
	post(t, away.nsqd("/pub?topic=orders"), "knowing")
	testkit.Wait(t, "the new topic", func() bool { return nodes[0].listsProducers("orders", away) })
	if got := away.topic("orders").Depth; got != 1 {
		t.Errorf("the new topic has %d messages, want 1", got)
	}
}

// On a full disk a stop cannot save the memory queue, so the node logs that and exits with an error. The messages on disk are back once
// there is space to start.
func TestStopOnFullDiskReportsFailure(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, "1m")
	others := filepath.Join(disk, "others")
	if err := os.WriteFile(others, make([]byte, 100_000), 0o600); err != nil {
		t.Fatal(err)
	}
	node := startNode(t, disk, inMemory(t), "--mem-queue-size=10", "--gossip-address=", "--keep-stop-room=false")
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=c"), "")
	testkit.Wait(t, "the channel in nsqd.dat, while there is room", func() bool { return node.hasPersisted("c") })
	acknowledged := 0
	for body := strings.Repeat("x", 5000); ; acknowledged++ {
		if status, _ := request(http.MethodPost, node.nsqd("/pub?topic=orders"), strings.NewReader(body)); status != http.StatusOK {
			break
		}
	}
	_ = node.Cmd.Process.Signal(syscall.SIGTERM)
	node.Await()
	if code := node.Cmd.ProcessState.ExitCode(); code != exitFault || !strings.Contains(node.Log.String(), "FATAL: stop queues: ") {
		t.Errorf("exit status %d after %s", code, node.Log.String())
	}
	if err := os.Remove(others); err != nil {
		t.Fatal(err)
	}
	node.start()
	if got := node.topic("orders").channel("c").Depth; got < acknowledged-10 {
		t.Errorf("%d of %d messages are left", got, acknowledged)
	}
}
