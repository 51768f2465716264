package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// durablePolicy is the flag for a node on which every topic has that durability.
func durablePolicy(t testing.TB, durability string) string {
	return "--config=" + tempFile(t, "[policy.\"*\"]\ndurability = \""+durability+"\"\n")
}

// inMemory is the flag for a node that has only memory topics.
func inMemory(t testing.TB) string { return durablePolicy(t, "memory") }

// durabilities returns by name the flags for the default, and those for memory topics with more flags.
func durabilities(t testing.TB, forMemory ...string) map[string][]string {
	return map[string][]string{"default": nil, "memory": slices.Concat([]string{inMemory(t)}, forMemory)}
}

func TestDurableMessagesSurviveStopAndKill(t *testing.T) {
	t.Parallel()
	for _, end := range []struct {
		name, durability string
		how              func(*process)
	}{{"kill -9", "disk", (*process).Kill}, {"kill -9", "fsync", (*process).Kill}, {"SIGTERM", "fsync", func(p *process) { p.stop() }}} {
		for name, f := range map[string]survivalCase{
			"waiting":                           {before: waiting, killed: remaining{100, 0}},
			"in flight":                         {before: inFlight, killed: remaining{100, 0}},
			"finished":                          {before: finished, killed: remaining{60, 0}},
			"requeued":                          {before: requeued, killed: remaining{100, 0}},
			"requeued with a delay":             {before: requeuedWithDelay, killed: remaining{60, 40}},
			"deferred":                          {before: deferred, killed: remaining{0, 100}},
			"on a topic without channel":        {before: noChannel, killed: remaining{100, 0}},
			"deferred on one without a channel": {before: deferredNoChannel, killed: remaining{0, 100}},
		} {
			t.Run(end.durability+", "+name+", "+end.name, func(t *testing.T) {
				t.Parallel()
				f.channel = "c"
				n := &survivalRun{t: t, survivalCase: f, node: startNode(t, t.TempDir(), "--gossip-address=", durablePolicy(t, end.durability))}
				f.before(n)
				post(t, n.node.nsqd("/pub?topic=other"), "written together with all that happened before")
				end.how(n.node)
				n.node.start()
				if got := n.consume(f.killed); got != f.killed {
					t.Errorf("got remaining messages %+v, want %+v", got, f.killed)
				}
			})
		}
	}
}

// ledger knows which messages were acknowledged, and which a consumer has finished.
type ledger struct {
	mu           sync.Mutex
	acknowledged map[string]bool
	finished     map[string]bool
}

func (l *ledger) missing() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for body := range l.acknowledged {
		if !l.finished[body] {
			n++
		}
	}
	return n
}

func TestKillsUnderLoadLoseNoDurableMessage(t *testing.T) {
	long(t)
	for _, durability := range []string{"disk", "fsync"} {
		t.Run(durability, func(t *testing.T) {
			t.Parallel()
			node := startNode(t, t.TempDir(), "--gossip-address=", durablePolicy(t, durability))
			l := &ledger{acknowledged: map[string]bool{}, finished: map[string]bool{}}
			post(t, node.nsqd("/topic/create?topic=orders"), "")
			post(t, node.nsqd("/channel/create?topic=orders&channel=c"), "")
			var sent atomic.Int64
			for range 5 {
				var publishers sync.WaitGroup
				for range 8 {
					publishers.Go(func() { l.publish(node.addr.TCP, &sent) })
				}
				consumer := newConsumer(t, "orders", "c", 50, l.handle)
				if err := consumer.ConnectToNSQD(node.addr.TCP); err != nil {
					t.Fatal(err)
				}
				enough := sent.Load() + 1000 + rand.Int64N(2000)
				testkit.Wait(t, "some messages", func() bool { return sent.Load() > enough })
				node.Kill()
				publishers.Wait()
				consumer.Stop()
				<-consumer.StopChan
				node.start()
			}
			t.Logf("%d messages were acknowledged, %d of them not finished yet", len(l.acknowledged), l.missing())
			consumer := newConsumer(t, "orders", "c", 500, func(m *nsq.Message) error {
				l.finish(m)
				return nil
			})
			if err := consumer.ConnectToNSQD(node.addr.TCP); err != nil {
				t.Fatal(err)
			}
			testkit.Wait(t, "all messages", func() bool { return l.missing() == 0 })
		})
	}
}

// publish goes on until the node is gone.
func (l *ledger) publish(address string, sent *atomic.Int64) {
	cfg := nsq.NewConfig()
	cfg.Logger = nil
	p, err := nsq.NewProducer(address, cfg)
	if err != nil {
		return
	}
	defer p.Stop()
	for {
		bodies := make([][]byte, 1+rand.IntN(5))
		for i := range bodies {
			bodies[i] = fmt.Append(nil, sent.Add(1))
		}
		if rand.IntN(5) == 0 {
			bodies = bodies[:1]
			err = p.DeferredPublish("orders", time.Duration(rand.IntN(2000))*time.Millisecond, bodies[0])
		} else {
			err = p.MultiPublish("orders", bodies)
		}
		if err != nil {
			return
		}
		l.mu.Lock()
		for _, b := range bodies {
			l.acknowledged[string(b)] = true
		}
		l.mu.Unlock()
	}
}

// handle requeues a third of the messages, half of those with a delay, and holds some for a while.
func (l *ledger) handle(m *nsq.Message) error {
	switch rand.IntN(12) {
	case 0, 1:
		m.RequeueWithoutBackoff(0)
		return nil
	case 2, 3:
		m.RequeueWithoutBackoff(time.Duration(rand.IntN(1000)) * time.Millisecond)
		return nil
	case 4:
		time.Sleep(10 * time.Millisecond)
	}
	l.finish(m)
	return nil
}

func (l *ledger) finish(m *nsq.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.finished[string(m.Body)] = true
}

func TestFullDiskRejectsDurableMessagesAndRecovers(t *testing.T) {
	long(t)
	dir := smallDisk(t, "400m")
	node := startNode(t, dir, "--gossip-address=", durablePolicy(t, "fsync"))
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=c"), "")
	padding := strings.Repeat("x", 1<<20-10)
	acknowledged := 0
	status, answer := 0, ""
	for ; ; acknowledged++ {
		if status, answer = request(http.MethodPost, node.nsqd("/pub?topic=orders"), strings.NewReader(padding)); status != http.StatusOK {
			break
		}
	}
	if status != http.StatusServiceUnavailable || acknowledged < 50 {
		t.Errorf("after %d messages /pub says %d %s", acknowledged, status, answer)
	}
	// So far only large messages are refused, and any file that the journal frees may end that.
	if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 8<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "the refusal of a small message", func() bool {
		status, _ := request(http.MethodPost, node.nsqd("/pub?topic=orders"), strings.NewReader("x"))
		if status == http.StatusOK {
			acknowledged++
		}
		return status == http.StatusServiceUnavailable
	})
	if status, answer := request(http.MethodGet, node.nsqd("/ping"), nil); status != http.StatusInternalServerError ||
		!strings.Contains(answer, "disk is nearly full") {
		t.Errorf("/ping: %d %s", status, answer)
	}
	producer := testkit.Dial(t, node.addr.TCP)
	producer.Send("PUB orders\n\x00\x00\x00\x01x")
	if a := producer.Answer(); !strings.HasPrefix(a, "E_PUB_FAILED PUB failed") || !strings.Contains(a, "disk is nearly full") {
		t.Errorf("PUB: %s", a)
	}
	var came atomic.Int64
	consumer := newConsumer(t, "orders", "c", 10, func(*nsq.Message) error { came.Add(1); return nil })
	if err := consumer.ConnectToNSQD(node.addr.TCP); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, fmt.Sprintf("%d messages", acknowledged), func() bool { return came.Load() >= int64(acknowledged) })
	testkit.Wait(t, "room for more", func() bool {
		status, _ := request(http.MethodGet, node.nsqd("/ping"), nil)
		return status == http.StatusOK
	})
	post(t, node.nsqd("/pub?topic=orders"), "again")
}

// smallDisk mounts a tmpfs of the given size and returns its path. It skips the test if it cannot, as without root.
func smallDisk(t *testing.T, size string) string {
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size="+size, "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a tmpfs: %v: %s", err, out)
	}
	t.Cleanup(func() { mustRun(t, exec.Command("umount", "--lazy", dir)) })
	return dir
}

func TestJournalCommandsReadStoppedNode(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir(), "--gossip-address=", durablePolicy(t, "fsync"))
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=c"), "")
	post(t, node.nsqd("/mpub?topic=orders"), "one\ntwo\n\xff")
	post(t, node.nsqd("/pub?topic=refunds"), "three")
	if status, _, errOut := nsqmesh("", "journal", "status", "--data-path="+node.dir); status != 1 || !strings.Contains(errOut, "running node") {
		t.Errorf("of a running node: %d %s", status, errOut)
	}
	node.Kill()
	if status, out, errOut := nsqmesh("", "journal", "status", "--data-path="+node.dir); status != 0 || !strings.Contains(out, "orders") || !strings.Contains(out, "refunds") {
		t.Errorf("status: %d\n%s%s", status, out, errOut)
	}
	if status, out, errOut := nsqmesh("", "journal", "verify", "--data-path="+node.dir); status != 0 || out != "4 messages can be read\n" {
		t.Errorf("verify: %d\n%s%s", status, out, errOut)
	}
	status, out, errOut := nsqmesh("", "journal", "export", "--data-path="+node.dir, "orders")
	if status != 0 || strings.Count(out, "\n") != 3 {
		t.Fatalf("export: %d\n%s%s", status, out, errOut)
	}
	var last struct {
		Topic    string
		Channels []string
		Base64   []byte `json:"body_base64"`
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if err := json.Unmarshal([]byte(lines[2]), &last); err != nil || last.Topic != "orders" || len(last.Channels) != 1 || string(last.Base64) != "\xff" {
		t.Errorf("exported %s: %v", lines[2], err)
	}
	logs, _ := filepath.Glob(filepath.Join(node.dir, "journal", "fsync", "log", "*.log"))
	for _, name := range logs {
		content, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile(name, bytes.Replace(content, []byte("two"), []byte("tw0"), 1), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if status, out, errOut := nsqmesh("", "journal", "export", "--data-path="+node.dir); status != 1 || !strings.Contains(out, "three") {
		t.Errorf("export after damage: %d\n%s%s", status, out, errOut)
	}
	for _, args := range []string{"journal", "journal verify", "journal verify orders --data-path=x", "journal compact --data-path=x"} {
		if status, _, _ := nsqmesh("", strings.Fields(args)...); status != 2 {
			t.Errorf("%s: exit status %d, want 2", args, status)
		}
	}
}
