package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A backup stops nothing. Each node holds the state of its journals (hold.go), and the backup reads that at its own pace.
//
// But nodes do so at slightly different moments. In between, a message may leave a journal that is yet to be held for one that has been,
// because a node is drained, a policy is raised, a user moves it, or it becomes a dead letter. It is always added to its new queue before it
// leaves the old one. So the backup first surveys the mesh in several quick rounds:
//
//   - Nodes count all moves but those of dead letters, and a round counts only if there were none.
//   - Dead letters never stop, but they cannot go in a circle. So there is one round more than a message can have such moves, and the backup
//     adds what the dead-letter topics have gained in each.
//
// If a hold is lost, as when its node stops, the backup begins again.

// ErrIncomplete means that some durable messages could not be read.
var ErrIncomplete = errors.New("the backup is incomplete")

// Take writes a backup of a mesh. It holds every durable message that was acknowledged before the call and is unfinished when it returns.
// What cannot be reached in time is left out and named in Gaps. The backup is then written to its end all the same, and returned with
// ErrIncomplete, unless partial is set. After any other error the output lacks its end, so Read refuses it.
func Take(ctx context.Context, m Mesh, out io.Writer, partial bool) (*Summary, error) {
	run := &backupRun{mesh: &m, sources: map[string]uint32{}, streams: map[string][]*stream{}}
	run.summary.Head = Head{Format: format, Began: time.Now().UTC()}
	run.retryBudget.mesh = &m
	run.lease = newLease(m.Client)
	defer run.lease.keep(ctx)()
	s, err := run.lease.survey(ctx, run.mesh)
	if err != nil {
		return nil, err
	}
	run.summary.Mesh, run.summary.Node = s.nodes[0].Mesh, s.nodes[0].State.ID
	if run.file, err = newWriter(out, run.summary.Head); err != nil {
		return nil, err
	}
	if s, err = run.read(ctx, s); err != nil {
		return nil, err
	}
	run.summary.members = slices.Collect(maps.Keys(m.members))
	run.summary.addresses = m.Addresses
	c := &run.summary.Catalog
	c.Ended = time.Now().UTC()
	c.Nodes = s.size()
	c.Policies = s.policies()
	c.Topics = s.topics()
	c.Failed = len(c.Gaps) > 0 && !partial
	run.summary.addUp()
	if err := run.file.writeJSON(kindCatalog, c); err != nil {
		return nil, err
	}
	if c.Failed {
		return &run.summary, fmt.Errorf("%w: %s", ErrIncomplete, strings.Join(c.Gaps, "; "))
	}
	return &run.summary, nil
}

// backupRun holds the state of one call of Take.
type backupRun struct {
	mesh        *Mesh
	lease       *lease
	file        *writer
	summary     Summary
	retryBudget retryBudget

	// acceptsGaps is set once the backup has run out of time or passes. Obstacles are then
	// recorded as gaps, and no longer waited out.
	acceptsGaps bool

	// startedOver is set after the first pass. A failing sidecar is then skipped.
	startedOver bool

	// sources gives each journal its number for Record.Source.
	sources map[string]uint32

	// streams holds the streams of each topic, with their read positions in this pass.
	streams map[string][]*stream

	// messages and bytes count the records of this pass and their bodies, for progress reports.
	messages, bytes int64
}

// maxPasses limits how often a backup starts over, because each pass adds to the file.
const maxPasses = 4

// read copies all durable messages into the backup, from snapshots between which none has moved to another node. If
// some cannot be read it starts over, up to maxPasses times. It returns the last state of the mesh.
func (run *backupRun) read(ctx context.Context, s *survey) (*survey, error) {
	for pass := 1; ; pass++ {
		stable, err := run.surveyUntilStable(ctx, s)
		if err != nil {
			return nil, err
		}
		s = stable[len(stable)-1]
		run.acceptsGaps = run.acceptsGaps || pass == maxPasses
		run.startedOver = pass > 1
		run.summary.MissedSidecars = nil
		held := stable[1 : len(stable)-1] // the first and the last round only show that nothing moved
		run.summary.missSidecars(held[0].missedSidecars()...)
		unread, err := run.readHeld(ctx, held)
		switch {
		case err != nil || ctx.Err() != nil:
			return nil, cmp.Or(err, ctx.Err())
		case len(unread) == 0 || run.acceptsGaps:
			run.addGaps(unread...)
			return s, nil
		case run.mesh.Waiting != nil:
			run.mesh.Waiting(unread[0] + "; beginning again")
		}
		sleep.For(ctx, min(time.Duration(pass)*time.Second, run.mesh.Wait))
	}
}

// readHeld writes all messages of the first round of snapshots to the backup, in place of any earlier attempt. From
// later rounds it adds only new dead letters, which the first may have missed on their way between nodes.
func (run *backupRun) readHeld(ctx context.Context, held []*survey) (unread []string, err error) {
	if err := run.voidAll(); err != nil {
		return nil, err
	}
	var letters []string
	for i, s := range held {
		letters = append(letters, s.deadLetterTopics()...)
		more, err := run.readAll(ctx, s, func(topic string) bool { return i == 0 || slices.Contains(letters, topic) })
		unread = append(unread, more...)
		if err != nil || (len(unread) > 0 && !run.acceptsGaps) {
			return unread, err
		}
	}
	return unread, nil
}

// voidAll lets the backup start over. It writes an empty batch for each topic, which cancels all earlier ones.
func (run *backupRun) voidAll() error {
	for _, topic := range slices.Sorted(maps.Keys(run.summary.Contents)) {
		void := Batch{Topic: topic}
		run.summary.count(void)
		if err := run.file.write(kindBatch, void.Append); err != nil {
			return err
		}
	}
	clear(run.streams)
	run.messages, run.bytes = 0, 0
	return nil
}

// surveyUntilStable has all nodes snapshot their journals, round after round, until roundsNeeded rounds in a row are
// usable and no message has moved between them. A moving message could be in no snapshot. It returns those rounds and
// the next one, which confirms that nothing has moved.
func (run *backupRun) surveyUntilStable(ctx context.Context, s *survey) (stable []*survey, err error) {
	stable = []*survey{s}
	for moving := false; len(stable) <= s.roundsNeeded(); {
		usable := false
		if moving {
			sleep.For(ctx, retryPause)
		} else if usable, err = run.checkObstacles(ctx, s); err != nil {
			return nil, err
		}
		before := s
		if err := run.mesh.retry(ctx, func() (err error) { s, err = run.lease.survey(ctx, run.mesh); return err }); err != nil {
			return nil, err
		}
		if moving = s.movedSince(before); moving {
			run.noteMoves()
		}
		now, then := s.without(isSidecarWithoutStreams), before.without(isSidecarWithoutStreams)
		run.summary.Moved = run.summary.Moved || now.size() < then.size() // a node has been drained
		if !usable || moving || !now.hasNodesOf(then) {
			stable = nil
		}
		stable = append(stable, s)
	}
	return stable, nil
}

// noteMoves records that messages moved during the backup, and tells the user once. That restarts the retry timeout.
func (run *backupRun) noteMoves() {
	run.retryBudget.renew()
	if !run.summary.Moved && run.mesh.Waiting != nil {
		run.mesh.Waiting("a drain, a policy or a user is moving messages")
	}
	run.summary.Moved = true
}

// checkObstacles reports whether the backup can use this state of the mesh. If messages are out of reach, it pauses for
// a retry. When the time is up it accepts gaps from then on.
func (run *backupRun) checkObstacles(ctx context.Context, s *survey) (usable bool, err error) {
	obstacles := s.obstacles()
	if len(obstacles) == 0 {
		run.retryBudget.renew()
	}
	switch {
	case len(obstacles) == 0, run.acceptsGaps:
		run.addGaps(obstacles...)
		return true, nil
	case run.retryBudget.wait(ctx, obstacles[0]), ctx.Err() != nil: // wait is true while there is time for a retry
		return false, ctx.Err()
	}
	run.acceptsGaps = true
	return false, nil
}

func (run *backupRun) addGaps(gaps ...string) {
	for _, gap := range gaps {
		if !slices.Contains(run.summary.Gaps, gap) {
			run.summary.Gaps = append(run.summary.Gaps, gap)
		}
	}
}

// longestChain limits how many dead-letter topics a message is assumed to pass through, one after the other.
const longestChain = 8

// roundsNeeded returns how many rounds of snapshots in a row a backup needs: two, plus one for each dead-letter topic
// that a message may pass through meanwhile, because nodes report all moves except those of dead letters.
func (s *survey) roundsNeeded() int { return 2 + min(len(s.deadLetterTopics()), longestChain) }

func (s *survey) deadLetterTopics() []string {
	var all policy.Rules
	for _, node := range s.nodes { // their config files may differ
		all = append(all, node.Policies...)
	}
	return all.DeadLetterTopics()
}

// movedSince reports whether any node has moved messages to another queue since an earlier survey, as a drain does.
func (s *survey) movedSince(before *survey) bool {
	return slices.ContainsFunc(s.nodes, func(now surveyed) bool {
		return slices.ContainsFunc(before.nodes, func(then surveyed) bool { return sameProcess(now, then) && now.Moves != then.Moves })
	})
}

// hasNodesOf reports whether no node has joined, left or restarted between two surveys. Only then do their counters
// show whether messages have moved.
func (s *survey) hasNodesOf(other *survey) bool {
	return slices.EqualFunc(s.nodes, other.nodes, sameProcess)
}

func sameProcess(a, b surveyed) bool { return a.State.ID == b.State.ID && a.Generation == b.Generation }

// minReplicas is the number of replicas of the smallest replicated journal.
const minReplicas = 3

// mayHaveLocalJournal reports whether a node has an unreplicated journal, or is known only by name.
func (m Member) mayHaveLocalJournal() bool { return m.Local || m.Remembered }

// uncounted returns the stores that may have messages of the wanted topics, and that the nodes cannot
// open. It leaves out the journals that some node leads, and those that only lack a leader, which shows in Copies.
func (s *survey) uncounted(wanted func(topic string) bool) (all api.UncountedStores) {
	for _, node := range s.nodes {
		all = append(all, node.Uncounted.OfTopics(wanted).On(node.Name)...)
	}
	return slices.DeleteFunc(all, func(store api.UncountedStore) bool {
		isLed := slices.ContainsFunc(s.nodes, func(n surveyed) bool { return slices.Contains(n.Leads, store.Journal) })
		return store.Journal != "" && (isLed || store.Cause != api.StoreClosed)
	})
}

func isDurableUnder(rules policy.Rules) func(topic string) bool {
	return func(topic string) bool { return rules.SharedSafety(topic) > 0 }
}

// obstacles returns why a backup of this state of the mesh might miss a durable message, or have one twice.
func (s *survey) obstacles() []string {
	all := slices.Concat(s.unreachable, s.silentSidecars())
	rules := s.policies()
	index, unreplicated := policy.NewIndex(rules), false
	for _, t := range s.without(isSidecar).topics() {
		limits := index.For(t.Name)
		unreplicated = unreplicated || (limits.Durable() && limits.Replicas <= 1)
		if t.InMemory > 0 && index.RulesOf(t.Name).SharedSafety(t.Name) > 0 {
			all = append(all, fmt.Sprintf("topic %s has messages from before it was durable, which are not in a journal yet", t.Name))
		}
	}
	for _, store := range s.without(isSidecar).uncounted(isDurableUnder(rules)) {
		all = append(all, store.String())
	}
	allReplicasMayBeDown := len(s.absent) >= minReplicas
	for _, node := range s.absent {
		if node.mayHaveLocalJournal() || unreplicated || allReplicasMayBeDown {
			all = append(all, fmt.Sprintf("%s is down, and may have durable messages that no running node has: "+
				"start it, or run nsqmesh mesh forget %[1]s if it is gone for good", node.Name))
		}
	}
	var replicated, led []string
	for _, node := range s.nodes {
		replicated, led = append(replicated, node.Copies...), append(led, node.Leads...)
		if node.Unjoined {
			all = append(all, unjoined(node.Name))
		}
		for _, stream := range node.Streams {
			if stream.Moving {
				all = append(all, fmt.Sprintf("%s has not finished moving messages of topic %s", node.Name, stream.Topic))
			}
		}
	}
	for _, journal := range slices.Compact(slices.Sorted(slices.Values(replicated))) {
		if !slices.Contains(led, journal) {
			all = append(all, fmt.Sprintf("the replicated journal %s has no leader: see nsqmesh journal status", journal))
		}
	}
	if slices.ContainsFunc(rules, isMarker) || len(rules.Restoring()) > 0 {
		all = append(all, "a restore into this mesh has not finished")
	}
	return all
}
