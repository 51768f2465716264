package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// work is what a node has done since its start, or does for one message.
type work struct{ fsyncs, allocations, writes, bytesWritten float64 }

// workLimits bounds the work of a node without any policy for a message of 1 kB, from its PUB to its FIN. Unlike times, these counts
// hardly depend on the machine's load. A faster disk lets fewer messages share a sync, so those limits leave the most room.
var workLimits = []struct {
	what                     string
	topics, bursts, underWay int
	most                     work
}{
	{"one publish at a time", 1, 2000, 1, work{fsyncs: 1.2, allocations: 50, writes: 4.2, bytesWritten: 4500}},
	{"256 at a time", 1, 100, 256, work{fsyncs: 0.05, allocations: 2, writes: 0.2, bytesWritten: 2800}},
	{"256 at a time to 100 topics", 100, 100, 256, work{fsyncs: 0.05, allocations: 20, writes: 1, bytesWritten: 2800}},
}

// TestCountsGuard checks workLimits. make bench-guard runs it.
func TestCountsGuard(t *testing.T) {
	if !*guard {
		t.Skip("only with -guard")
	}
	for _, c := range workLimits {
		t.Run(c.what, func(t *testing.T) {
			node := startNode(t, t.TempDir())
			load := newTopicLoad(t, []*process{node}, "t", c.topics)
			before := workOf(t, node)
			load.pass(c.bursts, c.underWay)
			after := workOf(t, node)
			check := func(what string, count, most float64) {
				each := count / float64(c.bursts*c.underWay)
				t.Logf("%8.3f %s for a message (limit %v)", each, what, most)
				if each <= 0 || each > most {
					t.Errorf("a message takes %.3f %s, want some, and at most %v", each, what, most)
				}
			}
			check("fsyncs", after.fsyncs-before.fsyncs, c.most.fsyncs)
			check("allocations", after.allocations-before.allocations, c.most.allocations)
			check("writes to files and sockets", after.writes-before.writes, c.most.writes)
			check("bytes written to those", after.bytesWritten-before.bytesWritten, c.most.bytesWritten)
		})
	}
}

func workOf(t *testing.T, node *process) work {
	io, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", node.Cmd.Process.Pid))
	if err != nil {
		t.Skip("only on Linux: ", err)
	}
	counters := string(io) + get(t, node.nsqd("/metrics"))
	counter := func(name string) (n float64) {
		_, rest, _ := strings.Cut(counters, "\n"+name+" ")
		if _, err := fmt.Sscan(rest, &n); err != nil {
			t.Fatalf("read %s: %v", name, err)
		}
		return n
	}
	return work{counter("nsqmesh_fsync_duration_seconds_count"), counter("go_memstats_mallocs_total"), counter("syscw:"), counter("wchar:")}
}
