package e2e

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var letterFigures = flag.Bool("letter-figures", false, "run TestLetterFigures, which takes some minutes and wants a machine that is not busy")

// TestLetterFigures measures what docs/appendix/measurements.md has about dead letters.
func TestLetterFigures(t *testing.T) {
	if !*letterFigures {
		t.Skip("only with -letter-figures")
	}
	const rounds, batch = 3, 1000
	nodes := startMesh(t, 3, inMemory(t), "--log-level=warn")
	runToolJSON(t, nodes[0], "", new(any), "policy", "change", "t", "max-attempts=1", "dead-letter-topic=dead")
	commands := []string{"errors", "list --newest"}
	stored := 0
	for _, size := range []int{25_000, 250_000} {
		for ; stored < size; stored += batch {
			giveUp(t, nodes[stored/batch%len(nodes)], batch)
		}
		testkit.Wait(t, "all letters", func() bool {
			var depth int
			for _, node := range nodes {
				depth += int(node.topic("dead").Depth)
			}
			return depth == size
		})
		figures := make([][4][]float64, len(commands))
		for range rounds { // the commands take turns, because the speed of a machine changes
			for i, command := range commands {
				for column, value := range measureLetterCommand(t, nodes, command) {
					figures[i][column] = append(figures[i][column], value)
				}
			}
		}
		for i, f := range figures {
			t.Logf("| %d | `%s` | %.2f s | %.2f s | %.2f s | %.0f MB |", size, commands[i], median(f[0]), median(f[1]), median(f[2]), median(f[3]))
		}
	}
}

// giveUp publishes n jobs of 200 bytes to a node, and fails them there.
func giveUp(t *testing.T, node *process, n int) {
	post(t, node.nsqd("/mpub?topic=t"), strings.Repeat(strings.Repeat("x", 200)+"\n", n))
	for worker := newReceiver(t, node); n > 0 && !t.Failed(); {
		receipts := worker.receive("topic=t&wait=20s&max=1000")
		worker.call("/fail?error=charge+order+4711:+connection+refused", strings.Join(receipts, "\n"), new(any))
		n -= len(receipts)
	}
}

// measureLetterCommand returns the seconds that a command takes, those of the nodes' CPU and of its own, and its MB.
func measureLetterCommand(t *testing.T, nodes []*process, command string) [4]float64 {
	begin, cpu := time.Now(), cpuOf(t, nodes)
	p := startTool(t, nodes[0], strings.Fields("dead-letter "+command+" t")...)
	var kB int // the peak in the command's rusage would include the memory of this process
	testkit.Poll(10*time.Minute, 10*time.Millisecond, func() bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
		_, peak, isRunning := strings.Cut(string(status), "VmHWM:")
		_, _ = fmt.Sscan(peak, &kB)
		return !isRunning
	})
	if p.wait() != 0 {
		t.Fatal(p.err.String())
	}
	state := p.cmd.ProcessState
	return [4]float64{
		time.Since(begin).Seconds(), (cpuOf(t, nodes) - cpu).Seconds(),
		(state.UserTime() + state.SystemTime()).Seconds(), float64(kB >> 10),
	}
}
