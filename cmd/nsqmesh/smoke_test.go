package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/testing/ports"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var smokeProgram = flag.String("smoke-program", os.Args[0], "the program that TestSmoke runs, such as that of a release")

// asProgram is the variable that makes the test binary act as nsqmesh. So TestSmoke builds nothing,
// and can be compiled for another platform.
const asProgram = "TEST_AS_NSQMESH"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
	}
	testkit.DisableResultCache()
	m.Run()
}

// TestSmoke is the one test with real nodes that runs in make test, and on every platform. It must need
// no shell, no other program, and no signal but a kill.
func TestSmoke(t *testing.T) {
	first := startSmokeNode(t)
	seed := "--gossip-seed=" + first.addr.Gossip
	second, victim := startSmokeNode(t, seed), startSmokeNode(t, seed)
	const check = "mesh --check --expect=3 --wait=2m"
	first.run(check)
	for topic, setting := range map[string]string{"disk": "durability=disk", "fsync": "durability=fsync", "replicated": "replicas=3"} {
		victim.run("policy change " + topic + " " + setting)
	}
	topics := []string{"memory", "disk", "fsync", "replicated"}
	for _, topic := range topics {
		victim.run("channel create " + topic + "/c")
	}
	second.publish("memory", "before") // which a kill of its node would lose
	for _, topic := range topics[1:] {
		victim.publish(topic, "before")
	}
	first.run(check)

	victim.Kill()
	first.receive("replicated", "before")
	first.receive("memory", "before")

	victim.start()
	first.run(check)
	first.receive("disk", "before")
	first.receive("fsync", "before")
	for _, topic := range topics {
		victim.publish(topic, "after")
		second.receive(topic, "after")
	}
}

type smokeNode struct {
	testkit.Process
	t    *testing.T
	dir  string
	args []string
	addr server.Addresses
}

// startSmokeNode starts a node with a small memory queue, on ports that it keeps through a restart.
func startSmokeNode(t *testing.T, flags ...string) *smokeNode {
	n := &smokeNode{t: t, dir: t.TempDir()}
	n.args = append([]string{"serve", "--data-path=" + n.dir, "--broadcast-address=127.0.0.1", "--mem-queue-size=50"}, flags...)
	for _, anyPort := range testkit.AnyPorts {
		port, release, err := ports.Reserve()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(release)
		n.args = append(n.args, fmt.Sprint(strings.TrimSuffix(anyPort, "0"), port))
	}
	t.Cleanup(func() {
		if n.Running() {
			n.Kill() // Windows cannot send the SIGTERM of End
		}
		n.End()
	})
	n.start()
	return n
}

func (n *smokeNode) command(args ...string) *exec.Cmd {
	cmd := exec.Command(*smokeProgram, args...)
	cmd.Env = append(os.Environ(), asProgram+"=yes", "XDG_CONFIG_HOME="+n.dir) // without the user's contexts
	return cmd
}

func (n *smokeNode) start() {
	_ = os.Remove(filepath.Join(n.dir, server.AddressFile)) // that of a killed node
	n.Launch(n.t, n.command(n.args...))
	n.AwaitAddresses(n.dir, &n.addr)
}

// run runs a command at this node, and ends the test if it fails.
func (n *smokeNode) run(line string) {
	n.t.Helper()
	if out, err := n.command(append(strings.Fields(line), "--address="+n.addr.HTTP)...).CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

func smokeBodies(topic, batch string) (all []string) {
	for i := range 200 {
		all = append(all, fmt.Sprint(topic, " ", batch, " ", i))
	}
	return all
}

// renewDeadline follows each step forward, so that a stall fails the test and a slow machine does not.
func renewDeadline(c *testkit.Client) {
	_ = c.Conn.SetDeadline(time.Now().Add(testkit.Patience))
}

func (n *smokeNode) publish(topic, batch string) {
	n.t.Helper()
	c := testkit.Dial(n.t, n.addr.TCP)
	defer c.Close()
	for _, body := range smokeBodies(topic, batch) {
		c.Send("PUB ", topic, "\n", string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))), body)
		if answer := c.Answer(); answer != "OK" {
			n.t.Fatalf("publish %q: %s", body, answer)
		}
		renewDeadline(c)
	}
}

// receive consumes until it has all messages of a batch.
func (n *smokeNode) receive(topic, batch string) {
	n.t.Helper()
	c := testkit.Dial(n.t, n.addr.TCP)
	defer c.Close()
	c.Sendf("SUB %s c\nRDY 20\n", topic)
	for missing := smokeBodies(topic, batch); len(missing) > 0; {
		switch kind, data, err := c.Frame(); {
		case err != nil:
			n.t.Fatalf("%d messages are missing, such as %q: %v", len(missing), missing[0], err)
		case kind == testkit.FrameMessage:
			m := testkit.ParseMessage(data)
			if i := slices.Index(missing, m.Body); i >= 0 {
				missing = slices.Delete(missing, i, i+1)
				renewDeadline(c)
			}
			c.Sendf("FIN %s\n", m.ID)
		}
	}
}
