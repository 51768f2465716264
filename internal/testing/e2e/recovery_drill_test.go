package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const threeVoters = "--raft-bootstrap-expect=3"

// drillTopics holds the policies of a drill's topics.
var drillTopics = map[string]string{"orders": "durability=fsync", "safe": "replicas=3", "keyed": "replicas=3 key=/k"}

// recoveryDrill is a mesh of three permanent nodes and a sidecar, on which a test follows docs/recovery.md.
type recoveryDrill struct {
	t             *testing.T
	a, b, c, side *process
	nodes         []*process // all that there have been
	names         map[*process]string
	seeds         []string // as flags

	// commands holds those of the current procedure that have yet to run.
	commands []string

	// mu guards owed, which holds the bodies of the acknowledged messages that must still come.
	mu   sync.Mutex
	owed map[string]bool
}

// startDrill starts a mesh, in which each node has taken messages of each topic.
func startDrill(t *testing.T, flags ...string) *recoveryDrill {
	d := &recoveryDrill{t: t, names: map[*process]string{}, owed: map[string]bool{}}
	d.a, d.b, d.c = d.add(flags...), d.add(flags...), d.add(flags...)
	d.side = d.add("--sidecar")
	waitForNodes(t, 4, d.nodes...)
	if len(flags) > 0 {
		waitForGroup(t, 3, 0, d.nodes...)
	}
	d.declare()
	d.publish("old")
	d.must(d.a, "mesh --check --strict --wait=1h")
	return d
}

func (d *recoveryDrill) declare() {
	for topic, settings := range drillTopics {
		d.soon(d.a, "policy change "+topic+" "+settings)
		d.soon(d.a, "channel create "+topic+"/c")
	}
}

// add starts a node on an empty disk.
func (d *recoveryDrill) add(flags ...string) *process {
	name := fmt.Sprint("n", len(d.nodes))
	p := startNode(d.t, d.t.TempDir(), slices.Concat(fixedPorts(d.t), d.seeds, flags, []string{"--node-name=" + name})...)
	d.nodes, d.names[p] = append(d.nodes, p), name
	if !slices.Contains(flags, "--sidecar") {
		d.seeds = append(d.seeds, "--gossip-seed="+p.addr.Gossip)
	}
	return p
}

func (d *recoveryDrill) running() []*process {
	return slices.DeleteFunc(slices.Clone(d.nodes), func(p *process) bool { return !p.Running() })
}

func (d *recoveryDrill) start(nodes ...*process) {
	for _, p := range nodes {
		p.start(d.seeds...)
	}
}

func (d *recoveryDrill) stop(nodes ...*process) {
	for _, p := range nodes {
		p.stop()
	}
}

// publish sends ten messages of each topic to each running node.
func (d *recoveryDrill) publish(round string) {
	for _, p := range d.running() {
		for topic := range drillTopics {
			var bodies []string
			for i := range 10 {
				bodies = append(bodies, fmt.Sprintf(`{"k":%d,"is":"%s %s at %s"}`, i, round, topic, d.names[p]))
				d.owed[bodies[i]] = true
			}
			testkit.Retry(d.t, func() error {
				status, answer := request(http.MethodPost, p.nsqd("/mpub?topic="+topic), strings.NewReader(strings.Join(bodies, "\n")))
				if status != http.StatusOK {
					return fmt.Errorf("publish to %s at %s: %s", topic, d.names[p], answer)
				}
				return nil
			})
		}
	}
}

// giveUp excuses the messages whose bodies have a text.
func (d *recoveryDrill) giveUp(text string) {
	maps.DeleteFunc(d.owed, func(body string, _ bool) bool { return strings.Contains(body, text) })
}

// lose kills nodes, and gives up the messages that only they have.
func (d *recoveryDrill) lose(nodes ...*process) {
	for _, p := range nodes {
		p.Kill()
		d.giveUp("orders at " + d.names[p])
	}
}

// consume waits for all owed messages whose bodies have a text.
func (d *recoveryDrill) consume(topic, text string) {
	c := newConsumer(d.t, topic, "c", 100, func(m *nsq.Message) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.owed, string(m.Body))
		return nil
	})
	d.check(c.ConnectToNSQLookupd(d.running()[0].addr.LookupHTTP))
	testkit.Retry(d.t, func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		for body := range d.owed {
			if strings.Contains(body, text) {
				return fmt.Errorf("%s has not come", body)
			}
		}
		return nil
	})
	if _, staysOpen := drillTopics[topic]; !staysOpen {
		c.Stop()
		<-c.StopChan
	}
}

func (d *recoveryDrill) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// follow begins a procedure of the page. The previous one must have no command left.
func (d *recoveryDrill) follow(heading string) {
	d.t.Helper()
	_, section, found := strings.Cut(recoveryPages(d.t), "# "+heading+"\n")
	if !found || len(d.commands) > 0 {
		d.t.Fatalf("heading %q found: %v; commands left out before it: %q", heading, found, d.commands)
	}
	section, _, _ = strings.Cut(section, "\n#")
	for _, m := range regexp.MustCompile("`nsqmesh ([^`]+)`").FindAllStringSubmatch(section, -1) {
		d.commands = append(d.commands, m[1])
	}
}

// next returns the procedure's next command, which must begin with some words.
func (d *recoveryDrill) next(begins string) (command string) {
	d.t.Helper()
	if len(d.commands) == 0 || !strings.HasPrefix(d.commands[0], begins) {
		d.t.Fatalf("the page goes on with %q, want %s", d.commands, begins)
	}
	command, d.commands = d.commands[0], d.commands[1:]
	return command
}

// try runs a command on a node's machine. pairs are placeholders, each followed by its value.
func (d *recoveryDrill) try(at *process, command string, pairs ...string) (out string, _ error) {
	fill := strings.NewReplacer(append(pairs, "/var/lib/nsqmesh", at.dir, "=1h", "="+(2*patience).String())...)
	words := strings.Fields(fill.Replace(command))
	if !strings.Contains(command, "--data-path") {
		words = append(words, "--address="+at.addr.HTTP)
	}
	status, out, errOut := nsqmesh("", words...)
	if status != exitOK {
		return out, fmt.Errorf("%v at %s ended with %d: %s%s", words, d.names[at], status, out, errOut)
	}
	return out, nil
}

func (d *recoveryDrill) must(at *process, command string, pairs ...string) string {
	d.t.Helper()
	out, err := d.try(at, command, pairs...)
	d.check(err)
	return out
}

// step runs the procedure's next command on some machines.
func (d *recoveryDrill) step(begins string, nodes ...*process) {
	d.t.Helper()
	command := d.next(begins)
	for _, p := range nodes {
		d.must(p, command)
	}
}

// soon repeats a command until it succeeds, because a test is quicker than an election or the news of a death.
func (d *recoveryDrill) soon(at *process, command string, pairs ...string) {
	d.t.Helper()
	testkit.Retry(d.t, func() error {
		_, err := d.try(at, command, pairs...)
		return err
	})
}

func (d *recoveryDrill) forget(at *process, lost ...*process) {
	d.t.Helper()
	command := d.next("mesh forget")
	for _, p := range lost {
		mayHaveWorked := false // a forget can take effect although its answer comes too late
		testkit.Retry(d.t, func() error {
			_, err := d.try(at, command, "NODE", d.names[p])
			isGone := err != nil && strings.Contains(err.Error(), "the mesh has no member")
			if isGone && mayHaveWorked {
				return nil
			}
			mayHaveWorked = !isGone
			return err
		})
	}
}

func (d *recoveryDrill) chooseHomes() { d.soon(d.a, d.next("policy change"), "PATTERN", "keyed") }

// stoppedJournals calls fail, waits until the status advises to recover each journal that node a had before, and
// returns their ids. Nodes may create new journals meanwhile, which work.
func (d *recoveryDrill) stoppedJournals(fail func()) (ids []string) {
	before := d.a.journals()
	fail()
	command := d.next("journal status")
	for _, j := range before {
		ids = append(ids, j.ID)
		testkit.Retry(d.t, func() error {
			if out, _ := d.try(d.a, command); !strings.Contains(out, "nsqmesh journal recover --data-path=DIR "+j.ID) {
				return errors.New(out)
			}
			return nil
		})
	}
	return ids
}

func (d *recoveryDrill) backUp() (file string) {
	file = filepath.Join(d.t.TempDir(), "backup")
	d.must(d.a, "backup create "+file)
	return file
}

// snapshot copies a node's disk, and returns a function that puts the copy back.
func (d *recoveryDrill) snapshot(p *process) (restore func()) {
	saved := filepath.Join(d.t.TempDir(), "snapshot")
	d.stop(p)
	d.check(os.CopyFS(saved, os.DirFS(p.dir)))
	d.start(p)
	d.must(p, "mesh --check --strict --wait=1h")
	return func() { d.check(errors.Join(os.RemoveAll(p.dir), os.Rename(saved, p.dir))) }
}

// overwrite destroys all files with a name in a folder of a node's data directory.
func (d *recoveryDrill) overwrite(p *process, folder, name string) {
	d.rewrite(p, folder, name, func(content []byte) []byte { return bytes.Repeat([]byte("x"), len(content)) })
}

// rewrite changes all files with a name in a folder of a node's data directory.
func (d *recoveryDrill) rewrite(p *process, folder, name string, change func([]byte) []byte) {
	missing := fmt.Errorf("%s has no file %s", folder, name)
	d.check(filepath.WalkDir(filepath.Join(p.dir, folder), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != name {
			return err
		}
		missing = nil
		content, err := os.ReadFile(path)
		return errors.Join(err, os.WriteFile(path, change(content), 0o600))
	}))
	d.check(missing)
}

// checkResult takes the last steps of every procedure. It also wants one catalog on all nodes, and all owed messages.
func (d *recoveryDrill) checkResult() {
	d.follow("Check the result")
	nodes := d.running()
	d.must(nodes[0], d.next("mesh --check"), "--expect=3", fmt.Sprint("--expect=", len(nodes)-1))
	waitForNodes(d.t, len(nodes), nodes...)
	d.publish("new")
	d.t.Logf("%d messages must come", len(d.owed))
	for topic := range drillTopics {
		d.consume(topic, topic)
	}
	d.soon(d.side, "channel create afterwards/c")
	testkit.Wait(d.t, "one catalog on all nodes", func() bool {
		want := nodes[0].raft()
		return !slices.ContainsFunc(nodes, func(p *process) bool {
			st := p.raft()
			return !st.Authority || st.ClusterID != want.ClusterID || st.AppliedIndex != want.AppliedIndex || st.Retired != ""
		})
	})
	status := d.next("status") + " --all -o json"
	testkit.Retry(d.t, func() error {
		out, err := d.try(nodes[0], status)
		var answer struct{ Alerts []admin.Alert }
		if err = errors.Join(err, json.Unmarshal([]byte(out), &answer)); err != nil {
			return err
		}
		if left := slices.DeleteFunc(answer.Alerts, isExcusedAfterRecovery); len(left) > 0 {
			return fmt.Errorf("status has the alerts %+v", left)
		}
		return nil
	})
}

// isExcusedAfterRecovery reports whether no procedure can help a warning: the test machine's disk is busy or
// well filled, or publishes were refused during the trouble.
func isExcusedAfterRecovery(a admin.Alert) bool {
	return !a.Grave && (a.Kind == "slow-disk" || a.Kind == "disk" || (a.Kind == admin.Refusing && a.Refuses == ""))
}
