package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The stock clients against real nodes: go-nsq by its own tests, nsqjs by a small program.

// TestGoNSQPassesItsOwnTests runs the tests that go-nsq has for a stock nsqd. They want the stock ports and dial a public
// address on purpose, so both sides run in a network of their own that leads nowhere. Two of them name a client
// certificate that go-nsq's repository lacks; they ignore that and run without one.
func TestGoNSQPassesItsOwnTests(t *testing.T) {
	long(t)
	within := newNetwork(t)
	folder := moduleFolder(t, "github.com/nsqio/go-nsq")
	tests := filepath.Join(t.TempDir(), "go-nsq.test")
	mustRun(t, exec.Command("go", "test", "-c", "-o", tests, "github.com/nsqio/go-nsq"))

	dir := t.TempDir()
	node := &process{t: t, dir: dir, within: within, flags: append([]string{
		"serve", "--data-path=" + dir, "--broadcast-address=127.0.0.1"}, stockTLS(folder)...)}
	t.Cleanup(node.end)
	node.start()

	all := strings.Fields(mustRun(t, inFolder(folder, tests, "-test.list", "^Test")))
	for left, try := all, 1; ; try++ {
		which := "-test.run=^(" + strings.Join(left, "|") + ")$"
		out, _ := inFolder(folder, slices.Concat(within, []string{tests, "-test.v", "-test.timeout=60s", which})...).CombinedOutput()
		left = slices.DeleteFunc(left, func(name string) bool { return strings.Contains(string(out), "--- PASS: "+name+" ") })
		if len(left) == 0 {
			break
		}
		if try == goNSQTries {
			t.Fatalf("%v did not pass:\n%s", left, out)
		}
		t.Logf("%v did not pass at once", left)
	}
}

// goNSQTries limits the attempts for each go-nsq test: some give a node only half a second, too little on a busy machine.
const goNSQTries = 10

// newNetwork returns the command that runs another one where there is nothing but a loopback.
func newNetwork(t *testing.T) (within []string) {
	if os.Geteuid() != 0 {
		t.Skip("only root may make a network namespace")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("no command ip, which makes a network namespace: install iproute2")
	}
	name := fmt.Sprintf("nsqmesh-test-%d", os.Getpid())
	if out, err := exec.Command("ip", "netns", "add", name).CombinedOutput(); err != nil {
		t.Skipf("no network namespaces here: %v: %s", err, out)
	}
	t.Cleanup(func() { mustRun(t, exec.Command("ip", "netns", "delete", name)) })
	mustRun(t, exec.Command("ip", "-n", name, "link", "set", "lo", "up"))
	return []string{"ip", "netns", "exec", name}
}

func moduleFolder(t *testing.T, path string) string {
	return strings.TrimSpace(mustRun(t, exec.Command("go", "list", "-m", "-f", "{{.Dir}}", path)))
}

// stockTLS are the flags with which go-nsq's tests start a stock nsqd.
func stockTLS(goNSQ string) []string {
	test := filepath.Join(goNSQ, "test")
	return []string{
		"--tls-cert=" + filepath.Join(test, "server.pem"),
		"--tls-key=" + filepath.Join(test, "server.key"),
		"--tls-root-ca-file=" + filepath.Join(test, "ca.pem"),
	}
}

func inFolder(folder string, command ...string) *exec.Cmd {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = folder
	return cmd
}

func mustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v:\n%s", cmd, err, out)
	}
	return string(out)
}

// TestJavaScriptClient publishes on one node and consumes by the lookup of another.
func TestJavaScriptClient(t *testing.T) {
	long(t)
	folder := installNSQJS(t)
	nodes := startMesh(t, 2, stockTLS(moduleFolder(t, "github.com/nsqio/go-nsq"))...)
	for name, options := range map[string]string{
		"plain":   `{}`,
		"deflate": `{"deflate": true}`,
		"TLS":     `{"tls": true, "tlsVerification": false}`,
	} {
		t.Run(name, func(t *testing.T) {
			out := mustRun(t, inFolder(folder, "node", "roundtrip.js", nodes[0].addr.TCP, nodes[1].addr.LookupHTTP, name, options))
			// "one" comes again and "later" comes late; which of them is first, the machine's load decides.
			got := strings.Fields(out)
			slices.Sort(got)
			if want := []string{"later", "one", "three", "two"}; !slices.Equal(got, want) {
				t.Errorf("got %q, want %q in some order", got, want)
			}
		})
	}
}

// TestJavaScriptClientLogsIn does the same with a built-in user, and is refused another topic.
func TestJavaScriptClientLogsIn(t *testing.T) {
	long(t)
	folder, users := installNSQJS(t), filepath.Join(t.TempDir(), "users")
	_, token, _ := nsqmesh("", "user", "create", "--file="+users, "--token", "js", "--publish=mine", "--consume=mine:print")
	nodes := startMesh(t, 2, "--auth-file="+users, "--auth-clients")
	roundTrip := func(topic string) *exec.Cmd {
		return inFolder(folder, "node", "roundtrip.js", nodes[0].addr.TCP, nodes[1].addr.LookupHTTP, topic, `{"authSecret": "`+strings.TrimSpace(token)+`"}`)
	}
	if out := mustRun(t, roundTrip("mine")); len(strings.Fields(out)) != 4 {
		t.Errorf("got %q, want four messages", out)
	}
	if out, err := roundTrip("theirs").CombinedOutput(); err == nil || !strings.Contains(string(out), "js lacks the right to publish on theirs") {
		t.Errorf("another topic: %v: %s", err, out)
	}
}

func TestJavaScriptInDocsWorks(t *testing.T) {
	long(t)
	folder, node := installNSQJS(t), startNode(t, t.TempDir())
	page, err := os.ReadFile("../../../docs/appendix/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	_, script, _ := strings.Cut(string(page), "```js\n")
	script, _, _ = strings.Cut(script, "```")
	_, port, _ := strings.Cut(node.addr.TCP, ":")
	client := startCommand(t, node, inFolder(folder, "node", "--eval", strings.ReplaceAll(script, "4150", port)))
	testkit.Wait(t, "the message", func() bool { return client.out.String() == "hello\n" })
}

// installNSQJS returns a folder with the program and the client at the version that the lock file says.
func installNSQJS(t *testing.T) (folder string) {
	for _, command := range []string{"npm", "node"} {
		if _, err := exec.LookPath(command); err != nil {
			t.Skipf("no command %s to run the JavaScript client with", command)
		}
	}
	folder = t.TempDir()
	if err := os.CopyFS(folder, os.DirFS(filepath.Join("testdata", "nsqjs"))); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	npm := exec.CommandContext(ctx, "npm", "ci", "--omit=optional", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = folder
	if out, err := npm.CombinedOutput(); err != nil {
		t.Skipf("npm cannot install the JavaScript client: %v:\n%s", err, out)
	}
	return folder
}
