package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Every command that a page shows for a shell works, in the order of the page, for a user with an empty folder and a mesh of three
// whose ports are those of make cluster. Some pages have tests of their own.
func TestCommandsInDocsWork(t *testing.T) {
	long(t)
	for _, tool := range []string{"curl", "jq", "make", "openssl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip("examples need " + tool)
		}
	}
	root, _ := filepath.Abs("../../..")
	pages, _ := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	for _, name := range []string{"certificates.md", "failures.md", "http-libraries.md", "scheduling.md"} { // other appendixes need a situation of their own
		pages = append(pages, filepath.Join(root, "docs", "appendix", name))
	}
	ran, mesh := 0, newPageMesh(t)
	for _, page := range append(pages, filepath.Join(root, "README.md")) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		commands := shellLines(string(text))
		if filepath.Base(page) == "security.md" { // its appendix goes on with the same mesh
			commands = append(commands, shellLines(readManual(t, "appendix/logins.md"))...)
		}
		hasOwnTest := slices.Contains([]string{"raft.md", "kubernetes.md", "production.md", "recipes.md"}, filepath.Base(page))
		if len(commands) == 0 || hasOwnTest {
			continue
		}
		ran += len(commands)
		t.Run(filepath.Base(page), func(t *testing.T) {
			s := mesh.shell(t, root)
			if slices.Contains([]string{"README.md", "tutorial.md", "tutorial-security.md"}, filepath.Base(page)) {
				s.transcript = string(text)
			}
			defer deletePolicies(t, mesh.nodes[0])
			if filepath.Base(page) == "tutorial.md" {
				followTutorial(s, string(text))
				return
			}
			before, _ := filepath.Glob(filepath.Join(s.dir, "*"))
			for _, command := range commands {
				if s.run(command); t.Failed() {
					return // the later ones may need what it did
				}
			}
			if after, _ := filepath.Glob(filepath.Join(s.dir, "*")); filepath.Base(page) == "README.md" && !slices.Equal(before, after) {
				t.Errorf("the commands leave files in the clone: it had %q, and has %q", before, after)
			}
		})
	}
	if ran < 100 {
		t.Errorf("ran %d commands, want at least 100", ran)
	}
}

// deletePolicies keeps the policies of one page from changing what the next one shows.
func deletePolicies(t *testing.T, node *process) {
	var list struct{ Rules []struct{ Pattern string } }
	if err := json.Unmarshal([]byte(get(t, node.lookupd("/policy"))), &list); err != nil {
		t.Fatal(err)
	}
	for _, rule := range list.Rules {
		post(t, node.lookupd("/policy/delete?pattern="+url.QueryEscape(rule.Pattern)), "")
	}
}

var assignment = regexp.MustCompile(`^\w+=\$\(`)

// shellLines returns the shell commands of a page, each with its continuation lines and here-document. A command that
// sets a variable takes the rest of its block along, because each command gets a shell of its own.
func shellLines(page string) (all []string) {
	for i, part := range strings.Split(page, "```") {
		block, isShell := strings.CutPrefix(part, "sh\n")
		if !isShell || i%2 == 0 {
			continue
		}
		here := false // in a text that ends with EOF, or after an assignment
		for line := range strings.Lines(strings.ReplaceAll(strings.TrimSpace(block), "\\\n", "")) {
			if n := len(all) - 1; n >= 0 && strings.Contains(all[n], "='\n") && strings.Count(all[n], "'")%2 == 1 { // in a value of several lines
				all[n] += line
			} else if here {
				all[len(all)-1] += line
				here = strings.TrimSpace(line) != "EOF"
			} else {
				all = append(all, line)
				here = strings.Contains(line, "<<'EOF'") || assignment.MatchString(line)
			}
		}
	}
	return all
}

// pageMesh is the mesh that the commands of a docs page assume.
type pageMesh struct {
	nodes        []*process
	replacements []string
}

var pageNodes = []string{"node-a", "node-b", "node-c"}

func newPageMesh(t *testing.T) *pageMesh {
	elsewhere, sink := startNode(t, t.TempDir()), newSink(t, 200)
	m := &pageMesh{replacements: []string{"10.1.0.7:4161", elsewhere.addr.LookupHTTP, "127.0.0.1:8080", strings.TrimPrefix(sink.URL, "http://")}}
	var seeds []string
	for _, name := range pageNodes {
		m.nodes = append(m.nodes, startNode(t, t.TempDir(), append(seeds, "--node-name="+name)...))
		seeds = []string{"--gossip-seed=" + m.nodes[0].addr.Gossip}
	}
	feed(t, m.nodes[0], "orders", "refunds", "clicks", "audit.logins", "orders_dead")
	return m
}

// pageShell is where the commands of a page are run.
type pageShell struct {
	t            *testing.T
	root, dir    string
	replacements []string // pairs of an address in the docs and its counterpart in the test
	node         *process // that of "this host"
	served       []*process
	usesContext  bool
	hasOwnMesh   bool
	transcript   string // the page, if it shows the messages that tail prints
}

// shell returns a shell in a folder of its own, when all nodes are there: the page before may have drained one.
func (m *pageMesh) shell(t *testing.T, root string) *pageShell {
	s := &pageShell{t: t, root: root, dir: t.TempDir(), replacements: m.replacements, node: m.nodes[0]}
	for i, node := range m.nodes {
		testkit.Wait(t, "a node that is ready, or has ended after its drain", func() bool {
			status, _ := request(http.MethodGet, "http://"+node.addr.HTTP+"/health/ready", nil)
			return status == http.StatusOK || !node.Running()
		})
		if !node.Running() {
			node.start()
		}
		s.mapAddresses(node, fmt.Sprint(i+1))
	}
	testkit.Wait(t, "three nodes that agree", func() bool {
		m.forgetOthers(t) // first, because a drain may have given them replicas
		status, _, _ := runTool(t, s.node, "", "mesh", "--check", "--expect=3")
		return status == 0
	})
	s.createFiles()
	return s
}

// forgetOthers removes the nodes that earlier pages have added. They have been stopped, and would count as down.
func (m *pageMesh) forgetOthers(t *testing.T) {
	testkit.Wait(t, "a mesh of only the three nodes", func() bool {
		var mesh api.Mesh
		if err := json.Unmarshal([]byte(get(t, m.nodes[0].lookupd("/mesh"))), &mesh); err != nil {
			t.Fatal(err)
		}
		for _, member := range mesh.Members {
			if !slices.Contains(pageNodes, member.Name) {
				request(http.MethodPost, m.nodes[0].lookupd("/mesh/forget?node="+member.ID), nil) // refused while it seems alive
			}
		}
		return len(mesh.Members) == len(pageNodes)
	})
}

// mapAddresses maps addresses in the docs to those of a node. The latest mapping of an address wins.
func (s *pageShell) mapAddresses(node *process, digit string) {
	a := node.addr
	s.replacements = append([]string{
		"127.0.0.1:4" + digit + "50", a.TCP, "127.0.0.1:4" + digit + "51", a.HTTP, "127.0.0.1:4" + digit + "52", a.HTTPS,
		"127.0.0.1:4" + digit + "61", a.LookupHTTP, "127.0.0.1:4" + digit + "71", a.AdminHTTP,
	}, s.replacements...)
}

// createFiles creates the files that the docs assume: the reader's own, the release archives, and those that the Debian package installs.
// The program in the archives is a symlink, because compressing it takes a second.
func (s *pageShell) createFiles() {
	s.t.Helper()
	script := `mkdir -p etc/nsqmesh usr/local/bin var/log var/lib nsqmesh-1.0-linux-amd64
printf '{}\n{}\n' | tee monday.log tuesday.log a.png b.png > /dev/null
cp "$ROOT/deploy/debian/nsqmesh.toml" etc/nsqmesh/
ln -s "$PROGRAM" nsqmesh-1.0-linux-amd64/nsqmesh
tar czf nsqmesh-1.0-linux-amd64.tar.gz nsqmesh-1.0-linux-amd64`
	cmd := exec.Command("bash", "-e", "-c", script)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "ROOT="+s.root, "PROGRAM="+program)
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
}

var (
	// endless commands end with Ctrl-C.
	endless = regexp.MustCompile(`^(nsqmesh (tail|stat|to-file|to-http|mirror) |curl -N)`)
	limited = regexp.MustCompile(` (-n \d|--count)`)
	// needsHost matches commands that change the machine, or need a service that tests do not have.
	needsHost = regexp.MustCompile(`^sudo (apt-get|systemctl)|^docker|^chown`)
	// checks change nothing, and fail until the effect of the command before them has reached the node that they ask.
	checks = regexp.MustCompile(`^nsqmesh (node |channel |message )?(status|find|peek|topics|channels|consumers|lag|nodes|risk|disk|mesh)( [^|]*)?$` +
		`|^curl '[^']*' \| jq -e `)
)

// run runs a command to its end, or until it has had time to work.
func (s *pageShell) run(line string) {
	s.t.Helper()
	command := s.substitute(line)
	switch {
	case needsHost.MatchString(line):
		return
	case strings.HasPrefix(line, "nsqmesh serve"):
		s.serve(strings.Fields(command)[2:])
		return
	case strings.TrimSpace(line) == "make cluster":
		s.serve([]string{"--node-name=node1"})
		for _, name := range []string{"node2", "node3"} {
			s.serve([]string{"--node-name=" + name, "--gossip-seed=" + s.node.addr.Gossip})
		}
		waitForNodes(s.t, 3, s.served[len(s.served)-3:]...)
		return
	case strings.TrimSpace(line) == "kill -9 NODE3_PID":
		s.served[len(s.served)-1].Kill()
		return
	case strings.HasPrefix(line, "nsqmesh context "):
		s.usesContext = strings.HasPrefix(line, "nsqmesh context use ")
	case strings.HasPrefix(line, "make "):
		command = "make -C " + s.root + " -n " + strings.TrimPrefix(line, "make ")
	case strings.HasPrefix(line, "go install "):
		module, _, _ := strings.Cut(strings.TrimPrefix(line, "go install "), "@")
		command = "go -C " + s.root + " list " + module // which was built for this test
	case strings.HasPrefix(line, "nsqmesh journal status") && !strings.Contains(line, "--data-path"): // a reader is slower than this test
		command = strings.Replace(command, "status", "status --wait=45s", 1)
	case strings.HasPrefix(line, "nsqmesh node health"):
		command = strings.TrimSpace(command) + " --nsqd-http-address=" + s.node.addr.HTTP
	}
	forever := endless.MatchString(line) && !limited.MatchString(line)
	limit := patience
	if forever {
		limit = time.Second
	}
	var err error
	testkit.Poll(patience, 100*time.Millisecond, func() bool {
		err = s.execute(command, forever, limit)
		if errors.Is(err, errStillStarting) {
			limit *= 2
			return false
		}
		return err == nil || !checks.MatchString(strings.TrimSpace(line))
	})
	if err != nil {
		s.t.Errorf("%s\nran as %s\n%v", line, command, err)
	}
}

var errStillStarting = errors.New("the command was still starting when it got Ctrl-C")

// execute runs a command in bash, and sends Ctrl-C after limit. That is the normal end of one that would run forever.
func (s *pageShell) execute(command string, forever bool, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", command)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	if !s.usesContext { // the variable would outrank it
		cmd.Env = append(cmd.Env, "NSQMESH_LOOKUPD="+s.node.addr.LookupHTTP)
	}
	cmd.Env = append(cmd.Env, "XDG_CONFIG_HOME="+s.dir) // for contexts
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = patience
	out, err := cmd.CombinedOutput()
	status := cmd.ProcessState.ExitCode()
	if forever && status == exitFault && strings.HasSuffix(string(out), ": interrupted\n") {
		return errStillStarting
	}
	if err != nil && !(forever && slices.Contains([]int{exitOK, -1, 128 + int(syscall.SIGINT)}, status)) {
		return fmt.Errorf("%w: %.2000s", err, out)
	}
	if s.transcript != "" && strings.Contains(command, "curl ") && !strings.HasSuffix(string(out), "\n") {
		return fmt.Errorf("the next output would continue the line %q", out)
	}
	if s.transcript != "" && strings.HasPrefix(command, "nsqmesh tail ") {
		// The other lines are warnings about a killed node.
		isShown := func(line string) bool { return line != "" && strings.Contains(s.transcript, line) }
		if !slices.ContainsFunc(strings.Split(string(out), "\n"), isShown) {
			return fmt.Errorf("the page does not show %q", out)
		}
	}
	return nil
}

// substitute replaces the addresses, directories and keys of the docs with those of the test.
func (s *pageShell) substitute(line string) string {
	places := append(slices.Clone(s.replacements), "sudo ", "", "bin/nsqmesh ", "nsqmesh ", "curl ", "curl -sSf ", "--config=node", "--config="+s.dir+"/node",
		"mq1:4155", s.node.addr.Gossip, "127.0.0.1:4155", s.node.addr.Gossip, "0.0.0.0:4162", "127.0.0.1:0", "127.0.0.1:4N62", "127.0.0.1:0",
		"/etc/nsqmesh", s.dir+"/etc/nsqmesh", "/usr/local/bin", s.dir+"/usr/local/bin", "=/var/", "="+s.dir+"/var/", " /var/", " "+s.dir+"/var/",
		`"/var/`, `"`+s.dir+"/var/")
	if keys := filepath.Join(s.dir, "etc/nsqmesh/gossip.keys"); strings.Contains(line, "-ID") {
		places = append(places, "NEW-ID", keyIDs(s.t, keys)[1], "OLD-ID", keyIDs(s.t, keys)[1]) // use puts the new one first
	}
	return strings.NewReplacer(places...).Replace(line)
}

// serve starts a node as a page says, but for its folder, ports and seeds. From then on it is the one on this host, unless
// it joins another. Where a page starts a mesh with config files or secrets, all nodes have seeds, and the first joins nobody.
func (s *pageShell) serve(flags []string) {
	s.t.Helper()
	has := func(prefix string) func(string) bool {
		return func(flag string) bool { return strings.HasPrefix(flag, prefix) }
	}
	joins := slices.ContainsFunc(flags, has("--gossip-seed"))
	if slices.ContainsFunc(flags, has("--config")) || slices.ContainsFunc(flags, has("--secrets-dir")) {
		joins, s.hasOwnMesh = joins && s.hasOwnMesh, true
	}
	flags = slices.DeleteFunc(slices.DeleteFunc(flags, has("--data-path")), has("--gossip-seed"))
	if slices.ContainsFunc(flags, has("--secrets-dir")) {
		flags = append(flags, "--lookup-https-address=127.0.0.1:0")
	}
	if joins {
		flags = append(flags, "--gossip-seed="+s.node.addr.Gossip)
	}
	if !joins {
		for _, p := range s.served {
			p.end()
		}
	}
	node := startNode(s.t, s.t.TempDir(), flags...)
	s.served = append(s.served, node)
	if !joins {
		s.node = node
		s.mapAddresses(node, "1")
	}
	for _, digit := range []string{"2", "3"} {
		if slices.Contains(flags, "--config="+s.dir+"/node"+digit+".toml") || slices.Contains(flags, "--node-name=node"+digit) {
			s.mapAddresses(node, digit)
		}
	}
}

// feed publishes to topics until the test ends.
func feed(t *testing.T, node *process, topics ...string) {
	t.Helper()
	for _, topic := range topics {
		post(t, node.nsqd("/pub?topic="+topic), `{"region":"eu"}`)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			for _, topic := range topics {
				request("POST", node.nsqd("/pub?topic="+topic), strings.NewReader(`{"region":"eu"}`))
			}
			time.Sleep(100 * time.Millisecond)
		}
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
}

// The commands of docs/appendix/storage.md bring the durable messages of a stopped node to a running one.
func TestCommandsInStorageDocsWork(t *testing.T) {
	long(t)
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("the commands need jq")
	}
	page, err := os.ReadFile("../../../docs/appendix/storage.md")
	if err != nil {
		t.Fatal(err)
	}
	stopped, running := startNode(t, t.TempDir()), startNode(t, t.TempDir())
	succeed(t, stopped, "policy", "change", "orders", "durability=fsync")
	post(t, stopped.nsqd("/pub?topic=orders"), "an order")
	stopped.Kill()

	s := &pageShell{t: t, dir: t.TempDir(), node: running, replacements: []string{"=/var/lib/nsqmesh", "=" + stopped.dir}}
	for _, command := range shellLines(string(page)) {
		s.run(command)
	}
	wantWords(t, succeed(t, running, "tail", "-n", "1", "orders"), "an order")
}

// The commands of docs/appendix/raft.md work in the order of the page, each in the situation that the page describes.
func TestCommandsInRaftDocsWork(t *testing.T) {
	long(t)
	page, err := os.ReadFile("../../../docs/appendix/raft.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := shellLines(string(page))
	if len(commands) < 6 {
		t.Fatalf("found %d commands in docs/appendix/raft.md, want at least 6", len(commands))
	}
	nodes := startCandidates(t, 3, 0, "--raft-timeout=2s") // only the commands may change the leader
	post(t, nodes[2].lookupd("/topic/create?topic=kept"), "")
	for _, line := range commands {
		words := strings.Fields(strings.NewReplacer("node1", "n0", "node3", "n2").Replace(line))
		if strings.Contains(line, "raft remove") {
			testkit.Wait(t, "node1 leads", func() bool { return nodes[0].raft().Role == "leader" })
			nodes[2].Kill()
		}
		if status, out, errOut := runTool(t, nodes[0], "", words[1:]...); status != 0 || (strings.Contains(line, "status") &&
			!strings.Contains(out, "n0")) {
			t.Errorf("%s: %d %s%s", line, status, out, errOut)
		}
	}
	if nodes[0].raft().Authority || !strings.Contains(get(t, nodes[0].lookupd("/topics")), "kept") {
		t.Errorf("after raft off: %+v", nodes[0].raft())
	}
	if status, answer := request(http.MethodPost, nodes[0].lookupd("/topic/delete?topic=kept"), nil); status != http.StatusOK {
		t.Errorf("delete by gossip of what raft created: %d %s", status, answer)
	}
	if strings.Contains(get(t, nodes[0].lookupd("/topics")), "kept") {
		t.Error("a topic that raft created outlives its delete by gossip")
	}
}
