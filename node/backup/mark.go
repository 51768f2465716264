package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A restore marks its topics with the setting policy.Restoring: each by its name, or a whole mesh by the pattern *. The mark has two stages:
//
//	ID        closed. A client may have published just before, so the topic must still be found empty
//	ID/NODES  claimed: all its messages are from this restore, which has placed them for that many nodes

// withoutMarks returns rules without the temporary settings by which a restore closes topics to clients.
func withoutMarks(rules []policy.Rule) policy.Rules {
	var all []policy.Rule
	for _, rule := range rules {
		rule.Policy = maps.Clone(rule.Policy)
		delete(rule.Policy, policy.Restoring)
		if len(rule.Policy) > 0 && !isMarker(rule) {
			all = append(all, rule)
		}
	}
	return policy.NewRules(all)
}

// marks holds the marks of one restore, and those that it has found in the mesh.
type marks struct {
	// closed and claimed are this restore's values of the setting restoring, ID and ID/NODES.
	closed, claimed string

	// legacyMarker is the pattern by which release 0.3.0 would have marked this restore; see markerPrefix.
	legacyMarker string

	// whole is set for a full restore, which marks the pattern * instead of each topic.
	whole bool

	// found holds the mesh's policies before this run, with the marks of earlier ones.
	found policy.Rules
}

// newMarks returns the values of the setting restoring for this restore: ID closes a topic, and ID/NODES says that it
// holds only restored messages. The id derives from the backup and the chosen topics, so a rerun recognizes it.
func newMarks(c *choice, s *survey) marks {
	id := c.Began.UTC().Format("20060102-150405.000")
	if !c.whole {
		id += fmt.Sprintf("-%08x", crc32.ChecksumIEEE(fmt.Append(nil, c.newName))) // fmt sorts a map
	}
	return marks{
		closed: id, claimed: fmt.Sprintf("%s/%d", id, len(s.nodes)), legacyMarker: markerPrefix + id, whole: c.whole, found: s.policies(),
	}
}

// of returns the value that the setting restoring had for a topic before this run. A full restore sets it for "*".
func (m *marks) of(topic string) string {
	if m.whole {
		topic = "*"
	}
	return m.found.Of(topic)[policy.Restoring]
}

// isOurs reports whether a value of the setting restoring, ID or ID/NODES, has the id of this restore.
func (m *marks) isOurs(mark string) bool {
	return mark == m.closed || strings.HasPrefix(mark, m.closed+"/")
}

// owns reports whether an interrupted run of this restore has marked a topic as holding only restored messages.
func (m *marks) owns(topic string) bool {
	return m.hasMarker() || strings.HasPrefix(m.of(topic), m.closed+"/") // ID/NODES, for any number of nodes
}

// finished returns how many of the topics an interrupted restore has completed. A restore marks all topics as its own,
// and unmarks them in order at the end, so these are the topics before the first marked one.
func (m *marks) finished(topics []string) int {
	first := slices.IndexFunc(topics, func(topic string) bool { return m.isOurs(m.of(topic)) })
	if first < 0 || !m.owns(topics[first]) {
		return 0
	}
	return first
}

// markedPatterns returns the patterns that the restore closes to clients while it runs.
func (r *Restorer) markedPatterns() []string {
	switch {
	case !r.backup.whole:
		return r.backup.names()
	case r.backup.has(policy.DefaultDeadLetters): // no star covers it
		return []string{policy.DefaultDeadLetters, "*"}
	}
	return []string{"*"}
}

// mark closes the topics of patterns to clients by setting restoring=mark, or opens them if mark is empty. It waits
// until all nodes have the change.
func (r *Restorer) mark(ctx context.Context, patterns []string, mark string) error {
	for _, pattern := range patterns {
		if err := r.changePolicy(ctx, markChange(pattern, mark)); err != nil {
			return err
		}
	}
	return r.awaitPolicies(ctx)
}

// markChange returns the policy change that closes a pattern's topics for a restore, or opens them if mark is empty.
func markChange(pattern, mark string) policy.Change {
	if mark == "" {
		return policy.Change{Verb: policy.Merge, Pattern: pattern, Unset: []string{policy.Restoring}}
	}
	return policy.Change{Verb: policy.Merge, Pattern: pattern, Set: policy.Policy{policy.Restoring: mark}}
}

// closeTopics closes the topics to clients. If one has got messages since the plan was made, it reopens them and fails.
func (r *Restorer) closeTopics(ctx context.Context) error {
	open := slices.DeleteFunc(r.markedPatterns(), func(pattern string) bool { return r.marks.of(pattern) != "" })
	if err := r.mark(ctx, open, r.marks.closed); err != nil {
		return err
	}
	s, err := r.mesh.surveyTarget(ctx)
	if err != nil {
		return err
	}
	err = r.checkEmpty(ctx, s)
	if errors.Is(err, ErrNotEmpty) {
		return errors.Join(err, r.mark(ctx, slices.DeleteFunc(r.markedPatterns(), r.marks.owns), ""))
	}
	return err
}

// claimTopics records in the policies that all messages of the topics are from this restore, so a rerun may resume.
func (r *Restorer) claimTopics(ctx context.Context) error {
	return r.mark(ctx, r.markedPatterns(), r.marks.claimed)
}

// openTopics ends the restore: it removes the setting restoring, so that clients are let in and limits apply again.
func (r *Restorer) openTopics(ctx context.Context) error {
	for _, pattern := range r.markedPatterns() {
		if err := r.preventOverflowDrops(ctx, pattern); err != nil {
			return err
		}
	}
	if r.marks.hasMarker() {
		if err := r.changePolicy(ctx, policy.Change{Verb: policy.Delete, Pattern: r.marks.legacyMarker}); err != nil {
			return err
		}
	}
	return r.mark(ctx, r.markedPatterns(), "")
}

// preventOverflowDrops turns off drop-oldest for topics that would lose messages on being opened. That happens if a node
// has accepted the batches that were planned for another.
func (r *Restorer) preventOverflowDrops(ctx context.Context, pattern string) error {
	query, opening := url.Values{"pattern": {pattern}, "action": {string(policy.Merge)}}, markChange(pattern, "").Body()
	for changed := true; changed; { // a preview names only some of the topics, so repeat it
		var report api.PolicyChange
		if err := r.mesh.retry(ctx, func() error { return r.postPolicy(ctx, "preview", query, opening, &report) }); err != nil {
			return err
		}
		changed = false
		for _, loss := range report.Losses {
			for _, topic := range loss.Topics {
				if loss.Setting != "max-depth" || r.plan.rules.Of(topic)[whenFull] == harmless[whenFull] {
					continue
				}
				changed = true
				r.plan.turnOff(setting{topic, whenFull}, "drop-oldest")
				if err := r.changePolicy(ctx, policy.Change{Verb: policy.Merge, Pattern: topic, Set: policy.Policy{whenFull: harmless[whenFull]}}); err != nil {
					return err
				}
			}
		}
		if err := r.awaitPolicies(ctx); err != nil {
			return err
		}
	}
	return nil
}
