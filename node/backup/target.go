package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// surveyTarget returns the state of the mesh to restore into. It waits for journals to elect their leaders, but fails
// at once if a permanent node is down or draining.
func (m *Mesh) surveyTarget(ctx context.Context) (*survey, error) {
	for p := (retryBudget{mesh: m}); ; {
		s, err := m.survey(ctx)
		if err == nil {
			err = s.checkNodes()
		}
		if err != nil {
			return nil, err
		}
		if err := s.checkLeaders(); err == nil || !p.wait(ctx, err.Error()) {
			return s, err
		}
	}
}

// checkNodes returns an error unless all nodes but sidecars are up and take messages. An absent one may hold data.
func (s *survey) checkNodes() error {
	if len(s.unreachable) > 0 {
		return errors.New(s.unreachable[0])
	}
	if len(s.absent) > 0 {
		return fmt.Errorf("%s is down: start it, or run nsqmesh mesh forget %[1]s if it is gone for good", s.absent[0].Name)
	}
	permanent := s.without(isSidecar).nodes
	if len(permanent) == 0 {
		return errors.New("the mesh has only sidecars, and a restore needs a node without --sidecar")
	}
	for _, node := range permanent {
		if node.Draining {
			return fmt.Errorf("%s is draining: stop it, or cancel the drain", node.Name)
		}
	}
	return nil
}

// checkLeaders returns an error unless exactly one node has answered for each replicated journal.
func (s *survey) checkLeaders() error {
	leaders := map[string]int{}
	for _, node := range s.nodes {
		for _, journal := range node.Leads {
			leaders[journal]++
		}
	}
	for _, node := range s.nodes {
		for _, journal := range node.Copies {
			if leaders[journal] != 1 {
				return fmt.Errorf("the replicated journal %s has no stable leader: see nsqmesh journal status", journal)
			}
		}
	}
	return nil
}

// notEmptyError is an ErrNotEmpty with a text of its own, because a restore of single topics needs no empty mesh.
type notEmptyError string

func notEmptyErrorf(format string, args ...any) error {
	return notEmptyError(fmt.Sprintf(format, args...))
}

func (o notEmptyError) Error() string { return string(o) }
func (o notEmptyError) Unwrap() error { return ErrNotEmpty }

// checkTarget returns an error if another restore is unfinished, or if the topics hold messages that this one has not
// stored. A rerun recognizes its own topics by their value of the setting restoring.
func (r *Restorer) checkTarget(ctx context.Context, all *survey, startOver bool) error {
	if r.marks.hasMarker() && !startOver {
		return ErrInterrupted
	}
	for _, rule := range r.marks.found {
		mark := rule.Policy[policy.Restoring]
		isMarked := func(t Topic) bool { return policy.Matches(rule.Pattern, t.Name) }
		switch {
		case isMarker(rule) && rule.Pattern != r.marks.legacyMarker:
			return notEmptyErrorf("another restore has not finished, as the policy %s says", rule.Pattern)
		case mark != "" && !r.marks.isOurs(mark) && (r.backup.whole || slices.ContainsFunc(r.backup.Topics, isMarked)):
			return notEmptyErrorf("another restore of %s has not finished. Repeat that command. "+
				"To give it up, delete only the topics that it has created, and run nsqmesh policy unset '%[1]s' %s",
				rule.Pattern, policy.Restoring)
		}
	}
	// An interrupted run may have closed topics to clients before it found them empty. Then the check is left to
	// closeTopics, which reopens them if they are in use.
	if slices.ContainsFunc(r.markedPatterns(), func(pattern string) bool { return r.marks.of(pattern) == r.marks.closed }) {
		return nil
	}
	return r.checkEmpty(ctx, all)
}

// noteNodes adds to the plan what a user should know of the nodes.
func (r *Restorer) noteNodes() {
	r.plan.noteAbout(r.before.missedSidecars(), "sidecars that are down may return with messages of their own: %s")
	for _, node := range r.before.nodes {
		if node.Unjoined { // no obstacle, because its seeds may be the very nodes that were lost
			r.plan.note("%s has never reached its seeds, and is restored alone: if they return with their data, messages are there twice", node.Name)
		}
	}
}

const useANewMesh = "a restore would mix with that, or deliver messages twice. Use a new mesh, or restore single topics with --topic"

// checkEmpty returns an error if a chosen topic has messages. For a whole backup no topic must ever have had any, or a wrong address could
// hit a mesh whose consumers are merely up to date.
func (r *Restorer) checkEmpty(ctx context.Context, s *survey) error {
	mustBeEmpty := func(topic string) bool { return !r.marks.owns(topic) && (r.backup.whole || r.backup.has(topic)) }
	if stores := s.uncounted(mustBeEmpty); len(stores) > 0 {
		return notEmptyErrorf("the mesh may have messages already: %v", stores)
	}
	streams, published := s.streamsByTopic(), map[string]bool{}
	for _, node := range s.nodes {
		for _, topic := range node.Target.Published {
			published[topic] = true
		}
	}
	for _, t := range s.topics() {
		switch {
		case r.marks.owns(t.Name): // its messages are from an interrupted run of this restore
		case r.backup.whole:
			if published[t.Name] || t.InMemory > 0 || len(streams[t.Name]) > 0 {
				return fmt.Errorf("%w: it has the topic %s, and %s%s", ErrNotEmpty, t.Name, useANewMesh, s.adviceOnTicks(t.Name))
			}
		case r.backup.has(t.Name):
			stored, err := r.mesh.hasRecords(ctx, streams[t.Name])
			if err != nil {
				return err
			}
			if stored || t.InMemory > 0 {
				return notEmptyErrorf("the topic %s has messages. Restore it under another name with --as", t.Name)
			}
		}
	}
	return nil
}

// adviceOnTicks returns a further sentence if config files give a topic a schedule, which publishes into any new mesh.
func (s *survey) adviceOnTicks(topic string) string {
	if rules := s.policies(); rules.InFile(topic)[policy.ScheduleSetting] == "" || rules.For(topic).Schedule == "" {
		return ""
	}
	return ". If this mesh is new and the topic has only the ticks of its schedule, delete it, and restore before its next tick"
}

// checkPolicies returns an error if the mesh already has a policy that differs from the plan. When a restore is resumed,
// it is enough that the plan has the same pattern.
func (r *Restorer) checkPolicies() error {
	inForce := r.plan.inForce(r.before)
	for _, rule := range withoutMarks(r.before.policies()) {
		known := r.backup.has(rule.Pattern) || slices.ContainsFunc(inForce, func(planned policy.Rule) bool { return planned.Pattern == rule.Pattern })
		if resumed := r.marks.owns("*"); resumed && known {
			continue
		}
		if rule.Source == policy.Mesh && !maps.Equal(rule.Policy, r.plan.rules.Of(rule.Pattern)) {
			return fmt.Errorf("%w: it has a policy for %s, and %s", ErrNotEmpty, rule.Pattern, useANewMesh)
		}
	}
	return nil
}

// streamsByTopic returns for each topic its streams, the sequences of its messages in journals, except unused ones.
func (s *survey) streamsByTopic() map[string][]stream {
	all := map[string][]stream{}
	for n := range s.nodes {
		for _, one := range s.nodes[n].Streams {
			if one.Last > 0 {
				all[one.Topic] = append(all[one.Topic], stream{Stream: one, node: &s.nodes[n]})
			}
		}
	}
	return all
}

// hasRecords reports whether any of the streams has an unfinished or retained message.
func (m *Mesh) hasRecords(ctx context.Context, streams []stream) (bool, error) {
	for _, s := range streams {
		if record, err := m.firstRecord(ctx, s, 1); err != nil || record != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// firstRecord returns the first unfinished or retained message of a stream from a number on, or nil.
func (m *Mesh) firstRecord(ctx context.Context, s stream, from uint64) (*Record, error) {
	for s.next = from; s.next <= s.Last; {
		page, err := m.readPage(ctx, &s, batchBytes)
		if err != nil {
			return nil, fmt.Errorf("read topic %s on %s: %w", s.Topic, s.node.Name, err)
		}
		if len(page.Records) > 0 {
			return &page.Records[0], nil
		}
		s.next = page.Next
	}
	return nil, nil
}
