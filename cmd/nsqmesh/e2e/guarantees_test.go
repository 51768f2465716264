package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
)

// The lines of docs/guarantees.md that can be shown without cutting the power. Each begins with a hundred messages on
// topic orders, channel c, that a node has said OK to.

const (
	hundred = 100
	taken   = 40        // by a consumer, in those lines that have one
	longer  = time.Hour // than any test
)

// left counts the messages in a channel after a restart of the node.
type left struct{ waiting, deferred int }

// fate is a line of the table: what was done before the end, and what is left after a SIGTERM or a kill -9.
type fate struct {
	flags           string
	channel         string
	before          func(*fated)
	stopped, killed left
}

// A disk queue tells its files what was read when it syncs. Both sides of that moment are shown.
const (
	synced   = "--mem-queue-size=0 --sync-timeout=50ms"
	unsynced = "--mem-queue-size=0 --sync-timeout=1h"
)

var fates = map[string]fate{
	"in memory, waiting":                    {"", "c", waiting, left{100, 0}, left{}},
	"in memory, in flight":                  {"", "c", inFlight, left{100, 0}, left{}},
	"in memory, finished":                   {"", "c", finished, left{60, 0}, left{}},
	"in memory, put back with a delay":      {"", "c", putBackLater, left{60, 40}, left{}},
	"in memory, deferred":                   {"", "c", deferred, left{0, 100}, left{}},
	"in memory, on a topic without channel": {"", "c", alone, left{100, 0}, left{}},
	"in memory and beyond, waiting":         {"--mem-queue-size=10", "c", waiting, left{100, 0}, left{90, 0}},
	"in memory by bytes and beyond":         {"--mem-queue-bytes=20", "c", waiting, left{100, 0}, left{90, 0}},
	"an ephemeral channel":                  {"", "c#ephemeral", waiting, left{}, left{}},

	"on disk, waiting":                             {unsynced, "c", waiting, left{100, 0}, left{100, 0}},
	"on disk, on a topic without channel":          {unsynced, "c", alone, left{100, 0}, left{100, 0}},
	"on disk, deferred without channel":            {unsynced, "c", aloneDeferred, left{0, 100}, left{0, 100}},
	"disk only, deferred":                          {unsynced, "c", deferred, left{0, 100}, left{}},
	"disk only, in flight, not synced":             {unsynced, "c", inFlight, left{100, 0}, left{100, 0}},
	"disk only, in flight, synced":                 {synced, "c", inFlight, left{100, 0}, left{60, 0}},
	"disk only, finished, not synced":              {unsynced, "c", finished, left{60, 0}, left{100, 0}},
	"disk only, finished, synced":                  {synced, "c", finished, left{60, 0}, left{60, 0}},
	"disk only, put back, not synced":              {unsynced, "c", putBack, left{100, 0}, left{140, 0}},
	"disk only, put back, synced":                  {synced, "c", putBack, left{100, 0}, left{100, 0}},
	"disk only, put back with a delay, not synced": {unsynced, "c", putBackLater, left{60, 40}, left{100, 0}},
	"disk only, put back with a delay, synced":     {synced, "c", putBackLater, left{60, 40}, left{60, 0}},
	"an ephemeral channel, disk only":              {unsynced, "c#ephemeral", waiting, left{}, left{}},
}

func TestWhatSurvivesTheEndOfANode(t *testing.T) {
	t.Parallel()
	for name, f := range fates {
		for end, want := range map[string]left{"SIGTERM": f.stopped, "kill -9": f.killed} {
			t.Run(name+", "+end, func(t *testing.T) {
				t.Parallel()
				n := &fated{t: t, fate: f, node: startNode(t, t.TempDir(), strings.Fields(f.flags+" --gossip-address=")...)}
				f.before(n)
				n.settle()
				if end == "SIGTERM" {
					n.node.stop()
				} else {
					n.node.kill()
				}
				n.node.start("--msg-timeout=1s") // for copies, which wait until the first one has had its time
				if got := n.consume(want); got != want {
					t.Errorf("left are %+v, want %+v", got, want)
				}
			})
		}
	}
}

// fated is a node that comes to its end.
type fated struct {
	t testing.TB
	fate
	node *process
	read int // messages that were read from disk
}

func waiting(f *fated) {
	f.create()
	f.publish(0)
}

func deferred(f *fated) {
	f.create()
	f.publish(longer)
}

func alone(f *fated)         { f.publish(0) }
func aloneDeferred(f *fated) { f.publish(longer) }

func inFlight(f *fated) { f.take() }

func finished(f *fated) {
	w, all := f.take()
	for _, m := range all {
		w.send("FIN %s\n", m.id)
	}
	f.await(channelStats{Depth: hundred - taken, Clients: 1})
}

func putBack(f *fated) {
	w, all := f.take()
	for _, m := range all {
		w.send("REQ %s 0\n", m.id)
	}
	f.await(channelStats{Depth: hundred, Clients: 1})
}

func putBackLater(f *fated) {
	w, all := f.take()
	for _, m := range all {
		w.send("REQ %s %d\n", m.id, longer.Milliseconds())
	}
	f.await(channelStats{Depth: hundred - taken, Deferred: taken, Clients: 1})
}

func (f *fated) create() {
	post(f.t, f.node.nsqd("/topic/create?topic=orders"), "")
	post(f.t, f.node.nsqd("/channel/create?"+f.names()), "")
}

func (f *fated) names() string {
	return url.Values{"topic": {"orders"}, "channel": {f.channel}}.Encode()
}

// publish returns when the node has said OK a hundred times.
func (f *fated) publish(delay time.Duration) {
	f.t.Helper()
	w := dialWire(f.t, f.node.addr.TCP)
	for n := range hundred {
		body := fmt.Sprintf("\x00\x00\x00\x02%02d", n)
		if delay == 0 {
			w.send("PUB orders\n%s", body)
		} else {
			w.send("DPUB orders %d\n%s", delay.Milliseconds(), body)
		}
	}
	for range hundred {
		if answer := w.answer(); answer != "OK" {
			f.t.Fatalf("published: %s", answer)
		}
	}
}

// take has a consumer take its share and no more.
func (f *fated) take() (*wire, []wireMessage) {
	f.create()
	f.publish(0)
	w := dialWire(f.t, f.node.addr.TCP)
	w.send("SUB orders %s\nRDY %d\n", f.channel, taken)
	all := w.messages(taken)
	w.send("RDY 0\n")
	f.await(channelStats{Depth: hundred - taken, InFlight: taken, Clients: 1})
	f.read = taken
	return w, all
}

func (f *fated) await(want channelStats) {
	f.t.Helper()
	want.Name = f.channel
	waitFor(f.t, fmt.Sprintf("a channel with %+v", want), func() bool { return f.node.topic("orders").channel(f.channel) == want })
}

// settle waits until the disk knows what it soon will: names of topics, and in lines that sync what was read.
func (f *fated) settle() {
	waitFor(f.t, "the topic in nsqd.dat", func() bool { return strings.Contains(f.file("nsqd.dat"), `"orders"`) })
	if f.flags != synced {
		return
	}
	var depth, file, at int
	waitFor(f.t, "the disk queue's sync", func() bool {
		_, _ = fmt.Sscanf(f.file("orders:c.diskqueue.meta.dat"), "%d\n%d,%d", &depth, &file, &at)
		return at == f.read*(4+26+2) && depth == f.node.topic("orders").channel("c").Depth
	})
}

func (f *fated) file(name string) string {
	b, err := os.ReadFile(filepath.Join(f.node.dir, name))
	if err != nil && !os.IsNotExist(err) {
		f.t.Fatal(err)
	}
	return string(b)
}

// consume takes all that comes, so that what is left is not only said to be there, until the channel has nothing but what
// is deferred for long. It waits for what it wants first: a message on its way back to disk is in no count for a moment.
func (f *fated) consume(want left) left {
	f.t.Helper()
	f.create()
	f.node.awaitDistribution("orders")
	var came atomic.Int64
	consumer := newConsumer(f.t, "orders", f.channel, 200, func(*nsq.Message) error {
		came.Add(1)
		return nil
	})
	if err := consumer.ConnectToNSQD(f.node.addr.TCP); err != nil {
		f.t.Fatal(err)
	}
	waitFor(f.t, fmt.Sprintf("%d messages", want.waiting), func() bool { return came.Load() >= int64(want.waiting) })
	f.await(channelStats{Deferred: want.deferred, Clients: 1})
	return left{int(came.Load()), want.deferred}
}

// awaitDistribution waits until a topic has handed all on to its channels.
func (p *process) awaitDistribution(topic string) {
	p.t.Helper()
	waitFor(p.t, "messages in the channel", func() bool { return p.topic(topic).Depth == 0 })
}

// The lines of docs/guarantees.md beside its table: names and pauses, order, a full disk, deletes by gossip.

// A pause is on disk before it is answered, a name some milliseconds after it was made.
func TestPausesAndNamesSurviveAKill(t *testing.T) {
	t.Parallel()
	f := &fated{t: t, fate: fate{channel: "c"}, node: startNode(t, t.TempDir(), "--mem-queue-size=0", "--gossip-address=")}
	f.create()
	f.settle()
	post(t, f.node.nsqd("/topic/pause?topic=orders"), "")
	f.node.kill()
	f.node.start()
	if !f.node.topic("orders").Paused {
		t.Error("the topic is not paused any more")
	}
	post(t, f.node.nsqd("/topic/unpause?topic=orders"), "")
	post(t, f.node.nsqd("/channel/pause?"+f.names()), "")
	f.node.kill()
	f.node.start()
	if o := f.node.topic("orders"); o.Paused || !o.channel("c").Paused {
		t.Errorf("after a kill: %+v", o)
	}
}

// A name that was made too late to be in nsqd.dat has its messages when it is used again.
func TestMessagesOfAForgottenNameAreFound(t *testing.T) {
	t.Parallel()
	f := &fated{t: t, fate: fate{channel: "c"}, node: startNode(t, t.TempDir(), "--mem-queue-size=0", "--gossip-address=")}
	waiting(f)
	f.settle()
	f.node.kill()
	if err := os.WriteFile(filepath.Join(f.node.dir, "nsqd.dat"), []byte(`{"topics":null,"version":"1.3.0"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	f.node.start()
	if got := f.node.stats(); len(got) != 0 {
		t.Fatalf("a node that has forgotten its topics knows %+v", got)
	}
	if want := (left{waiting: hundred}); f.consume(want) != want {
		t.Error("found more messages than there were")
	}
}

// With one publisher a channel's messages come in the order of publishing, be they in memory, on disk or both. What is put
// back goes to the end. A clean stop appends what was in memory to what was on disk.
func TestOrder(t *testing.T) {
	t.Parallel()
	f := &fated{t: t, fate: fate{channel: "c"}, node: startNode(t, t.TempDir(), "--mem-queue-size=10", "--gossip-address=")}
	waiting(f)
	w := dialWire(t, f.node.addr.TCP)
	w.send("SUB orders c\nRDY 1\n")
	var got []string
	for n := range hundred + 1 {
		m := w.message()
		got = append(got, m.body)
		if n == 5 {
			w.send("REQ %s 0\n", m.id)
		} else {
			w.send("FIN %s\n", m.id)
		}
	}
	want := append(published(0, hundred), "05")
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}

	w.Close()
	f.await(channelStats{}) // or the node may still send it something
	f.publish(0)
	f.node.stop()
	f.node.start()
	w = dialWire(t, f.node.addr.TCP)
	w.send("SUB orders c\nRDY 1\n")
	got = nil
	for range hundred {
		m := w.message()
		w.send("FIN %s\n", m.id)
		got = append(got, m.body)
	}
	if want := append(published(10, hundred), published(0, 10)...); !slices.Equal(got, want) {
		t.Errorf("after a stop: got %q", got)
	}
}

func published(from, to int) (bodies []string) {
	for n := from; n < to; n++ {
		bodies = append(bodies, fmt.Sprintf("%02d", n))
	}
	return bodies
}

// fullDisk is a folder with no more room than a megabyte.
func fullDisk(t *testing.T) string {
	if os.Geteuid() != 0 {
		t.Skip("only root may make a small disk")
	}
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("no small disks here: %v: %s", err, out)
	}
	t.Cleanup(func() { mustRun(t, exec.Command("umount", dir)) })
	return dir
}

// When the disk is full publishers are told so, whatever they were told OK to is delivered, and a disk with room again is
// used again.
func TestAFullDiskLosesNothing(t *testing.T) {
	t.Parallel()
	node := startNode(t, fullDisk(t), "--mem-queue-size=10", "--gossip-address=")
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=c"), "")
	padding := strings.Repeat(" ", 5000)
	acknowledged := 0
	var status int
	var answer string
	for ; ; acknowledged++ {
		body := bytes.NewBufferString(strconv.Itoa(acknowledged) + padding)
		if status, answer = ask(http.MethodPost, node.nsqd("/pub?topic=orders"), body); status != http.StatusOK {
			break
		}
	}
	if status != http.StatusServiceUnavailable || answer != `{"message":"EXITING"}` {
		t.Errorf("/pub on a full disk: %d %s", status, answer)
	}
	if status, answer := ask(http.MethodGet, node.nsqd("/ping"), nil); status != http.StatusInternalServerError || !strings.HasSuffix(answer, "no space left on device") {
		t.Errorf("/ping: %d %s", status, answer)
	}
	producer := dialWire(t, node.addr.TCP)
	producer.send("PUB orders\n\x00\x00\x13\x88%s", padding)
	if a := producer.answer(); !strings.HasPrefix(a, "E_PUB_FAILED PUB failed write to disk queue") {
		t.Errorf("PUB: %s", a)
	}

	consumer := dialWire(t, node.addr.TCP)
	consumer.send("SUB orders c\nRDY 100\n")
	for n := range acknowledged {
		m := consumer.message()
		if got := strings.TrimSpace(m.body); got != strconv.Itoa(n) {
			t.Fatalf("message %d of %d is %q", n, acknowledged, got)
		}
		consumer.send("FIN %s\n", m.id)
	}
	consumer.send("RDY 0\n")
	waitFor(t, "a file that was read to go, and room for more messages than memory takes", func() bool {
		for range 11 {
			if status, _ := ask(http.MethodPost, node.nsqd("/pub?topic=orders"), strings.NewReader(padding)); status != http.StatusOK {
				return false
			}
		}
		status, _ := ask(http.MethodGet, node.nsqd("/ping"), nil)
		return status == http.StatusOK
	})
}

// Each node deletes the topic as it is when the delete arrives, including messages that were published there after the delete was
// issued. A topic that is created again later stays.
func TestADeleteTakesWhatIsThereWhenItArrives(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2, "--mem-queue-size=0")
	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic=orders"), "x")
	}
	waitFor(t, "both producers", func() bool { return nodes[0].names("orders", nodes...) })
	away := nodes[1]
	away.stop()
	post(t, nodes[0].lookupd("/topic/delete?topic=orders"), "")
	away.start("--gossip-address=")
	post(t, away.nsqd("/pub?topic=orders"), "not knowing")
	if got := away.topic("orders").Depth; got != 2 {
		t.Fatalf("the node that is away has %d messages", got)
	}
	away.stop()
	away.start()
	waitFor(t, "the topic's end", func() bool { return away.topic("orders").Name == "" })
	post(t, away.nsqd("/pub?topic=orders"), "knowing")
	waitFor(t, "the new topic", func() bool { return nodes[0].names("orders", away) })
	if got := away.topic("orders").Depth; got != 1 {
		t.Errorf("the new topic has %d messages", got)
	}
}

// A stop cannot save what is in memory when the disk is full. It says so, and does not pretend to have ended well. What
// was on disk is there again once there is room for a node to start.
func TestAStopOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := fullDisk(t)
	others := filepath.Join(disk, "others")
	if err := os.WriteFile(others, make([]byte, 100_000), 0o600); err != nil {
		t.Fatal(err)
	}
	node := startNode(t, disk, "--mem-queue-size=10", "--gossip-address=")
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=c"), "")
	acknowledged := 0
	for body := strings.Repeat("x", 5000); ; acknowledged++ {
		if status, _ := ask(http.MethodPost, node.nsqd("/pub?topic=orders"), strings.NewReader(body)); status != http.StatusOK {
			break
		}
	}
	_ = node.cmd.Process.Signal(syscall.SIGTERM)
	node.await()
	if code := node.cmd.ProcessState.ExitCode(); code != cli.ExitFault || !strings.Contains(node.log.String(), "FATAL: stop queues: ") {
		t.Errorf("exit status %d after %s", code, node.log.String())
	}
	if err := os.Remove(others); err != nil {
		t.Fatal(err)
	}
	node.start()
	if got := node.topic("orders").channel("c").Depth; got < acknowledged-10 {
		t.Errorf("%d of %d messages are left", got, acknowledged)
	}
}
