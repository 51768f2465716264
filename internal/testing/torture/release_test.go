package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var (
	releases = flag.String("releases", "", "the `directory` that .ci/build-releases has filled")
	current  = flag.String("current", "", "today's `program`, which the tests of earlier releases meet")
)

// lastRelease returns the program of the last release.
func lastRelease(t *testing.T) string {
	t.Helper()
	if *releases == "" {
		t.Skip("needs the git history: make upgrade runs it")
	}
	return filepath.Join(*releases, "nsqmesh")
}

func TestReleaseIsUpgradedAndRolledBackUnderTraffic(t *testing.T) {
	last := lastRelease(t)
	t.Parallel()
	for _, setting := range []string{"default", "raft", "relay", "keys"} { // the others have memory, fsync and replicas
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			const once = time.Hour
			v := runTorture(t, config{
				bin: *current, other: last, setting: setting, faults: []string{"upgrade"}, seed: 3, load: 10 * time.Second, gap: once, rate: 200,
			})
			for _, violation := range v.violations {
				t.Error(violation)
			}
			for _, n := range v.run.members() {
				if n.other != "" {
					t.Errorf("%v was not upgraded", n)
				}
			}
		})
	}
}

// startMesh starts nodes of a program, without any load.
func startMesh(t *testing.T, program string, nodes int, env ...string) []*node {
	t.Helper()
	run := &torture{cfg: &config{bin: program, nodes: nodes, env: env, setting: "default", dir: t.TempDir(), quiet: true}}
	t.Cleanup(run.end)
	if err := run.build(t.Context()); err != nil {
		t.Fatal(err)
	}
	return run.members()
}

// An invocation is one command of an operator's session.
type invocation struct {
	args   string // $TCP stands for the TCP address of the node that is asked
	status int
	prints string // a regular expression for standard output and error
	reads  bool   // it changes nothing, so it is repeated until the mesh has caught up
}

func shows(args, prints string) invocation {
	return invocation{args: args, prints: prints, reads: true}
}

// hasDepth checks the depth of a channel in the whole mesh, which comes before the list of its nodes.
func hasDepth(channel string, depth int) invocation {
	return shows("channel info -o json "+channel, fmt.Sprintf(`^\{[^{]*"depth":%d,`, depth))
}

func refused(args string, status int, prints string) invocation {
	return invocation{args: args, status: status, prints: prints}
}

var operatorSession = []invocation{
	shows("mesh --check --expect=3", "node2"),
	shows("node list", `(?s)node0 .*OK.*node1 .*OK.*node2 .*OK`),
	shows("node info node1", "node1"),
	shows("node health", ""),
	{args: "policy set orders replicas=3 retain=1h --yes"},
	{args: "policy change jobs durability=fsync max-depth=2 --yes"},
	shows("policy list", `(?s)jobs.*max-depth=2.*orders.*replicas=3`),
	{args: "channel create orders/billing"},
	{args: "channel create jobs/workers"},
	shows("mesh --check --expect=3", ""),
	{args: "pub orders three.txt"},
	shows("topic list", `orders`),
	hasDepth("orders/billing", 3),
	shows("channel lag", `orders.+billing`),
	shows("message list orders/billing", `(?s)first.*second.*third`),
	shows("message find orders second", `second`),
	shows("stat --count=1", `orders`),
	shows("status", ""),
	shows("node disk", ""),
	shows("node risk", "node0"),

	{args: "pub jobs --nsqd-tcp-address=$TCP --message=one"},
	{args: "pub jobs --nsqd-tcp-address=$TCP --message=two"},
	refused("pub jobs --nsqd-tcp-address=$TCP --message=three --retry=0", 1, "full"),
	refused("topic info unknown -o json", 1, `"not_found"`),
	refused("policy change orders replicas=5 --yes", 1, "needs 5 nodes"),
	refused("channel replay jobs/workers --from=start --yes", 1, "retain"),
	hasDepth("jobs/workers", 2),

	{args: "channel pause jobs/workers"},
	shows("channel list jobs", "paused"),
	{args: "channel unpause jobs/workers"},
	{args: "channel empty jobs/workers --yes"},
	hasDepth("jobs/workers", 0),
	{args: "tail orders --channel=billing -n 3 --yes", prints: `first`},
	hasDepth("orders/billing", 0),
	{args: "channel replay orders/billing --from=start --yes"},
	hasDepth("orders/billing", 3),
	shows("dead-letter list", ""),

	{args: "apply mesh.toml --yes"},
	shows("export", `(?s)max-attempts.*mails`),
	{args: "backup create monday.backup"},
	shows("backup verify monday.backup", "orders"),
	{args: "backup restore monday.backup --topic=orders --as=restored"},
	shows("message list restored/billing", `second`),
	{args: "topic delete jobs --yes"},
	{args: "topic info jobs -o json", status: 1, prints: `"not_found"`, reads: true},
}

func TestReleasedCommandsWorkWithTodaysNodes(t *testing.T) {
	last, dir := lastRelease(t), t.TempDir()
	t.Parallel()
	asked := startMesh(t, *current, 3)[0].where()
	for name, text := range map[string]string{
		"three.txt": "first\nsecond\nthird\n",
		"mesh.toml": "[policy.mails]\nmax-attempts = 5\n\n[topic.mails]\nchannels = [\"send\"]\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range operatorSession {
		c.mustRun(t, last, dir, asked)
	}
}

// mustRun fails the test unless the command ends as it should.
func (c invocation) mustRun(t *testing.T, program, dir string, asked *address) {
	t.Helper()
	run := func() error { return c.run(t.Context(), program, dir, asked) }
	if c.reads {
		testkit.Retry(t, run)
	} else if err := run(); err != nil {
		t.Fatal(err)
	}
}

// run runs the command in dir against a node, and returns an error unless it ends as it should.
func (c invocation) run(ctx context.Context, program, dir string, asked *address) error {
	ctx, cancel := context.WithTimeout(ctx, 2*testkit.Patience)
	defer cancel()
	args := strings.Fields(strings.ReplaceAll(c.args, "$TCP", asked.tcp))
	cmd := exec.CommandContext(ctx, program, append(args, "--http-client-request-timeout=1m")...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "NSQMESH_ADDRESS=" + asked.http}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != c.status || !regexp.MustCompile(c.prints).Match(out) {
		return fmt.Errorf("%s: want status %d and %q, got %v and\n%s", c.args, c.status, c.prints, err, out)
	}
	return nil
}
