package e2e

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// costLimits bounds a node's CPU time per message as a multiple of that of the bare broker, both measured in turn on the same machine.
// Beside a node with its default durability, the bare broker syncs too. The ratio depends little on the machine or its load, since only the server's own CPU time counts. The limits are
// at least 1.5 times what a node needs, so that noise passes and a regression fails.
//
// Scenarios that publish a lot get a fresh server. Half of a message's cost there is first-touch page faults, and whether a used
// server has memory to reuse is down to chance.
var costLimits = []struct {
	what  string
	flags []string
	limit map[string]float64 // by durability
	fresh bool
}{
	{"MPUB of 200 messages", []string{"pub", "--seconds=60", "--count=400000"}, limits(2.2, 1.6), true},
	{"consuming those", []string{"sub", "--seconds=60"}, limits(5.5, 1.8), false},
	{"PUB", []string{"pub", "--batch=1", "--pipeline=64", "--seconds=60", "--count=250000"}, limits(1.6, 1.6), true},
	{"consuming these", []string{"sub", "--seconds=60"}, limits(5.5, 1.8), false},
	{"PUB and consuming at 20,000/s", []string{"latency", "--rate=20000", "--seconds=1.5"}, limits(1.2, 1.6), false},
	{"PUB, one at a time", []string{"pub", "--batch=1", "--pipeline=1", "--conns=1", "--seconds=60", "--count=3000"}, limits(1.8, 1.6), false},
}

func limits(byDefault, memory float64) map[string]float64 {
	return map[string]float64{"default": byDefault, "memory": memory}
}

const guardRounds = 5

var guard = flag.Bool("guard", false, "run the guards, which take minutes and want a machine that is not too busy")

// TestCostGuard checks costLimits. make bench-guard runs it.
func TestCostGuard(t *testing.T) {
	if !*guard {
		t.Skip("only with -guard")
	}
	t.Run("default", func(t *testing.T) { checkCosts(t, "default", "") })
	t.Run("memory", func(t *testing.T) { checkCosts(t, "memory", "") })
	t.Run("memory, with users", func(t *testing.T) {
		users := filepath.Join(t.TempDir(), "users")
		_, token, _ := nsqmesh("", "user", "create", "--file="+users, "--token", "bench", "--publish=*", "--consume=*")
		checkCosts(t, "memory", strings.TrimSpace(token), "--auth-file="+users, "--auth-clients")
	})
}

func checkCosts(t *testing.T, durability, token string, flags ...string) {
	flags = append(flags, durabilities(t, "--mem-queue-size=10000000")[durability]...)
	ratios, nodes, bares := make([][]float64, len(costLimits)), make([][]float64, len(costLimits)), make([][]float64, len(costLimits))
	for range guardRounds {
		var node, bare []float64
		t.Run("node", func(t *testing.T) { node = costsOfNode(t, token, flags) })
		t.Run("bare broker", func(t *testing.T) { bare = costsOfBare(t, durability != "memory") })
		if t.Failed() {
			return
		}
		for i := range costLimits {
			nodes[i], bares[i] = append(nodes[i], node[i]), append(bares[i], bare[i])
			ratios[i] = append(ratios[i], node[i]/bare[i])
		}
	}
	for i, c := range costLimits {
		ratio, limit := median(ratios[i]), c.limit[durability]
		t.Logf("%-30s %.2f times a bare broker (limit %.1f; rounds %.2f; CPU %.2f and %.2f us)",
			c.what, ratio, limit, ratios[i], median(nodes[i]), median(bares[i]))
		if ratio > limit {
			t.Errorf("%s: a node needs %.2f times the CPU of a bare broker, more than %.1f", c.what, ratio, limit)
		}
	}
}

func median(rounds []float64) float64 {
	slices.Sort(rounds)
	return rounds[len(rounds)/2]
}

func costsOfNode(t *testing.T, token string, flags []string) []float64 {
	return costsOf(t, token, func(t testing.TB) (string, int) {
		node := startNode(t, t.TempDir(), flags...)
		return node.addr.TCP, node.Cmd.Process.Pid
	})
}

func costsOfBare(t *testing.T, syncs bool) []float64 {
	return costsOf(t, "", func(t testing.TB) (string, int) { return startBare(t, syncs) })
}

// costsOf returns a server's CPU time per message in microseconds, in the order of costLimits.
func costsOf(t *testing.T, token string, start func(testing.TB) (address string, pid int)) (costs []float64) {
	var address string
	var pid int
	for _, c := range costLimits {
		if c.fresh {
			address, pid = start(t)
		}
		f := benchFigures(t, append(c.flags, "--token="+token, "--address="+address, "--pid="+strconv.Itoa(pid))...)
		if f["server_cpu_us_per_message"] <= 0 {
			t.Fatalf("%s cost nothing: %v", c.what, f)
		}
		costs = append(costs, f["server_cpu_us_per_message"])
	}
	return costs
}

// benchFigures runs a scenario of nsqmesh bench.
func benchFigures(t *testing.T, args ...string) map[string]float64 {
	t.Helper()
	status, out, errOut := nsqmesh("", append(append([]string{"bench"}, args...), "--output=json")...)
	var result struct{ Figures map[string]float64 }
	if err := json.Unmarshal([]byte(out), &result); status != exitOK || err != nil {
		t.Fatalf("bench %v: exit status %d, %v, %s", args, status, err, errOut)
	}
	return result.Figures
}

// The bare broker has one queue in memory and delivers it in batches, without topics, timeouts or statistics. If it has a file, it
// appends the bodies that have arrived together, and syncs before it answers. Its cost per message is about the minimum for the protocol on
// this machine, so it is the baseline for a node.

// The variables of the bare broker's process. The second names its file, if it has one.
const (
	bareVariable     = "NSQMESH_TEST_BARE"
	bareFileVariable = "NSQMESH_TEST_BARE_FILE"
)

// TestBareBroker runs the bare broker in the process that startBare starts. Otherwise it is skipped.
func TestBareBroker(t *testing.T) {
	if os.Getenv(bareVariable) == "" {
		t.Skip("runs only in the process that startBare starts")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(l.Addr())
	broker := &bareBroker{}
	broker.change.L = &broker.mu
	if path := os.Getenv(bareFileVariable); path != "" {
		if broker.file, err = os.Create(path); err != nil {
			t.Fatal(err)
		}
	}
	for {
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = broker.serve(c) }()
	}
}

// startBare starts a bare broker and returns its address and process id.
func startBare(t testing.TB, syncs bool) (address string, pid int) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestBareBroker$")
	cmd.Env = append(os.Environ(), bareVariable+"=1")
	if syncs {
		cmd.Env = append(cmd.Env, bareFileVariable+"="+filepath.Join(t.TempDir(), "bodies"))
	}
	cmd.SysProcAttr = testkit.DiesWithParent()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	address, err = bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(address), cmd.Process.Pid
}

type bareMessage struct {
	id   uint64
	body []byte
}

// bareBroker is the queue of all topics and channels.
type bareBroker struct {
	file *os.File // is never read

	mu     sync.Mutex
	change sync.Cond // messages, room of a consumer, or its end
	queue  []bareMessage
	lastID uint64
}

type bareConsumer struct {
	rdy      int
	inFlight map[uint64]bareMessage
	gone     bool
}

func (b *bareBroker) put(bodies [][]byte) {
	b.mu.Lock()
	for _, body := range bodies {
		b.lastID++
		b.queue = append(b.queue, bareMessage{b.lastID, body})
	}
	b.mu.Unlock()
	b.change.Broadcast()
}

// take waits until there are messages and c has room for them. It returns nil when c is gone.
func (b *bareBroker) take(c *bareConsumer, batch []bareMessage) []bareMessage {
	const most = 256
	b.mu.Lock()
	defer b.mu.Unlock()
	for !c.gone && (len(b.queue) == 0 || len(c.inFlight) >= c.rdy) {
		b.change.Wait()
	}
	if c.gone {
		return nil
	}
	n := min(len(b.queue), c.rdy-len(c.inFlight), most)
	batch = append(batch, b.queue[:n]...)
	clear(b.queue[:n])
	if b.queue = b.queue[n:]; len(b.queue) == 0 {
		b.queue = nil
	}
	for _, m := range batch {
		c.inFlight[m.id] = m
	}
	return batch
}

// adjust calls change with the lock held and wakes all consumers.
func (b *bareBroker) adjust(change func()) {
	b.mu.Lock()
	change()
	b.mu.Unlock()
	b.change.Broadcast()
}

func (b *bareBroker) deliver(w io.Writer, c *bareConsumer) error {
	var out []byte
	for batch := b.take(c, nil); len(batch) > 0; batch = b.take(c, batch[:0]) {
		out = out[:0]
		for _, m := range batch {
			out = binary.BigEndian.AppendUint32(out, uint32(4+8+2+16+len(m.body)))
			out = append(out, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1)
			out = hex.AppendEncode(out, binary.BigEndian.AppendUint64(nil, m.id))
			out = append(out, m.body...)
		}
		if _, err := w.Write(out); err != nil {
			return err
		}
	}
	return nil
}

// bareConn collects commands until its read buffer is empty, and then executes them together.
type bareConn struct {
	net.Conn
	in       *bufio.Reader
	out      []byte
	broker   *bareBroker
	consumer *bareConsumer
	bodies   [][]byte
	record   []byte // for the broker's file
	finished []uint64
}

func (b *bareBroker) serve(raw net.Conn) error {
	defer raw.Close()
	c := &bareConn{Conn: raw, in: bufio.NewReaderSize(raw, 64<<10), broker: b, consumer: &bareConsumer{inFlight: map[uint64]bareMessage{}}}
	defer b.adjust(func() { c.consumer.gone = true })
	if _, err := c.in.Discard(len("  V2")); err != nil {
		return err
	}
	for {
		line, err := c.in.ReadSlice('\n')
		if err == nil {
			err = c.command(string(line[:len(line)-1]))
		}
		if err == nil && c.in.Buffered() == 0 {
			err = c.act()
		}
		if err != nil {
			return err
		}
	}
}

func (c *bareConn) command(line string) error {
	switch {
	case strings.HasPrefix(line, "FIN "):
		id, err := strconv.ParseUint(line[len("FIN "):], 16, 64)
		c.finished = append(c.finished, id)
		return err
	case strings.HasPrefix(line, "PUB "):
		body, err := c.body()
		c.bodies = append(c.bodies, body)
		c.answer("OK")
		return err
	case strings.HasPrefix(line, "MPUB "):
		body, err := c.body()
		for rest := body[min(4, len(body)):]; len(rest) > 4; {
			end := 4 + binary.BigEndian.Uint32(rest)
			c.bodies = append(c.bodies, rest[4:end])
			rest = rest[end:]
		}
		c.answer("OK")
		return err
	case line == "IDENTIFY":
		_, err := c.body()
		c.answer(`{"max_rdy_count":2500}`)
		return err
	case strings.HasPrefix(line, "SUB "):
		c.answer("OK")
		err := c.act()
		go func() { _ = c.broker.deliver(c, c.consumer) }()
		return err
	case strings.HasPrefix(line, "RDY "):
		n, err := strconv.Atoi(line[len("RDY "):])
		c.broker.adjust(func() { c.consumer.rdy = n })
		return err
	}
	return errors.New("unknown command " + line)
}

func (c *bareConn) body() ([]byte, error) {
	size := make([]byte, 4)
	if _, err := io.ReadFull(c.in, size); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size))
	_, err := io.ReadFull(c.in, body)
	return body, err
}

func (c *bareConn) answer(data string) {
	c.out = binary.BigEndian.AppendUint32(c.out, uint32(4+len(data)))
	c.out = append(c.out, 0, 0, 0, 0)
	c.out = append(c.out, data...)
}

// store writes the collected bodies to the broker's file, if it has one, and syncs it.
func (c *bareConn) store() error {
	if c.broker.file == nil {
		return nil
	}
	c.record = c.record[:0]
	for _, body := range c.bodies {
		c.record = append(c.record, body...)
	}
	if _, err := c.broker.file.Write(c.record); err != nil {
		return err
	}
	return c.broker.file.Sync()
}

func (c *bareConn) act() error {
	if len(c.bodies) > 0 {
		if err := c.store(); err != nil {
			return err
		}
		c.broker.put(c.bodies)
		c.bodies = c.bodies[:0]
	}
	if len(c.finished) > 0 {
		c.broker.adjust(func() {
			for _, id := range c.finished {
				delete(c.consumer.inFlight, id)
			}
		})
		c.finished = c.finished[:0]
	}
	if len(c.out) == 0 {
		return nil
	}
	_, err := c.Write(c.out)
	c.out = c.out[:0]
	return err
}
