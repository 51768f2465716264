package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests cover the read-only tools (topics, channels, nodes, mesh, stat) and shell completion.
func TestListingToolsShowTheMesh(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	var none struct{ Topics []topicRow }
	if runToolJSON(t, nodes[0], "", &none, "topic", "list"); none.Topics == nil {
		t.Error("without topics the JSON has null, want an empty list")
	}
	for i, n := range nodes {
		post(t, n.nsqd("/topic/create?topic=orders"), "")
		post(t, n.nsqd("/channel/create?topic=orders&channel=billing"), "")
		post(t, n.nsqd("/mpub?topic=orders"), strings.Repeat("x\n", 3+i))
	}
	post(t, nodes[1].nsqd("/topic/create?topic=other"), "")
	post(t, nodes[1].nsqd("/channel/pause?topic=orders&channel=billing"), "")
	testkit.Wait(t, "both topics", func() bool {
		return nodes[0].listsProducers("other", nodes[1]) && nodes[0].listsProducers("orders", nodes...)
	})
	testkit.Wait(t, "the pause on both", func() bool { return nodes[0].topic("orders").channel("billing").Paused })

	t.Run("topics", func(t *testing.T) {
		var got struct{ Topics []topicRow }
		runToolJSON(t, nodes[0], "", &got, "topic", "list")
		if len(got.Topics) != 2 || got.Topics[0].Topic != "orders" || got.Topics[0].Messages != 7 || got.Topics[0].Nodes != 2 ||
			got.Topics[0].Backlog != 7 || !slices.Equal(got.Topics[0].Channels, []string{"billing"}) || got.Topics[1].Topic != "other" {
			t.Errorf("got %+v, want orders with 7 messages on 2 nodes and channel billing, then other", got)
		}
		if _, out, _ := runTool(t, nodes[0], "", "topic", "list", "--names", "o*s"); out != "orders\n" {
			t.Errorf("names: %q", out)
		}
		if _, out, _ := runTool(t, nodes[0], "", "topic", "list", "--nsqd-http-address="+nodes[0].addr.HTTP); strings.Count(out, "\n") != 2 ||
			!strings.Contains(out, "orders") {
			t.Errorf("of one node: %q", out)
		}
	})
	t.Run("channels", func(t *testing.T) {
		_, out, _ := runTool(t, nodes[0], "", "channel", "list", "orders")
		if f := strings.Fields(strings.Split(out, "\n")[1]); f[0] != "billing" || f[1] != "7" || f[len(f)-1] != "paused" {
			t.Errorf("got %s, want billing, paused with depth 7", out)
		}
		if strings.Contains(out, "\x1b") {
			t.Error("colours where there is no terminal")
		}
		if status, _, errOut := runTool(t, nodes[0], "", "channel", "list", "nothing"); status != exitFault ||
			!strings.Contains(errOut, "topic nothing is not known") {
			t.Errorf("got exit status %d, stderr: %s", status, errOut)
		}
	})
	t.Run("lag", func(t *testing.T) {
		var got []struct {
			Topic, Channel, Stuck, Why string
			Waiting                    int64
		}
		runToolJSON(t, nodes[0], "", &got, "channel", "lag")
		if len(got) != 1 || got[0].Channel != "billing" || got[0].Waiting != 7 || got[0].Stuck != "paused" || got[0].Why != "paused with 7 messages waiting" {
			t.Errorf("got %+v, want only billing, paused with 7 messages waiting", got)
		}
	})
	t.Run("stat", func(t *testing.T) {
		var got struct{ Rows []statRow }
		runToolJSON(t, nodes[0], "", &got, "stat", "--count=1", "--interval=50ms", "--topic=orders")
		if len(got.Rows) != 2 || got.Rows[1].Channel != "billing" || got.Rows[1].Depth != 7 || got.Rows[1].In != 0 {
			t.Errorf("got %+v, want 2 rows, the second for billing with depth 7 and rate 0", got)
		}
		_, out, _ := runTool(t, nodes[0], "", "stat", "--count=2", "--interval=50ms", "--topic=orders", "--channel=billing")
		lines := strings.Split(out, "\n")
		want := "      0       0 |       7       0       7     0     0 |       0       0            7       0"
		if len(lines) != 5 || !strings.HasPrefix(lines[0], "------rate------+") || lines[2] != want || lines[3] != want {
			t.Errorf("got\n%s\nwant a header and two rows with depth 7", out)
		}
		p := startTool(t, nodes[0], "stat", "--interval=50ms")
		testkit.Wait(t, "two tables", func() bool { return strings.Count(p.out.String(), "TOPIC") >= 2 })
		p.interrupt()
		if status, _, errOut := runTool(t, nodes[0], "", "stat", "--topic=orders", "--channel=nothing"); status != exitFault ||
			!strings.Contains(errOut, "failed to find channel(nothing)") {
			t.Errorf("got exit status %d, stderr: %s", status, errOut)
		}
	})
	t.Run("completion", func(t *testing.T) { checkShellCompletion(t, nodes[0]) })
	t.Run("nodes and mesh", func(t *testing.T) {
		var got struct{ Nodes []nodeRow }
		runToolJSON(t, nodes[0], "", &got, "node", "list")
		if len(got.Nodes) != 2 || got.Nodes[0].Health != "OK" || got.Nodes[0].HTTP == "" || got.Nodes[0].Depth+got.Nodes[1].Depth != 7 {
			t.Errorf("got %+v, want 2 nodes, the first healthy, with a total depth of 7", got)
		}
		var mesh api.Mesh
		runToolJSON(t, nodes[1], "", &mesh, "mesh", "--check", "--expect=2", "--wait=20s")
		if len(mesh.Members) != 2 || !mesh.Agree {
			t.Errorf("got %+v, want 2 members that agree", mesh)
		}
		testkit.Retry(t, func() error { // a member that is slow to answer would be named first
			status, _, errOut := runTool(t, nodes[1], "", "mesh", "--check", "--expect=3", "--wait=100ms")
			if status != exitFault || !strings.Contains(errOut, "2 of 3 members are alive") {
				return fmt.Errorf("got exit status %d, stderr: %s", status, errOut)
			}
			return nil
		})
		nodes[1].Kill()
		testkit.Wait(t, "the death to be known", func() bool {
			status, out, _ := runTool(t, nodes[0], "", "mesh", "--check")
			return status == exitFault && strings.Contains(out, "1 alive")
		})
		if status, _, errOut := runTool(t, nodes[0], "", "topic", "list", "--nsqd-http-address="+nodes[1].addr.HTTP); status != exitFault ||
			!strings.Contains(errOut, "incomplete") {
			t.Errorf("got exit status %d, stderr: %s", status, errOut)
		}
	})
}

// Shells complete commands, flags, topics, channels and nodes, with a command of our name in the path.
func checkShellCompletion(t *testing.T, node *process) {
	scripts := map[string]string{
		"bash": `eval "$(nsqmesh completion bash)"
try() { COMP_WORDS=("$@"); COMP_CWORD=$(($#-1)); _nsqmesh; echo "${COMPREPLY[@]}"; }
try nsqmesh pub --topic =
try nsqmesh pub --topic = ot
`,
		"zsh": `autoload -U compinit; compinit -D; eval "$(nsqmesh completion zsh)"
compadd() { print -r -- $all; }
_files() { print files; }
try() { words=("$@"); CURRENT=$#; _nsqmesh; }
try nsqmesh pub --topic=
try nsqmesh pub --topic=ot
`,
		"fish": `nsqmesh completion fish | source
function try; complete -C (string join ' ' -- $argv) | string replace -r '\t.*' '' | string join ' '; end
try nsqmesh pub --topic=
try nsqmesh pub --topic=ot
`,
	}
	const more = `try nsqmesh to-
try nsqmesh pub --top
try nsqmesh tail or
try nsqmesh help me
try nsqmesh channel pa
try nsqmesh channel pause orders ""
try nsqmesh node drain ""
try nsqmesh completion ""
try nsqmesh policy change orders:b
try nsqmesh policy change orders:billing ret
try nsqmesh -o json message list orders/
`
	for shell, script := range scripts {
		path, err := exec.LookPath(shell)
		if err != nil {
			continue
		}
		want := []string{"orders other", "other", "to-file to-http", "--topic=", "orders", "mesh message", "pause", "billing", "NODES", "bash zsh fish",
			"orders:billing", "retry-delay=", "orders/billing"}
		for i, word := range want[:2] {
			if shell != "bash" { // which has cut it off
				want[i] = "--topic=" + strings.ReplaceAll(word, " ", " --topic=")
			}
		}
		testkit.Retry(t, func() error { // completion waits only a second for a node, and then offers no names
			cmd := exec.Command(path, "-c", script+more)
			cmd.Env = []string{"PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
			p := startCommand(t, node, cmd)
			status, got := p.wait(), p.out.Lines()
			if status != exitOK || !slices.EqualFunc(got, want, offers) {
				return fmt.Errorf("%s ended with %d and offered %q, want %q; %s", shell, status, got, want, p.err.String())
			}
			return nil
		})
	}
}

// offers reports whether a line of completions has the wanted words, in any order. NODES stands for the names of two nodes.
func offers(line, want string) bool {
	words, wanted := strings.Fields(line), strings.Fields(want)
	if want == "NODES" {
		return len(words) == 2 && strings.HasPrefix(words[0], "node-")
	}
	slices.Sort(words)
	slices.Sort(wanted)
	return slices.Equal(words, wanted)
}

// Topics and channels are created, paused, emptied and deleted on all nodes, by way of any.
func TestTopicAndChannelToolsChangeAllNodes(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	do := func(want string, words ...string) {
		t.Helper()
		if status, out, errOut := runTool(t, nodes[1], "", words...); (status == exitOK) != (errOut == "") ||
			!strings.Contains(out+errOut, want) {
			t.Errorf("%v ended with %d: %s%s", words, status, out, errOut)
		}
	}
	do("created topic orders\n", "topic", "create", "orders")
	do("created channel billing of orders on "+nodes[1].addr.HTTP, "channel", "create", "orders", "billing")
	testkit.Wait(t, "the channel on the other node", func() bool {
		return strings.Contains(get(t, nodes[0].lookupd("/channels?topic=orders")), "billing")
	})
	for _, n := range nodes { // each makes the channel with the topic
		post(t, n.nsqd("/mpub?topic=orders"), "1\n2")
	}
	testkit.Wait(t, "both nodes", func() bool { return nodes[1].listsProducers("orders", nodes...) })
	do("paused channel", "channel", "pause", "orders", "billing")
	for _, n := range nodes {
		if c := n.topic("orders").channel("billing"); !c.Paused || c.Depth != 2 {
			t.Errorf("after the pause: %+v", c)
		}
	}
	deferredID := func(n int) string {
		post(t, nodes[n].nsqd("/pub?topic=orders&defer=600000"), "later")
		peeked := get(t, nodes[n].nsqd("/channel/peek?topic=orders&channel=billing&state=deferred"))
		_, rest, _ := strings.Cut(peeked, `"id":"`)
		id, _, _ := strings.Cut(rest, `"`)
		return id
	}
	do("dropped 2 messages", "message", "drop", "orders", "billing", deferredID(0), deferredID(1))
	do("moved 1 message", "message", "move", "orders", "billing", "aside", deferredID(1))
	do("deleted", "topic", "delete", "aside")
	do("emptied", "channel", "empty", "orders", "billing")
	do("unpaused", "channel", "unpause", "orders", "billing")
	for _, n := range nodes {
		if c := n.topic("orders").channel("billing"); c.Paused || c.Depth != 0 {
			t.Errorf("emptied and unpaused: %+v", c)
		}
	}
	do(`"done":"deleted","topic":"orders","channel":"billing"`, "channel", "delete", "orders", "billing", "--json")
	refuses := func(why string, words ...string) {
		t.Helper()
		testkit.Wait(t, why, func() bool { // once all nodes say that it is gone
			_, _, errOut := runTool(t, nodes[1], "", words...)
			return strings.Contains(errOut, why)
		})
	}
	refuses("has no channel billing", "channel", "pause", "orders", "billing")
	do("deleted", "topic", "delete", "orders")
	for _, n := range nodes { // a lookup may still know the name, as on stock NSQ after a delete on the nsqds
		testkit.Wait(t, "a node without the topic", func() bool { return n.topic("orders").Name == "" && !slices.Contains(n.topics(), "orders") })
	}
	refuses("there is no topic refunds", "topic", "empty", "refunds")
}

// A node without an HTTP port gets changes from the other nodes. Only emptying needs a call to each node.
func TestChangesReachANodeWithoutHTTPPort(t *testing.T) {
	t.Parallel()
	first := startNode(t, t.TempDir())
	closed := startNode(t, t.TempDir(), "--http-address=", "--gossip-seed="+first.addr.Gossip)
	waitForNodes(t, 2, first, closed)
	do := func(want int, words ...string) (errOut string) {
		t.Helper()
		status, out, errOut := runTool(t, first, "", words...)
		if status != want {
			t.Fatalf("%v ended with %d, want %d: %s%s", words, status, want, out, errOut)
		}
		return errOut
	}
	if err := newProducer(t, closed.addr.TCP).Publish("orders", []byte("1")); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "the topic in lookups", func() bool { return len(first.producers(lookupPath("orders"))) == 1 })
	do(exitOK, "channel", "create", "orders", "billing")
	do(exitOK, "topic", "pause", "orders")
	testkit.Wait(t, "the pause on the node without the port", func() bool { return strings.Contains(closed.Log.String(), "applied intent of another node") })
	if got, want := do(exitFault, "topic", "empty", "orders"), closed.addr.TCP+" has no HTTP port"; !strings.Contains(got, want) {
		t.Errorf("topic empty said %q, want %q", got, want)
	}
	do(exitOK, "topic", "delete", "orders")
	testkit.Wait(t, "the topic gone from its node", func() bool { return len(closed.producers(lookupPath("orders"))) == 0 })
}

// config show prints a node's options as a config file.
func TestConfigShowPrintsValidConfigFile(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir(), "--msg-timeout=90s", "--log-level=warn", "--node-name=one")
	_, out, errOut := nsqmesh("", "config", "show", "--nsqd-http-address="+node.addr.HTTP)
	for _, line := range []string{`msg_timeout = "1m30s"`, `log_level = "warn"`, `node_name = "one"`} {
		if !strings.Contains(out, line+"\n") {
			t.Errorf("%s is missing: %s%s", line, out, errOut)
		}
	}
	file := filepath.Join(t.TempDir(), "nsqmesh.toml")
	if err := os.WriteFile(file, []byte(out), 0o600); err != nil {
		t.Fatal(err)
	}
	if status, out, errOut := nsqmesh("", "config", "check", file); status != exitOK {
		t.Errorf("config check rejects the output of config show: %s%s", out, errOut)
	}
}
