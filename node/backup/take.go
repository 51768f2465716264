package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// A backup stops nothing. It reads each stream from its start, and the numbers of a replicated one stay valid when another node takes it
// over. But a message may leave a stream that is yet to be read for one that has been, because a node is drained, a policy is raised, or it
// becomes a dead letter. It is always added to its new place before it leaves the old one. So the backup goes round again and reads what the
// streams have gained, and a message can only escape by moving in every round:
//
//   - Nodes count the moves of drains and policies, and a round counts only if there were none.
//   - Dead letters never stop, but they cannot go in a circle. So there is one round more than a message can have such moves.

// ErrIncomplete means that some durable messages could not be read.
var ErrIncomplete = errors.New("the backup cannot be complete")

// Take writes a backup of a mesh. It holds every durable message that was acknowledged before the call and is unfinished when it returns.
// After an error the output lacks its end, so Read refuses it. With partial, what cannot be reached in time is left out and named in Gaps.
func Take(ctx context.Context, m Mesh, out io.Writer, partial bool) (*Summary, error) {
	t := &taker{mesh: &m, partial: partial, sources: map[string]uint32{}, streams: map[string][]*stream{}}
	t.summary.Head, t.patience.mesh = Head{Format: format, Began: time.Now().UTC()}, &m
	s, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	if t.file, err = newWriter(out, t.summary.Head); err != nil {
		return nil, err
	}
	if s, err = t.rounds(ctx, s); err != nil {
		return nil, err
	}
	c := &t.summary.Catalog
	c.Ended, c.Nodes, c.Policies, c.Topics = time.Now().UTC(), s.size(), s.policies(), s.topics()
	t.summary.dropDeleted()
	return &t.summary, t.file.writeJSON(kindCatalog, c)
}

type taker struct {
	mesh     *Mesh
	file     *writer
	summary  Summary
	patience patience
	partial  bool
	resigned bool // obstacles are gaps from now on

	sources         map[string]uint32    // by journal
	streams         map[string][]*stream // by topic
	messages, bytes int64                // written
	backlog         int64                // of these messages, those that are older than the backup
}

// rounds reads the mesh until no message can have escaped, and returns its last survey.
func (t *taker) rounds(ctx context.Context, s *survey) (*survey, error) {
	for calm, moving := 0, false; calm < s.roundsNeeded(); {
		whole := false
		var err error
		if moving { // reading now would get many messages from both places
			sleep.For(ctx, retryPause)
		} else if whole, err = t.round(ctx, s); err != nil {
			return nil, err
		}
		before := s
		if err := t.mesh.retry(ctx, func() (err error) { s, err = t.mesh.survey(ctx); return err }); err != nil {
			return nil, err
		}
		if moving = s.movedSince(before); moving {
			t.noteMoves()
		}
		t.summary.Moved = t.summary.Moved || s.size() < before.size() // a node has been drained
		if calm++; !whole || moving || !s.hasNodesOf(before) {
			calm = 0
		}
	}
	return s, nil
}

func (t *taker) noteMoves() {
	if t.patience.renew(); !t.summary.Moved && t.mesh.Waiting != nil {
		t.mesh.Waiting("a drain, a policy or a user is moving messages")
	}
	t.summary.Moved = true
}

// round reads what the streams of a survey have gained, and reports whether nothing was in the way. Otherwise it has waited a moment.
func (t *taker) round(ctx context.Context, s *survey) (whole bool, err error) {
	obstacles, before := s.obstacles(), t.backlog
	if len(obstacles) == 0 || t.resigned {
		unread, err := t.readAll(ctx, s)
		if err != nil {
			return false, err
		}
		obstacles = append(obstacles, unread...)
	}
	if len(obstacles) == 0 || t.backlog > before { // new messages never end, so they are no progress
		t.patience.renew()
	}
	switch {
	case len(obstacles) == 0, t.resigned:
		t.addGaps(obstacles...)
		return true, nil
	case t.patience.wait(ctx, obstacles[0]), ctx.Err() != nil:
		return false, ctx.Err()
	case !t.partial:
		return false, fmt.Errorf("%w: %s", ErrIncomplete, strings.Join(obstacles, "; "))
	}
	t.resigned = true
	return false, nil
}

func (t *taker) addGaps(gaps ...string) {
	for _, gap := range gaps {
		if !slices.Contains(t.summary.Gaps, gap) {
			t.summary.Gaps = append(t.summary.Gaps, gap)
		}
	}
}

// roundsNeeded returns one more than a message can move without being counted: once to each dead-letter topic, and at least once, by a user.
func (s *survey) roundsNeeded() int {
	const longestChain = 8 // far more than anybody builds; a mesh may have thousands of dead-letter topics side by side
	targets := map[string]bool{}
	for _, rule := range s.policies() {
		if to := rule.Policy[policy.DeadLetter]; to != "" {
			targets[to] = true
		}
	}
	return 1 + min(max(len(targets), 1), longestChain)
}

// movedSince reports whether a node has counted a move since an earlier survey.
func (s *survey) movedSince(before *survey) bool {
	return slices.ContainsFunc(s.nodes, func(now surveyed) bool {
		return slices.ContainsFunc(before.nodes, func(then surveyed) bool { return sameRun(now, then) && now.Moves != then.Moves })
	})
}

// hasNodesOf reports whether the same processes have answered both surveys. One that has ended took its count of moves along.
func (s *survey) hasNodesOf(other *survey) bool {
	return slices.EqualFunc(s.nodes, other.nodes, sameRun)
}

func sameRun(a, b surveyed) bool { return a.State.ID == b.State.ID && a.Generation == b.Generation }

// fewestReplicas is the number of copies of the smallest replicated journal.
const fewestReplicas = 3

// obstacles returns why the streams of the survey may not hold all durable messages of the mesh.
func (s *survey) obstacles() []string {
	all, rules, unreplicated := slices.Clone(s.unheard), s.policies(), false
	for _, t := range s.topics() {
		limits := rules.For(t.Name)
		unreplicated = unreplicated || limits.Durable() && limits.Replicas <= 1
		if t.InMemory > 0 && rules.SharedSafety(t.Name) > 0 {
			all = append(all, fmt.Sprintf("topic %s has messages from before it was durable, which are not in a journal yet", t.Name))
		}
	}
	for _, node := range s.absent {
		if node.Local || node.Old || node.Remembered || unreplicated || len(s.absent) >= fewestReplicas {
			all = append(all, fmt.Sprintf("%s is down, and may have durable messages that no running node has: "+
				"start it, or run nsqmesh mesh forget %[1]s if it is gone for good", node.Name))
		}
	}
	var copies, led []string
	for _, node := range s.nodes {
		copies, led = append(copies, node.Copies...), append(led, node.Leads...)
	}
	for _, journal := range slices.Compact(slices.Sorted(slices.Values(copies))) {
		if !slices.Contains(led, journal) {
			all = append(all, fmt.Sprintf("the replicated journal %s has no leader: see nsqmesh journal status", journal))
		}
	}
	if slices.ContainsFunc(rules, isMarker) {
		all = append(all, "a restore into this mesh has not finished")
	}
	return all
}
