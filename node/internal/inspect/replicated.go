package inspect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A policy does not tell whether other nodes have replicas of all messages of a node that is down. It may have missed the policy, or stopped
// before its backlog had moved. So each node announces what it has achieved, in a note of words PATTERN=REPLICAS. The first that matches a
// topic counts, and without one the topic is not replicated. So a note that is late for a raise, or cut short, promises too little.

const (
	replicasSetting = "replicas"
	raisePause      = 200 * time.Millisecond // between two looks at the topics whose backlogs are moving
)

// replicatedNote encodes the replica counts that this node gossips, as words PATTERN=N of which the first match wins.
func replicatedNote(rules policy.Rules) (note []byte) {
	if len(rules.Replicas()) == 0 {
		return nil
	}
	for _, topic := range rules.DeadLetterTopics() { // they inherit from their sources
		note = fmt.Appendf(note, "%s=%d ", topic, rules.For(topic).Replicas)
	}
	for _, rule := range slices.Backward(rules) {
		if n, sets := rule.Policy[replicasSetting]; sets {
			note = fmt.Appendf(note, "%s=%s ", rule.Pattern, n)
		}
	}
	return note
}

// exceptBehind puts the topics whose backlog is not replicated yet before a note, with 1.
func exceptBehind(note []byte, behind []string) (whole []byte) {
	for _, topic := range behind {
		whole = fmt.Appendf(whole, "%s=1 ", topic)
	}
	return append(whole, note...)
}

// replicasIn returns the number of replicas that a note from replicatedNote states for a topic.
func replicasIn(note, topic string) int {
	for word := range strings.FieldsSeq(note) {
		pattern, number, _ := strings.Cut(word, "=")
		if policy.Matches(pattern, topic) {
			n, _ := strconv.Atoi(number)
			return max(n, 1)
		}
	}
	return 1
}

// AnnounceReplicated gossips which of this node's topics are fully replicated until ctx is done, so that other nodes
// know what a search or replay misses while this one is down. policyChanges signals new policies.
func (in *Inspector) AnnounceReplicated(ctx context.Context, policyChanges <-chan struct{}) {
	for ctx.Err() == nil {
		in.announceUnder(ctx, in.o.Policies(), policyChanges)
	}
}

// announceUnder gossips how many replicas this node's topics have under rules, and updates that as their backlogs
// become replicated. It returns when the policies change or ctx ends.
func (in *Inspector) announceUnder(ctx context.Context, rules policy.Rules, policyChanges <-chan struct{}) {
	watch := in.o.Broker.Watch()
	defer watch.Close()
	behind, note := map[string]bool{}, replicatedNote(rules)
	isUnreplicated := func(topic string) bool {
		t := in.o.Broker.FindTopic(topic)
		return t != nil && !t.IsReplicated()
	}
	markBehind := func(topic string) {
		// The search of many rules comes last, because it is the slowest check.
		if note != nil && !names.Ephemeral(topic) && isUnreplicated(topic) && rules.For(topic).Replicas > 1 {
			behind[topic] = true
		}
	}
	for _, t := range in.o.Broker.Topics() {
		markBehind(t.Name())
	}
	for {
		maps.DeleteFunc(behind, func(topic string, _ bool) bool { return !isUnreplicated(topic) })
		in.o.Registry.SetNote(registry.ReplicatedNote, exceptBehind(note, slices.Sorted(maps.Keys(behind))))
		var again <-chan time.Time
		if len(behind) > 0 {
			again = time.After(raisePause)
		}
		select {
		case <-ctx.Done():
			return
		case <-policyChanges:
			return
		case <-again:
		case <-watch.C():
			for _, topic := range watch.Names() {
				markBehind(topic)
			}
		}
	}
}

// mayHaveUnreplicated reports whether a member that has a topic and gave no answer may have messages of it that no other node has.
func (in *Inspector) mayHaveUnreplicated(m peers.Absence, topic string, c *peers.Coverage) bool {
	replicas := in.o.Policies().For(topic).Replicas
	if hasDocument := !m.Remembered; hasDocument { // the member has gossiped how many replicas it really achieved
		replicas = min(replicas, replicasIn(in.o.Registry.NoteOf(m.ID, registry.ReplicatedNote), topic))
	}
	return names.Ephemeral(topic) || !c.DoesWithout(m, replicas)
}
