package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// succeed runs a command that must work, and returns all that it printed.
func succeed(t *testing.T, node *process, args ...string) string {
	t.Helper()
	status, out, errOut := runTool(t, node, "", args...)
	if status != exitOK {
		t.Fatalf("%q ended with %d: %s%s", args, status, out, errOut)
	}
	return out + errOut
}

func wantWords(t *testing.T, text string, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(text, w) {
			t.Errorf("missing %q in:\n%s", w, text)
		}
	}
}

// A newcomer reads page after page and tries the commands on a mesh with traffic, up to the first one that removes or consumes something.
func TestFirstCommandsOfTheDocsLoseNoMessage(t *testing.T) {
	long(t)
	root, _ := filepath.Abs("../../..")
	sink := strings.TrimPrefix(newSink(t, 500).URL, "http://") // for the other hosts of the examples, which no test may call
	mesh := &pageMesh{nodes: startMesh(t, 3), replacements: []string{"10.1.0.7:4161", sink, "127.0.0.1:8080", sink}}
	stop := publishNumbers(t, "orders", mesh.nodes)
	removes := regexp.MustCompile(`^kill |^nsqmesh (\w+ (empty|delete|unset)|to-file|to-http|mirror) `)
	startsNodes := regexp.MustCompile(`^(nsqmesh serve|make |git |cd |go )`)
	for _, page := range []string{"README.md", "docs/clients.md", "docs/replay.md", "docs/guarantees.md", "docs/policies.md"} {
		text, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			t.Fatal(err)
		}
		commands, s := slices.DeleteFunc(shellLines(string(text)), startsNodes.MatchString), mesh.shell(t, root)
		if i := slices.IndexFunc(commands, removes.MatchString); i >= 0 {
			commands = commands[:i]
		}
		if len(commands) == 0 {
			t.Errorf("%s has no command to try", page)
		}
		for _, command := range commands {
			s.run(command)
		}
	}
	missing := stop()
	wantWords(t, succeed(t, mesh.nodes[0], "policy", "list", "orders"), "replicas=3", "retain=24h")
	consumer := startTool(t, mesh.nodes[0], "tail", "orders", "--channel=billing", "--consume")
	testkit.Wait(t, "every acknowledged message in the first channel", func() bool {
		for line := range strings.Lines(consumer.out.String()) {
			delete(missing, strings.TrimSpace(line))
		}
		return len(missing) == 0
	})
}

// publishNumbers publishes to all nodes in turn until stop is called, which returns the acknowledged bodies.
func publishNumbers(t *testing.T, topic string, nodes []*process) (stop func() map[string]bool) {
	acknowledged, done := map[string]bool{}, make(chan struct{})
	var publisher sync.WaitGroup
	for i, n := range nodes {
		post(t, n.nsqd("/pub?topic="+topic), fmt.Sprintf(`{"first":%d}`, i))
		acknowledged[fmt.Sprintf(`{"first":%d}`, i)] = true
	}
	publisher.Go(func() {
		for i, tick := 0, time.Tick(10*time.Millisecond); ; i++ {
			select {
			case <-done:
				return
			case <-tick:
			}
			body := fmt.Sprintf(`{"number":%d}`, i)
			if status, _ := request(http.MethodPost, nodes[i%len(nodes)].nsqd("/pub?topic="+topic), strings.NewReader(body)); status == http.StatusOK {
				acknowledged[body] = true
			}
		}
	})
	stop = sync.OnceValue(func() map[string]bool {
		close(done)
		publisher.Wait()
		return acknowledged
	})
	t.Cleanup(func() { stop() })
	return stop
}

func TestCommandsSayWhatTheyTakeAway(t *testing.T) {
	long(t)
	nodes := startMesh(t, 2)
	first := nodes[0]
	setPolicy(t, nodes, "kept*", `{"retain": "24h", "durability": "fsync"}`)
	for _, n := range nodes {
		post(t, n.nsqd("/mpub?topic=kept"), "1\n2\n3")
		post(t, n.nsqd("/mpub?topic=plain"), "1\n2\n3")
	}
	testkit.Wait(t, "both nodes in the lookups", func() bool {
		return strings.Count(get(t, first.lookupd("/lookup?topic=kept"))+get(t, first.lookupd("/lookup?topic=plain")), "tcp_port") >= 4
	})
	for range 2 { // so the first has left all
		for _, topic := range []string{"kept", "plain"} {
			if got := succeed(t, first, "tail", "-n", "6", topic); strings.Count(got, "3\n") != 2 {
				t.Errorf("tail of %s printed %q, want the backlog of both nodes", topic, got)
			}
		}
	}
	wantWords(t, succeed(t, first, "tail", "-n", "6", "kept", "--channel=billing", "--consume"), "channel billing of topic kept is new")
	wantWords(t, succeed(t, first, "channel", "replay", "kept", "--channel=biling", "--from=end"), "biling of topic kept is new (the topic has billing)")
	succeed(t, first, "channel", "delete", "kept", "biling")

	wantWords(t, succeed(t, first, "policy", "set", "kept*", "max-depth=9"),
		"before: durability=fsync retain=24h\n", "after:  durability=fsync max-depth=9 retain=24h\n")
	testkit.Wait(t, "a warning for both nodes", func() bool {
		return strings.Contains(succeed(t, first, "policy", "unset", "kept*", "retain", "--preview"), "kept: 6 messages retained for replay will be removed")
	})
	wantWords(t, succeed(t, first, "policy", "change", "plain", "max-depth=1", "when-full=drop-oldest", "--preview"), "plain: 4 messages beyond max-depth")
	if status, got, _ := runTool(t, first, "", "tail", "kept", "--from=start", "--until=0s"); status != 0 || strings.Count(got, "\n") != 6 {
		t.Errorf("after previews the history is %q, want all six messages", got)
	}
	setPolicy(t, nodes, "k*", `{"durability": "memory"}`) // which applies once the other policy is gone
	nodes[1].Kill()
	wantWords(t, succeed(t, first, "policy", "delete", "kept*"), "3 messages retained", "get only durability=memory", "could not be counted", "after:  none")
}
