package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

const (
	drainPollInterval = 200 * time.Millisecond // interval between progress requests
	leaveTimeout      = 10 * time.Second       // how long a drained node may take to stop
	stallTimeout      = time.Minute            // how long a node that may still run is asked in vain
)

const drainManual = `nsqmesh node drain empties a node, stops it and waits until it has left the
mesh.

usage: nsqmesh node drain [options] NODE

    nsqmesh node drain node-c
        send publishers elsewhere, wait for consumers, move the remaining
        messages to other nodes, then stop node-c

    nsqmesh node drain --grace=0 --timeout=1m node-c
        move the messages without waiting for consumers

    nsqmesh node drain --stay node-c
        drain node-c but keep it running

    nsqmesh node drain --cancel node-c
        return node-c to normal service; moved messages do not come back

NODE is a name, an id or an address as nsqmesh mesh info shows them, or
host:port of the nsqd's HTTP API for a node without a mesh. A message is removed
only after another node has stored it, so none is lost, but there may be
duplicates. --grace and --timeout default to the node's --drain-wait and
--drain-timeout. The command fails (exit status 1) if messages remain, if the
node cannot count them, if it stops first, or if it is silent for a minute. It
warns if too few nodes remain for all replicas, if ephemeral queues have
messages, or if the node is the only voter of a catalog group without a spare.
At a terminal it then asks first.
`

func Drain() cli.Command {
	return cli.ToolCommand("node drain", "move a node's messages to other nodes and stop it", drainManual, func(f *cli.Flags) cli.Run {
		t := &drainTool{flags: f, wait: unset, review: cli.NewReview(f)}
		f.Add(&t.wait, "grace", "`duration` to wait for consumers before moving the remaining messages (default: the node's --drain-wait)")
		f.Lookup("grace").DefValue = ""
		f.Add(&t.timeout, "timeout", "maximum `duration` of the whole drain (default: the node's --drain-timeout)")
		f.Add(&t.stay, "stay", "keep the node running after the drain")
		f.Add(&t.cancel, "cancel", "cancel a drain and return the node to normal service")
		f.Add(&t.cancel, "undo", "the same as --cancel")
		f.Add(&t.detach, "detach", "return as soon as the drain has started")
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

const unset = time.Duration(-1)

type drainTool struct {
	flags                *cli.Flags
	wait, timeout        time.Duration
	stay, cancel, detach bool
	review               *cli.Review
}

// drainReport is the progress of a drain. State can also be "left", for a node that has stopped.
type drainReport struct {
	Node string `json:"node"`
	api.Drain
}

// run starts or cancels the drain of a node after confirmation. Unless --detach is given, it follows a drain to its
// end.
func (t *drainTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	node, err := findNode(ctx, c, words[0])
	if err != nil {
		return err
	}
	isStranger := node.ID == "" && !slices.Contains(c.Lookupds, node.HTTP)
	if isStranger && t.flags.FromContext("address") { // it must not get the context's token
		return cli.WrongUsage("%s is not in the mesh of the context: add --address=%[1]s", node.HTTP)
	}
	act := t.action(node)
	plan, err := planOf(ctx, c, act)()
	if err != nil && t.review.Preview { // a real drain goes on without a plan
		return err
	}
	approved, err := t.review.Decide(ctx, std, "Drain "+node.Name+"?", plan)
	if !approved {
		return err
	}
	report, err := beginDrain(ctx, c, node, act)
	if err != nil {
		return err
	}
	if !t.cancel && !t.detach {
		report, err = t.watch(ctx, c, node, report, cli.NewConsole(std))
	}
	return cmp.Or(err, std.Show(report, func(std cli.Stdio) { report.print(std.Out) }))
}

func (t *drainTool) action(node cluster.Member) admin.Action {
	act := admin.Action{Kind: admin.DrainNode, Nodes: []string{cmp.Or(node.ID, node.HTTP)}}
	act.Drain.Stop = !t.stay
	if t.cancel {
		act.Kind = admin.CancelDrain
	}
	if t.wait != unset {
		act.Drain.Wait = t.wait.String()
	}
	if t.timeout != 0 {
		act.Drain.Timeout = t.timeout.String()
	}
	return act
}

// findNode returns the member with a name, an id or an address. For any other host:port it returns a Member without ID.
func findNode(ctx context.Context, c *cluster.Cluster, word string) (cluster.Member, error) {
	report, err := c.Mesh(ctx)
	if err == nil {
		var m cluster.Member
		if m, err = report.Find(word); err == nil {
			return m, nil
		}
	}
	if !errors.Is(err, cluster.ErrSeveralNodes) && strings.Contains(word, ":") {
		return cluster.Member{Name: word, HTTP: word}, nil
	}
	return cluster.Member{}, err
}

// beginDrain starts or cancels a drain. It calls the node by its address, because the node need not be a member.
func beginDrain(ctx context.Context, c *cluster.Cluster, node cluster.Member, act admin.Action) (*drainReport, error) {
	act.Nodes = []string{node.HTTP}
	report, singleNode := &drainReport{Node: node.Name}, cluster.Cluster{API: c.API, Named: act.Nodes}
	err := singleNode.DoHere(nodehttp.ForNode(ctx, node.ID), act, report)
	if errors.Is(err, nodehttp.ErrWrongNode) {
		return nil, fmt.Errorf("%s was not reached: %w; correct that, or name a port of its own with --address", node.Name, nodehttp.ErrWrongNode)
	}
	switch code, _ := cluster.Refused(err); code {
	case "NOT_FOUND":
		return nil, fmt.Errorf("%s cannot be drained: it is a stock nsqd", node.Name)
	case "NOT_DRAINING":
		return nil, fmt.Errorf("%s is not draining", node.Name)
	}
	return report, err
}

// watch polls the progress of a drain until it is complete, fails or is cancelled, or the node stops.
func (t *drainTool) watch(ctx context.Context, c *cluster.Cluster, node cluster.Member, last *drainReport, console *cli.Console) (*drainReport, error) {
	var shown atomic.Pointer[drainReport]
	shown.Store(last)
	end := console.Follow(func() string { return shown.Load().line() })
	defer end()
	for answeredAt := time.Now(); ; {
		switch {
		case last.State == "failed":
			return last, fmt.Errorf("%s is not empty: %s", node.Name, last.Error)
		case last.State == "serving":
			return last, errors.New("the drain was cancelled")
		case last.State == "drained" && last.Stay:
			return last, nil
		}
		if !sleep.For(ctx, drainPollInterval) {
			console.Say("%s keeps draining; to stop it, run nsqmesh node drain --cancel %s", node.Name, node.Name)
			return last, ctx.Err()
		}
		next := &drainReport{Node: node.Name}
		if err := c.API.Get(nodehttp.ForNode(ctx, node.ID), node.HTTP, "/drain", nil, next); err != nil {
			if ctx.Err() != nil {
				continue // the sleep above reports the interruption
			}
			if mayBeStalled(ctx, c, node, last, err) {
				if time.Since(answeredAt) < stallTimeout {
					continue
				}
				return last, fmt.Errorf("%s does not answer, and may still be draining: %w", node.Name, err)
			}
			if last.State != "drained" {
				if !leftDrained(ctx, c, node) {
					return last, fmt.Errorf("%s stopped before it was empty: %w", node.Name, err)
				}
				last.Waiting, last.InFlight, last.Deferred, last.Copying, last.Error = 0, 0, 0, 0, ""
			}
			last.State = "left"
			return last, nil
		}
		last, answeredAt = next, time.Now()
		shown.Store(last)
	}
}

// mayBeStalled reports whether a node may still run, although a request to it has failed with err. The mesh lists a node
// that stalls as dead, so only a closed port or a goodbye shows that it has stopped.
func mayBeStalled(ctx context.Context, c *cluster.Cluster, node cluster.Member, last *drainReport, err error) bool {
	if syserr.Refused(err) || errors.Is(err, nodehttp.ErrWrongNode) {
		return false
	}
	if node.ID != "" {
		if report, err := c.Mesh(ctx); err == nil {
			m, err := report.Find(node.ID)
			return !cli.IsNotFound(err) && m.Status != "left"
		}
	}
	return last.State != "drained" // which is the last word of a node that stops
}

// leftDrained reports whether a node has completed its drain between two requests for its progress.
// The mesh forgets a drained node, whereas it lists one that has stopped or crashed.
func leftDrained(ctx context.Context, c *cluster.Cluster, node cluster.Member) bool {
	if node.ID == "" {
		return false
	}
	forgotten := false
	_ = cluster.Await(ctx, leaveTimeout, func() bool {
		report, err := c.Mesh(ctx)
		if err != nil {
			return false
		}
		m, err := report.Find(node.ID)
		forgotten = cli.IsNotFound(err)
		return forgotten || m.Status == "dead"
	})
	return forgotten && !wasGivenUp(ctx, c, node)
}

// wasGivenUp reports whether the audit log says that somebody has made the mesh forget a node.
func wasGivenUp(ctx context.Context, c *cluster.Cluster, node cluster.Member) bool {
	var log admin.Audit
	_ = c.View(ctx, "/audit", nil, &log) // a drain needs no audit log
	for _, e := range log.Latest() {
		act := e.Action
		isAboutNode := slices.Contains(act.Nodes, node.Name) || slices.Contains(act.Nodes, node.ID)
		if isAboutNode && e.Result.OK && (act.Kind == admin.Drained || act.Kind == admin.ForgetNode) {
			return act.Kind == admin.ForgetNode
		}
	}
	return false
}

func (r *drainReport) line() string {
	s := fmt.Sprintf("%s %s %s: %d waiting, %d in flight, %d deferred, %d moved", r.Node, r.State,
		cli.Brief(time.Duration(r.ForMs)*time.Millisecond), r.Waiting, r.InFlight, r.Deferred, r.Moved)
	if r.Copying > 0 {
		s += fmt.Sprintf(", %d to copy", r.Copying)
	}
	if r.Error != "" && (r.State == "waiting" || r.State == "moving") {
		s += " (" + r.Error + ")"
	}
	return s
}

func (r *drainReport) print(w io.Writer) {
	fmt.Fprintln(w, r.line())
	for _, name := range slices.Sorted(maps.Keys(r.MovedTo)) {
		fmt.Fprintf(w, "    %d to %s\n", r.MovedTo[name], name)
	}
	if r.HistoryMoved > 0 {
		fmt.Fprintf(w, "    %d of the retained history, which other nodes keep now\n", r.HistoryMoved)
	}
	if r.HistoryLeft > 0 {
		fmt.Fprintf(w, "    %d retained messages were not moved, because no other node runs\n", r.HistoryLeft)
	}
	if r.Dropped > 0 {
		fmt.Fprintf(w, "    %d dropped from ephemeral topics and channels\n", r.Dropped)
	}
}
