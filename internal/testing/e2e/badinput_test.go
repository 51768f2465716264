package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// badInput returns invalid byte streams by name, each for one connection.
func badInput() map[string][]byte {
	random := rand.New(rand.NewPCG(1, 2))
	noise := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(random.Uint32())
		}
		return b
	}
	return map[string][]byte{
		"random bytes":                  noise(10_000),
		"random bytes behind the magic": append([]byte("  V2"), noise(10_000)...),
		"random bytes of the old magic": append([]byte("  V1"), noise(10_000)...),
		"random lines":                  append([]byte("  V2"), bytes.ReplaceAll(noise(10_000), []byte{0}, []byte("\n"))...),
		"half a magic":                  []byte("  "),
		"an unknown magic":              []byte("  V9"),
		"nothing but zeros":             make([]byte, 10_000),
		"HTTP":                          []byte("GET /ping HTTP/1.1\r\nHost: x\r\n\r\n"),
		"a line without an end":         append([]byte("  V2"), bytes.Repeat([]byte("x"), 1<<20)...),
		"an oversized body":             []byte("  V2PUB calm\n\x7f\xff\xff\xff"),
		"a negative body":               []byte("  V2PUB calm\n\xff\xff\xff\xff"),
		"an empty body":                 []byte("  V2PUB calm\n\x00\x00\x00\x00"),
		"a body that is cut":            []byte("  V2PUB calm\n\x00\x00\x00\x64half"),
		"an oversized batch":            []byte("  V2MPUB calm\n\x7f\xff\xff\xff\x00\x00\x00\x01"),
		"a batch of too many":           []byte("  V2MPUB calm\n\x00\x00\x00\x08\x7f\xff\xff\xff\x00\x00\x00\x01"),
		"a batch of a negative number":  []byte("  V2MPUB calm\n\x00\x00\x00\x08\xff\xff\xff\xff\x00\x00\x00\x01"),
		"a batch with a negative body":  []byte("  V2MPUB calm\n\x00\x00\x00\x08\x00\x00\x00\x01\xff\xff\xff\xff"),
		"a batch that is cut":           []byte("  V2MPUB calm\n\x00\x00\x00\x64\x00\x00\x00\x02\x00\x00\x00\x01a"),
		"an oversized IDENTIFY":         []byte("  V2IDENTIFY\n\x7f\xff\xff\xff{"),
		"an IDENTIFY of nonsense":       []byte("  V2IDENTIFY\n\x00\x00\x00\x02[}"),
		"an IDENTIFY that is deep":      append([]byte("  V2IDENTIFY\n\x00\x01\x00\x00"), bytes.Repeat([]byte("["), 1<<16)...),
		"an oversized registration":     []byte("  V1IDENTIFY\n\x7f\xff\xff\xff{"),
		"a negative registration":       []byte("  V1IDENTIFY\n\xff\xff\xff\xff{"),
		"a consumer of a bad name":      []byte("  V2SUB ca/lm x\n"),
		"a FIN of nothing":              []byte("  V2FIN 0123456789abcdef\nFIN\nRDY -1\nRDY 99999999999999999999\n"),
		"a SUB that goes at once":       []byte("  V2SUB calm#ephemeral gone#ephemeral\nRDY 100\n"),
	}
}

// bystander is a publisher and a consumer that other clients of their node must not affect.
type bystander struct {
	t     testing.TB
	worst time.Duration
	stop  chan struct{}
	once  sync.Once
	done  sync.WaitGroup
}

func startBystander(t testing.TB, node *process) *bystander {
	t.Helper()
	c := &bystander{t: t, stop: make(chan struct{})}
	got := make(chan string, 10)
	consumer := newConsumer(t, "calm", "c", 10, func(m *nsq.Message) error {
		got <- string(m.Body)
		return nil
	})
	producer := newProducer(t, node.addr.TCP)
	if err := consumer.ConnectToNSQD(node.addr.TCP); err != nil {
		t.Fatal(err)
	}
	c.done.Go(func() { c.run(producer, got) })
	return c
}

func (c *bystander) run(producer *nsq.Producer, got <-chan string) {
	for n := 0; ; n++ {
		select {
		case <-c.stop:
			c.t.Logf("another client sent and got %d messages, the slowest in %v", n, c.worst)
			return
		case <-time.After(time.Millisecond):
		}
		begin := time.Now()
		if err := producer.Publish("calm", []byte(strconv.Itoa(n))); err != nil {
			c.t.Errorf("another client cannot publish: %v", err)
			return
		}
		select {
		case body := <-got:
			if body != strconv.Itoa(n) {
				c.t.Errorf("another client got %q, want %d", body, n)
				return
			}
		case <-time.After(patience):
			c.t.Error("another client gets nothing any more")
			return
		}
		c.worst = max(c.worst, time.Since(begin))
	}
}

func (c *bystander) end() {
	c.once.Do(func() { close(c.stop) })
	c.done.Wait()
}

func TestBadInputDoesNotAffectOtherClients(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir())
	client := startBystander(t, node)
	t.Cleanup(client.end)
	addresses := map[string]string{
		"nsqd": node.addr.TCP, "nsqd HTTP": node.addr.HTTP, "lookupd": node.addr.LookupTCP, "lookupd HTTP": node.addr.LookupHTTP,
		"gossip": node.addr.Gossip, "cluster": node.addr.Cluster,
	}
	before := node.goroutines()
	for where, address := range addresses {
		for name, input := range badInput() {
			t.Run(where+": "+name, func(t *testing.T) { sendBytes(t, address, input) })
		}
	}
	for name, input := range badInput() {
		t.Run("gossip, a datagram: "+name, func(t *testing.T) { sendDatagram(t, node.addr.Gossip, input) })
	}
	testkit.Wait(t, "the goroutines of the connections to end", func() bool { return node.goroutines() <= before+goroutineSlack })
}

// sendBytes sends input, closes its side of the connection, and waits for the node to close the other.
func sendBytes(t *testing.T, address string, input []byte) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(patience))
	if _, err := conn.Write(input); err != nil {
		return // the node may hang up first
	}
	_ = conn.(*net.TCPConn).CloseWrite()
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the node kept the connection open after the client closed it")
	}
}

func sendDatagram(t *testing.T, address string, input []byte) {
	conn, err := net.Dial("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = conn.Write(input[:min(len(input), 60_000)])
}

const goroutineSlack = 20 // the normal variation in the number of goroutines

// goroutines returns the number of goroutines in the node.
func (p *process) goroutines() (n int) {
	p.t.Helper()
	head := get(p.t, p.nsqd("/debug/pprof/goroutine?debug=1"))
	if _, err := fmt.Sscanf(head, "goroutine profile: total %d", &n); err != nil {
		p.t.Fatal(err)
	}
	return n
}

// memory returns the node's heap and resident size in MiB after a garbage collection. The resident size is 0 where the system does
// not report it, and meaningless with the race detector.
func (p *process) memory() (heap, resident int) {
	p.t.Helper()
	post(p.t, p.nsqd("/debug/freememory"), "")
	var all struct {
		Memory struct {
			InUse int `json:"heap_in_use_bytes"`
		}
	}
	if err := json.Unmarshal([]byte(get(p.t, p.nsqd("/stats?format=json&include_clients=false"))), &all); err != nil {
		p.t.Fatal(err)
	}
	return all.Memory.InUse >> 20, p.resident()
}

// resident returns the MB that the process has in memory now, or 0 where that is not known.
func (p *process) resident() (resident int) {
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid)); err == nil && !raceDetector() {
		_, rest, _ := strings.Cut(string(status), "VmRSS:")
		_, _ = fmt.Sscan(rest, &resident)
	}
	return resident >> 10
}

func raceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestSilentConnectionsDoNotAffectOtherClients(t *testing.T) {
	long(t)
	node := startNode(t, t.TempDir())
	client := startBystander(t, node)
	t.Cleanup(client.end)
	report := func(n int) (heap, resident int) {
		heap, resident = node.memory()
		t.Logf("%d silent connections: heap %d MiB, resident %d MiB, %d goroutines", n, heap, resident, node.goroutines())
		return heap, resident
	}

	goroutines := node.goroutines()
	heap, resident := report(0)
	silent := openSilent(t, 3000, node.addr.TCP, node.addr.LookupTCP)
	testkit.Wait(t, "connections that are served", func() bool { return node.goroutines() >= goroutines+len(silent)-goroutineSlack })
	report(len(silent))
	rest := silent[len(silent)-len(silent)/10:]
	for _, conn := range silent[:len(silent)-len(rest)] {
		conn.Close()
	}
	testkit.Wait(t, "goroutines that end", func() bool { return node.goroutines() <= goroutines+2*len(rest)+goroutineSlack })
	if h, r := report(len(rest)); h > heap+memorySlack || r > resident+memorySlack {
		t.Errorf("got heap %d MiB, resident %d MiB, want at most %d and %d", h, r, heap+memorySlack, resident+memorySlack)
	}

	client.end()
	t.Logf("stopped in %v, while there are silent connections", node.stop())
}

const memorySlack = 48 // MiB

// openSilent opens n connections that say nothing, or half as many as this process may have.
func openSilent(t *testing.T, n int, addresses ...string) (all []net.Conn) {
	t.Cleanup(func() {
		for _, conn := range all {
			conn.Close()
		}
	})
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	for i := range min(n, int(files.Cur/2)) {
		conn, err := net.DialTimeout("tcp", addresses[i%len(addresses)], patience)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.(*net.TCPConn).SetLinger(0) // leaves nothing behind in the system
		all = append(all, conn)
	}
	return all
}
