package e2e

import (
	"bufio"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

var (
	memoryFigures = flag.Int("memory-figures", 0, "give the node of TestMemoryFigures this many MB, and ten times as much in messages")
	memoryPolicy  = flag.String("memory-policy", `{"durability":"memory"}`, "the policy of the topics of TestMemoryFigures, in JSON; empty for none")
	memoryNodes   = flag.Int("memory-nodes", 1, "the nodes of TestMemoryFigures; it publishes to the first, and its workers use the last")
	memoryRetry   = flag.Duration("memory-retry", 30*time.Second, "the delay with which the workers of TestMemoryFigures requeue")
)

// TestMemoryFigures measures what docs/limits.md has about a node in a small container.
func TestMemoryFigures(t *testing.T) {
	if *memoryFigures == 0 {
		t.Skip("only with -memory-figures")
	}
	for _, topics := range []int{1, 1000} {
		for _, size := range []int{200, 1 << 20} {
			for _, workers := range []string{"away", "hang", "requeue"} {
				t.Run(fmt.Sprintf("topics=%d,size=%d,%s", topics, size, workers), func(t *testing.T) {
					overload(t, *memoryFigures<<20, topics, size, workers)
				})
			}
		}
	}
}

// overload publishes ten times a node's memory while its workers are in trouble, and then lets sound ones take all.
func overload(t *testing.T, limit, topics, size int, trouble string) {
	nodes := startSmallNodes(t, limit)
	first, last := nodes[0], nodes[len(nodes)-1]
	mostOnDisk := watchDiskUse(t, first.dir)
	if *memoryPolicy != "" {
		post(t, first.lookupd("/policy/change?pattern=t*"), *memoryPolicy)
	}
	for i := range topics {
		post(t, first.nsqd(fmt.Sprint("/topic/create?topic=t", i)), "")
		post(t, first.nsqd(fmt.Sprint("/channel/create?channel=c&topic=t", i)), "")
	}
	stop := func() {}
	if trouble != "away" {
		stop = startWorkers(t, last, topics, func(answers io.Writer, id, _ []byte) {
			if trouble == "requeue" {
				fmt.Fprintf(answers, "REQ %s %d\n", id, memoryRetry.Milliseconds())
			}
		})
	}
	begin := time.Now()
	seen := make([]atomic.Bool, publishNumbered(t, first, topics, size, 10*limit))
	t.Logf("%d messages published in %v", len(seen), time.Since(begin).Round(time.Second))
	if trouble != "away" {
		time.Sleep(25 * time.Second) // for timeouts and retries
	}
	stop()

	var missing atomic.Int64
	missing.Store(int64(len(seen)))
	defer startWorkers(t, last, topics, func(answers io.Writer, id, body []byte) {
		if !seen[numberOf(body)].Swap(true) {
			missing.Add(-1)
		}
		fmt.Fprintf(answers, "FIN %s\n", id)
	})()
	begin = time.Now()
	for before, changedAt := int64(0), begin; missing.Load() > 0; time.Sleep(100 * time.Millisecond) {
		if n := missing.Load(); n != before {
			before, changedAt = n, time.Now()
		} else if time.Since(changedAt) > time.Minute+*memoryRetry {
			t.Fatalf("%d of %d messages were not delivered", n, len(seen))
		}
	}
	peak := 0
	for _, node := range nodes {
		peak = max(peak, node.procValue("status", "VmHWM")<<10)
	}
	t.Logf("all delivered in %v; at most %d MB resident and %d MB on disk", time.Since(begin).Round(time.Second), peak>>20, mostOnDisk.Load()>>20)
	if peak >= limit {
		t.Errorf("a node exceeded its limit of %d MB", limit>>20)
	}
	if published := int64(len(seen) * size); mostOnDisk.Load() > 4*published {
		t.Errorf("the files exceeded four times the %d MB that were published", published>>20)
	}
}

// startSmallNodes starts a mesh whose nodes have a cgroup each.
func startSmallNodes(t *testing.T, limit int) (nodes []*process) {
	flags := []string{"--log-level=warn", "--msg-timeout=20s"}
	for range *memoryNodes {
		within := inMemoryCgroup(t, limit)
		node := newNode(t, t.TempDir(), flags...)
		node.within = within
		node.start()
		nodes, flags = append(nodes, node), append(flags, "--gossip-seed="+node.addr.Gossip)
	}
	waitForNodes(t, len(nodes), nodes...)
	return nodes
}

// watchDiskUse returns the most bytes that the files below a directory have had so far.
func watchDiskUse(t *testing.T, dir string) *atomic.Int64 {
	most := new(atomic.Int64)
	go func() {
		for sleep.For(t.Context(), 2*time.Second) {
			var bytes int64
			_ = filepath.Walk(dir, func(_ string, file fs.FileInfo, err error) error {
				if err == nil { // files come and go
					bytes += file.Size()
				}
				return nil
			})
			most.Store(max(most.Load(), bytes))
		}
	}()
	return most
}

// The bodies of publishNumbered begin like this.
const numberedBody = `{"n":"%09d","padding":"`

func numberOf(body []byte) (n int) {
	for _, digit := range body[len(`{"n":"`):][:9] {
		n = 10*n + int(digit-'0')
	}
	return n
}

// publishNumbered publishes bodies of about the given bytes in all, to each topic in turn, and returns their number.
func publishNumbered(t *testing.T, node *process, topics, size, bytes int) (count int) {
	p := newProducer(t, node.addr.TCP)
	batch := make([][]byte, max(100_000/size, 1))
	for i := range batch {
		batch[i] = []byte(strings.Repeat("x", size-2) + `"}`)
	}
	for round := 0; count*size < bytes; round++ {
		for _, body := range batch {
			_ = fmt.Appendf(body[:0], numberedBody, count)
			count++
		}
		if err := p.MultiPublish(fmt.Sprint("t", round%topics), batch); err != nil {
			t.Fatal(err)
		}
	}
	return count
}

// startWorkers connects a worker with the highest RDY to each topic. A client library would take more CPU than the node.
func startWorkers(t *testing.T, node *process, topics int, handle func(answers io.Writer, id, body []byte)) (stop func()) {
	var conns []net.Conn
	var all sync.WaitGroup
	for i := range topics {
		conn, err := net.Dial("tcp", node.addr.TCP)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
		all.Go(func() {
			in, out := bufio.NewReaderSize(conn, 32<<10), bufio.NewWriter(conn)
			fmt.Fprintf(out, "  V2SUB t%d c\nRDY 2500\n", i)
			for handleFrame(in, out, handle) == nil {
			}
		})
	}
	return func() {
		for _, conn := range conns {
			conn.Close()
		}
		all.Wait()
	}
}

// handleFrame reads one frame, and passes the id and the first bytes of a message to handle.
func handleFrame(in *bufio.Reader, out *bufio.Writer, handle func(answers io.Writer, id, body []byte)) error {
	const messageFrame, idAt, bodyAt, looked = 2, 18, 34, 64
	if in.Buffered() < looked {
		if err := out.Flush(); err != nil {
			return err
		}
	}
	head, err := in.Peek(4)
	if err != nil {
		return err
	}
	size := 4 + int(binary.BigEndian.Uint32(head))
	frame, err := in.Peek(min(size, looked))
	if err != nil {
		return err
	}
	if binary.BigEndian.Uint32(frame[4:]) == messageFrame {
		handle(out, frame[idAt:bodyAt], frame[bodyAt:])
	} else {
		fmt.Fprint(out, "NOP\n") // it may be a heartbeat
	}
	_, err = in.Discard(size)
	return err
}
