package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// takeAll takes n messages of a topic with tail, on a channel that stays.
func takeAll(t testing.TB, node *process, topic string, n int) []string {
	t.Helper()
	status, out, errOut := runTool(t, node, "", "tail", "--channel=drain", "--consume", "-n", strconv.Itoa(n), topic)
	if status != exitOK {
		t.Fatalf("tail ended with %d: %s", status, errOut)
	}
	return strings.Split(strings.TrimSuffix(out, "\n"), "\n")
}

func TestPub(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir(), "--max-msg-size=1000")
	t.Run("a huge cell is refused by the limit of the node", func(t *testing.T) {
		_, _, errOut := runTool(t, node, "a,b\n1,"+strings.Repeat("x", 2<<20), "pub", "huge", "--format=csv")
		wantWords(t, errOut, "the node's --max-msg-size is")
	})
	t.Run("a refused --message is no input", func(t *testing.T) {
		status, _, errOut := runTool(t, node, "", "pub", "huge", "-m", strings.Repeat("x", 1001))
		if status == 0 || strings.Contains(errOut, "standard input") {
			t.Errorf("got status %d and %q", status, errOut)
		}
	})
	t.Run("lines of standard input", func(t *testing.T) {
		var s pubSummary
		runToolJSON(t, node, "one\n\ntwo\nthree", &s, "pub", "--topic=lines")
		if s.Messages != 3 || s.Bytes != 11 || s.Empty != 1 || s.MaybeDuplicate != 0 || s.Nodes[node.addr.TCP] != 3 {
			t.Errorf("got %+v, want 3 messages of 11 bytes on this node and 1 empty line", s)
		}
		if got, want := takeAll(t, node, "lines", 3), []string{"one", "two", "three"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
	t.Run("duplicates that the topic leaves out", func(t *testing.T) {
		post(t, node.nsqd("/policy/set?pattern=once"), `{"dedupe":"body"}`)
		post(t, node.nsqd("/topic/create?topic=once"), "")
		post(t, node.nsqd("/mpub?topic=once"), "a\na")
		_, _, summary := runTool(t, node, "a\nb\nb\nc", "pub", "once", "--nsqd-tcp-address="+node.addr.TCP)
		if !strings.Contains(summary, "sent 4 messages") || !strings.Contains(summary, "left out 2 duplicates") {
			t.Errorf("got %q, want 4 messages with 2 duplicates", summary)
		}
	})
	t.Run("a table, up to its fault", func(t *testing.T) {
		status, _, errOut := runTool(t, node, "id;name\r\n1;\"a\nb\"\r\n2\r\n", "pub", "table", "--format=CSV", "--quiet")
		if status != exitFault || !strings.Contains(errOut, "line 4: the row has only 1 of 2") || !strings.Contains(errOut, "before it: 1 message") {
			t.Errorf("exit status %d, %s", status, errOut)
		}
		if got := takeAll(t, node, "table", 1); got[0] != `{"id":"1","name":"a\nb"}` {
			t.Errorf("got %q", got)
		}
	})
	t.Run("files, in order, to a node by name", func(t *testing.T) {
		dir := t.TempDir()
		var want []string
		for _, name := range []string{"a", "b"} {
			var text strings.Builder
			for i := range 3000 {
				want = append(want, fmt.Sprintf("%s%d", name, i))
				fmt.Fprintf(&text, "%s%d\n", name, i)
			}
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text.String()), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		status, out, errOut := runTool(t, node, "", "pub", "files", "--nsqd-tcp-address="+node.addr.TCP,
			filepath.Join(dir, "a"), filepath.Join(dir, "b"))
		if status != exitOK || out != "" || !strings.Contains(errOut, "published 6,000 messages") {
			t.Errorf("ended with %d: %q, %q", status, out, errOut)
		}
		if got := takeAll(t, node, "files", 6000); !slices.Equal(got, want) {
			t.Errorf("got other messages, or in another order: %.200q", got)
		}
	})
	t.Run("a message that is too large is found among others", func(t *testing.T) {
		status, _, errOut := runTool(t, node, "1\n2\n"+strings.Repeat("x", 1001)+"\n4\n", "pub", "--topic=large")
		if status != exitFault || !strings.Contains(errOut, "message 3 (1001 B): E_BAD_MESSAGE") || !strings.Contains(errOut, "published 2 messages") {
			t.Errorf("got exit status %d, stderr: %s", status, errOut)
		}
		if got, want := takeAll(t, node, "large", 2), []string{"1", "2"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
	t.Run("a rate", func(t *testing.T) {
		var s pubSummary
		runToolJSON(t, node, strings.Repeat("x\n", 40), &s, "pub", "--topic=slow", "--rate=100")
		if s.Seconds < 0.3 {
			t.Errorf("40 messages at 100 a second took %v s, want 0.3 or more", s.Seconds)
		}
	})
	t.Run("deferred", func(t *testing.T) {
		runToolJSON(t, node, "a\nb\n", new(pubSummary), "pub", "--topic=later", "--defer=1h")
		post(t, node.nsqd("/channel/create?topic=later&channel=c"), "")
		testkit.Wait(t, "two deferred messages", func() bool { return node.topic("later").channel("c").Deferred == 2 })
	})
	t.Run("what was read before Ctrl-C is published", func(t *testing.T) {
		p := startTool(t, node, "pub", "--topic=cut", "--rate=5")
		fmt.Fprint(p.in, strings.Repeat("1\n", 2000)) // less than a pipe holds: read at once
		testkit.Wait(t, "the first message", func() bool { return node.topic("cut").MessageCount > 0 })
		p.interrupt()
		if n := node.topic("cut").MessageCount; n != 2000 || !strings.Contains(p.err.String(), "interrupted") {
			t.Errorf("%d messages; %s", n, p.err.String())
		}
	})
}

func TestInterruptedPubReportsFileOffset(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir())
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(strings.Repeat("1234\n", 100000)), 0o600); err != nil {
		t.Fatal(err)
	}
	p := startTool(t, node, "pub", "--topic=file", "--rate=20", file)
	testkit.Wait(t, "the first message", func() bool { return node.topic("file").MessageCount > 0 })
	p.signal(syscall.SIGINT)
	if status := p.wait(); status != exitFault {
		t.Errorf("ended with %d", status)
	}
	n := node.topic("file").MessageCount
	if n == 0 || n == 100000 || !strings.Contains(p.err.String(), fmt.Sprintf("interrupted: what is left begins at %s, byte %d\n", file, 5*n)) {
		t.Errorf("%d messages; %s", n, p.err.String())
	}
}

func TestPubFailsOver(t *testing.T) {
	long(t)
	nodes := startMesh(t, 2)
	t.Run("from a node that is down", func(t *testing.T) {
		status, _, errOut := runTool(t, nodes[0], "x\n", "pub", "--topic=down", "--nsqd-tcp-address=127.0.0.1:1",
			"--nsqd-tcp-address="+nodes[1].addr.TCP)
		if status != exitOK || !strings.Contains(errOut, "127.0.0.1:1 does not take messages") {
			t.Errorf("got exit status %d, stderr: %s", status, errOut)
		}
		if nodes[1].topic("down").MessageCount != 1 {
			t.Error("the message is not there")
		}
	})
	t.Run("to every node", func(t *testing.T) {
		var s pubSummary
		runToolJSON(t, nodes[0], "x\ny\n", &s, "pub", "--topic=every", "--all", "--nsqd-tcp-address="+nodes[0].addr.TCP,
			"--nsqd-tcp-address="+nodes[1].addr.TCP)
		if s.Messages != 2 || nodes[0].topic("every").MessageCount != 2 || nodes[1].topic("every").MessageCount != 2 {
			t.Errorf("got %+v, want 2 messages, stored on both nodes", s)
		}
	})
	t.Run("when all are down", func(t *testing.T) {
		status, _, errOut := runTool(t, nodes[0], "x\n", "pub", "--topic=down", "--nsqd-tcp-address=127.0.0.1:1", "--retry=300ms")
		if status != exitFault || !strings.Contains(errOut, "no node takes messages") || strings.Count(errOut, "does not take") != 1 {
			t.Errorf("got exit status %d, stderr: %s", status, errOut)
		}
	})
	t.Run("from a node that says nothing any more", func(t *testing.T) {
		p := startTool(t, nodes[0], "pub", "--topic=mute", "--nsqd-tcp-address="+nodes[1].addr.TCP, "--nsqd-tcp-address="+nodes[0].addr.TCP)
		fmt.Fprintln(p.in, "1")
		testkit.Wait(t, "the first message", func() bool { return nodes[1].topic("mute").MessageCount == 1 })
		nodes[1].hang()
		const second = "the second" // the first one comes too if the node hung just before its OK
		fmt.Fprintln(p.in, second)
		testkit.Wait(t, "the second one elsewhere", func() bool { return nodes[0].topic("mute").MessageBytes >= int64(len(second)) })
		nodes[1].Signal(syscall.SIGCONT)
		p.interrupt()
		if !strings.Contains(p.err.String(), "published 2 messages") || !strings.Contains(p.err.String(), "up to 1 message may be there twice") {
			t.Errorf("unexpected stderr: %s", p.err.String())
		}
	})
	t.Run("from a node that is killed", func(t *testing.T) {
		const total = 20_000
		post(t, nodes[1].nsqd("/topic/create?topic=killed"), "")
		p := startTool(t, nodes[0], "pub", "--topic=killed", "--nsqd-tcp-address="+nodes[1].addr.TCP, "--nsqd-tcp-address="+nodes[0].addr.TCP)
		for i := range total {
			if i == total/2 {
				testkit.Wait(t, "half of the messages", func() bool { return nodes[1].topic("killed").MessageCount == total/2 })
				nodes[1].Kill()
			}
			fmt.Fprintf(p.in, "%d\n", i)
		}
		p.in.Close()
		if status := p.wait(); status != exitOK {
			t.Fatalf("ended with %d: %s", status, p.err.String())
		}
		if n := nodes[0].topic("killed").MessageCount; n < total/2 {
			t.Errorf("the other node took %d messages, want the remaining %d", n, total/2)
		}
		if !strings.Contains(p.err.String(), "on "+nodes[0].addr.TCP+" and "+nodes[1].addr.TCP) && !strings.Contains(p.err.String(), "on "+nodes[1].addr.TCP+" and "+nodes[0].addr.TCP) {
			t.Errorf("the summary does not tell where they are: %s", p.err.String())
		}
	})
}
