package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/syserr"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// startOnSmallDisks starts three nodes with the channel jobs/c, each on a disk of 16 MB.
func startOnSmallDisks(t *testing.T, more ...string) []*process {
	var nodes []*process
	for range 3 {
		flags := append(fixedPorts(t), more...)
		if len(nodes) > 0 {
			flags = append(flags, "--gossip-seed="+nodes[0].addr.Gossip)
		}
		nodes = append(nodes, startNode(t, smallDisk(t, "16m"), flags...))
	}
	waitForNodes(t, 3, nodes...)
	for _, node := range nodes {
		post(t, node.nsqd("/topic/create?topic=jobs"), "")
		post(t, node.nsqd("/channel/create?topic=jobs&channel=c"), "")
	}
	return nodes
}

// consumeByLookups waits until go-nsq has got all the jobs with these names.
func consumeByLookups(t *testing.T, at *process, acknowledged map[string]bool) {
	t.Logf("%d messages were acknowledged", len(acknowledged))
	var mu sync.Mutex
	consumer := newConsumer(t, "jobs", "c", 100, func(m *nsq.Message) error {
		mu.Lock()
		defer mu.Unlock()
		delete(acknowledged, strings.TrimSpace(string(m.Body)))
		return nil
	})
	if err := consumer.ConnectToNSQLookupd(at.addr.LookupHTTP); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "all acknowledged messages", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(acknowledged) == 0
	})
}

func TestBacklogThatFillsAllDisksSurvivesARestart(t *testing.T) {
	long(t)
	fitsOneDisk := map[string]int{"memory": 1600, "default": 1200} // a journal leaves a reserve of 4 MB
	for name, flags := range durabilities(t, "--mem-queue-size=200") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			restartOnFullDisks(t, startOnSmallDisks(t, flags...), fitsOneDisk[name])
		})
	}
}

func restartOnFullDisks(t *testing.T, nodes []*process, fitsOneDisk int) {
	const size = 10_000
	acknowledged := map[string]bool{}
	fill := func(node *process) {
		for producer := newProducer(t, node.addr.TCP); ; {
			name := fmt.Sprint(node.addr.TCP, "-", len(acknowledged))
			if producer.Publish("jobs", fmt.Appendf(nil, "%-*s", size, name)) != nil {
				return
			}
			acknowledged[name] = true
		}
	}
	for _, node := range nodes {
		fill(node)
	}
	if len(acknowledged) < 2*fitsOneDisk {
		t.Fatalf("three disks have taken only %d messages", len(acknowledged))
	}
	testkit.Retry(t, func() error {
		fill(nodes[0]) // a journal may have freed some room since
		if status, out, _ := runTool(t, nodes[0], "", "status"); status == 0 || !strings.Contains(out, "so it refuses the topic jobs") {
			return fmt.Errorf("status ends with %d:\n%s", status, out)
		}
		if metrics := get(t, nodes[0].nsqd("/metrics")); !strings.Contains(metrics, `nsqmesh_disk_refusing{topic="jobs"} 1`) {
			return errors.New("no gauge names the refused topic")
		}
		return nil
	})

	for _, node := range nodes {
		node.stop()
	}
	for _, node := range nodes {
		node.start()
	}
	consumeByLookups(t, nodes[0], acknowledged)
	for _, node := range nodes {
		if status, answer := request(http.MethodPost, node.nsqd("/pub?topic=jobs"), strings.NewReader("again")); status != http.StatusOK {
			t.Errorf("an emptied node answers %d %s", status, answer)
		}
	}
}

func TestStopOnAFilledDiskMovesItsMessagesToTheOtherNodes(t *testing.T) {
	long(t)
	nodes := startOnSmallDisks(t, inMemory(t))
	acknowledged := map[string]bool{}
	for _, node := range nodes {
		var batch [][]byte
		for range 1500 {
			name := fmt.Sprint(len(acknowledged))
			batch, acknowledged[name] = append(batch, fmt.Appendf(nil, "%-500s", name)), true
		}
		if err := newProducer(t, node.addr.TCP).MultiPublish("jobs", batch); err != nil {
			t.Fatal(err)
		}
	}
	full := nodes[0]
	if status, out, errOut := runTool(t, full, "", "mesh", "--check", "--expect=3", "--wait="+patience.String()); status != 0 {
		t.Fatal(out, errOut)
	}
	filler := filepath.Join(full.dir, "other-program")
	if err := os.WriteFile(filler, make([]byte, 16<<20), 0o600); !syserr.NoSpace(err) {
		t.Fatalf("got %v, want a full disk", err)
	}
	full.Signal(syscall.SIGTERM)
	full.Await()
	wantWords(t, full.Log.String(), "trying to move the unsaved messages", "all messages were saved or moved", "lost=0")
	for _, node := range nodes[1:] { // they still have the room for that
		node.stop()
		node.start()
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	full.start() // the node's own files may have freed a few blocks for messages
	consumeByLookups(t, nodes[1], acknowledged)
}

func TestStatusWarnsOfAStopWithoutRoom(t *testing.T) {
	long(t)
	node := startNode(t, smallDisk(t, "2m"), inMemory(t))
	post(t, node.nsqd("/mpub?topic=jobs"), strings.Repeat(strings.Repeat("x", 10_000)+"\n", 300))
	const warning = "a stop would lose messages"
	if status, out, _ := runTool(t, node, "", "status"); status != 0 || !strings.Contains(out, warning) {
		t.Errorf("with more in memory than the disk holds, status ends with %d:\n%s", status, out)
	}
	post(t, node.nsqd("/topic/empty?topic=jobs"), "")
	if _, out, _ := runTool(t, node, "", "status"); strings.Contains(out, warning) {
		t.Errorf("without messages, status says:\n%s", out)
	}
}
