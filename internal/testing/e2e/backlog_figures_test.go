package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var (
	backlogFigures  = flag.Int("backlog-figures", 0, "measure in TestBacklogFigures a backlog of this many MB; wants three times that on a quiet disk")
	deferredFigures = flag.Int("deferred-figures", 0, "measure in TestDeferredFigures this many messages that are due in a month")
)

// TestBacklogFigures measures what docs/limits.md has about the backlog of a journal.
func TestBacklogFigures(t *testing.T) {
	if *backlogFigures == 0 {
		t.Skip("only with -backlog-figures")
	}
	bytes := *backlogFigures << 20
	for _, size := range []int{200, 16 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			bare := bareFile(t, min(bytes, 1<<30))
			node := startNode(t, t.TempDir(), "--log-level=warn")
			post(t, node.lookupd("/policy/change?pattern=orders"), `{"durability":"fsync"}`)
			rate := fillBacklog(t, node, bytes, size)
			written, memory := node.procValue("io", "wchar"), node.procValue("status", "VmHWM")>>10
			node.Kill()
			begin := time.Now()
			node.start()
			t.Logf("fsync: %.0f MB/s, %.2f of a bare file; %.2f bytes written for each; %d MB of memory; a start after a kill takes %v and %d MB",
				rate, rate/bare, float64(written)/float64(bytes), memory, time.Since(begin).Round(10*time.Millisecond), node.procValue("status", "VmHWM")>>10)
		})
	}
	t.Run("new copy", func(t *testing.T) {
		r := startReplicas(t, "--log-level=warn")
		late := r.nodes[2]
		late.Kill()
		rate := fillBacklog(t, r.nodes[0], bytes, 200)
		late.start()
		begin, behind := time.Now(), func(c api.JournalCopy) bool { return !c.Alive || c.Behind > 0 }
		for slices.ContainsFunc(r.nodes[0].journals(), func(j api.Journal) bool { return j.Role == "leader" && slices.ContainsFunc(j.Members, behind) }) {
			time.Sleep(50 * time.Millisecond)
		}
		t.Logf("replicas, two of three up: %.0f MB/s; the third gets it all in %v, with %d MB of memory, and %d MB on the leader",
			rate, time.Since(begin).Round(100*time.Millisecond), late.procValue("status", "VmHWM")>>10, r.nodes[0].procValue("status", "VmHWM")>>10)
	})
}

// bareFile returns how many MB a second a file takes, with an fsync after each.
func bareFile(t *testing.T, bytes int) float64 {
	f, err := os.Create(filepath.Join(t.TempDir(), "bare"))
	block, begin := []byte(strings.Repeat("x", 1<<20)), time.Now()
	for n := 0; n < bytes && err == nil; n += len(block) {
		if _, err = f.Write(block); err == nil {
			err = f.Sync()
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(f.Name())
	defer f.Close()
	return float64(bytes>>20) / time.Since(begin).Seconds()
}

// fillBacklog publishes batches of 256 kB on eight connections, and returns the MB of bodies a second.
func fillBacklog(t *testing.T, node *process, bytes, size int) float64 {
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=billing"), "")
	batch := slices.Repeat([][]byte{[]byte(strings.Repeat("x", size))}, 256<<10/size)
	var left atomic.Int64
	var all sync.WaitGroup
	left.Store(int64(bytes / (size * len(batch))))
	begin := time.Now()
	for range 8 {
		p := newProducer(t, node.addr.TCP)
		all.Go(func() {
			for left.Add(-1) >= 0 {
				if err := p.MultiPublish("orders", batch); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	return float64(bytes>>20) / time.Since(begin).Seconds()
}

// procValue returns a number that Linux lists for the process.
func (p *process) procValue(file, key string) (n int) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.Cmd.Process.Pid, file))
	_, value, _ := strings.Cut(string(text), key+":")
	if _, err := fmt.Sscan(value, &n); err != nil {
		p.t.Fatalf("no %s in %s: %v", key, file, err)
	}
	return n
}

// TestDeferredFigures measures the memory of deferred messages while a consumer is ready for them.
func TestDeferredFigures(t *testing.T) {
	if *deferredFigures == 0 {
		t.Skip("only with -deferred-figures")
	}
	node := startNode(t, t.TempDir(), "--log-level=warn")
	post(t, node.lookupd("/policy/change?pattern=orders"), `{"durability":"disk","max-defer":"31d"}`)
	c := newConsumer(t, "orders", "billing", 1, func(*nsq.Message) error { t.Error("a message came early"); return nil })
	if err := c.ConnectToNSQD(node.addr.TCP); err != nil {
		t.Fatal(err)
	}
	const pipelined = 1000
	command := fmt.Sprintf("DPUB orders %d\n\x00\x00\x00\xc8%s", (30 * 24 * time.Hour).Milliseconds(), strings.Repeat("x", 200))
	publisher := testkit.Dial(t, node.addr.TCP)
	_ = publisher.Conn.SetDeadline(time.Time{})
	publisher.Send("IDENTIFY\n\x00\x00\x00\x19", `{"heartbeat_interval":-1}`)
	for n := range *deferredFigures {
		if n%pipelined == 0 {
			publisher.Send(strings.Repeat(command, pipelined))
		}
		if answer := publisher.Answer(); answer != "OK" {
			t.Fatalf("got %q", answer)
		}
	}
	time.Sleep(5 * time.Second)
	t.Logf("%d deferred messages of 200 bytes: %d MB of memory at most", *deferredFigures, node.procValue("status", "VmHWM")>>10)
}
