package inspect

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A policy does not tell whether other nodes have replicas of all messages of a node that is down.
// It may have missed the policy, or stopped before its backlog had moved. So each node announces
// what it has achieved, in a note of these words:
//
//	TOPIC=1           for each topic whose backlog is not replicated yet
//	#DIGEST           of the rules that all other topics meet, however many those rules are
//	PATTERN=REPLICAS  the same rules, for a reader with another config file
//
// The first word that matches a topic counts, and without one the topic is not replicated. The digest
// matches every topic if the reader has the rules behind it. So a note that is late for a raise, or
// cut short, promises too little.

const (
	replicasSetting = "replicas"

	// raisePause is the time between two checks of the topics whose backlogs are being replicated.
	raisePause = 200 * time.Millisecond

	// pausePerRule, times the number of rules, is the time between two notes for new policies. That is
	// never more than raisePause.
	pausePerRule = time.Millisecond

	// fewRules is about how many words fit into a note. Among more rules, dead-letter topics get no
	// words, which would push out the others and cost a search of all rules each.
	fewRules = 200
)

// replicaRules returns the rules that decide how many replicas topics have.
func replicaRules(all policy.Rules) (rules policy.Rules) {
	for _, rule := range all {
		_, setsReplicas := rule.Policy[replicasSetting]
		_, passesThemOn := rule.Policy[policy.DeadLetter]
		if setsReplicas || passesThemOn {
			rules = append(rules, rule)
		}
	}
	return rules
}

// digestOf returns the word that stands for a result of replicaRules. No topic can have it as its name.
func digestOf(rules policy.Rules) string {
	sum := sha256.New()
	for _, rule := range rules {
		fmt.Fprintln(sum, rule.Pattern, rule.Policy[replicasSetting], rule.Policy[policy.DeadLetter])
	}
	return fmt.Sprintf("#%.8x", sum.Sum(nil))
}

// replicatedNote returns the note of a node whose topics all meet their policies.
func replicatedNote(all policy.Rules) []byte {
	rules := replicaRules(all)
	if len(rules.Replicas()) == 0 {
		return nil
	}
	note := []byte(digestOf(rules) + " ")
	if len(rules) <= fewRules {
		for _, topic := range rules.DeadLetterTopics() { // they inherit from their sources
			note = fmt.Appendf(note, "%s=%d ", topic, rules.For(topic).Replicas)
		}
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

// ReplicaSettings lists the settings that decide how many replicas topics have.
var ReplicaSettings = []string{replicasSetting, policy.DeadLetter, policy.HomeSetting}

// AnnounceReplicated gossips which of this node's topics are fully replicated until ctx is done, so that other nodes
// know what a search or replay misses while this one is down. policyChanges signals changes of ReplicaSettings.
// concerned has the topics of any change of policy, which may put a home with too few replicas back into use.
func (in *Inspector) AnnounceReplicated(ctx context.Context, policyChanges <-chan struct{}, concerned *dirty.Topics) {
	for ctx.Err() == nil {
		// A note takes a pass over all rules and topics, so changes in quick succession share one.
		rules := in.o.Policies()
		next := time.Now().Add(min(time.Duration(len(rules))*pausePerRule, raisePause))
		in.announceUnder(ctx, rules, policyChanges, concerned)
		sleep.For(ctx, time.Until(next))
	}
}

// announceUnder gossips how many replicas this node's topics have under rules, and updates that as their backlogs
// become replicated. It returns when the policies change or ctx ends.
func (in *Inspector) announceUnder(ctx context.Context, rules policy.Rules, policyChanges <-chan struct{}, concerned *dirty.Topics) {
	watch := in.o.Broker.Watch()
	defer watch.Close()
	behind, note := map[string]bool{}, replicatedNote(rules)
	isUnreplicated := func(topic string) bool {
		t := in.o.Broker.FindTopic(topic)
		return t != nil && !t.IsReplicated()
	}
	markBehind := func(topic string) {
		if note != nil && !names.Ephemeral(topic) && isUnreplicated(topic) && in.o.PolicyOf(topic).Replicas > 1 {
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
		case <-concerned.C():
			for _, topic := range concerned.Take() {
				markBehind(topic)
			}
		case <-watch.C():
			for _, topic := range watch.Names() {
				markBehind(topic)
			}
		}
	}
}

// absentNode is a member that gave no answer, with what it last gossiped about its replicas.
type absentNode struct {
	peers.Absence

	// note is the member's last ReplicatedNote, in the format that the top of this file describes.
	note string

	// rules are the replicaRules that the member is presumed to have had. They count only if the note
	// has their digest.
	rules policy.Rules

	// digest is digestOf(rules).
	digest string
}

// lastKnown reads a member's note. It presumes that the member has this node's config file, and takes
// the mesh's policies from the member's own document, since they may have changed in its absence. Without
// that document it tries the present ones.
func (in *Inspector) lastKnown(m peers.Absence) absentNode {
	all := slices.DeleteFunc(slices.Clone(in.o.Policies()), func(r policy.Rule) bool { return r.Source == policy.Mesh && !m.Remembered })
	for pattern, text := range in.o.Registry.Policies.Of(m.ID) {
		if settings, err := policy.Decode(text); err == nil {
			all = append(all, policy.Rule{Pattern: pattern, Policy: settings, Source: policy.Mesh})
		}
	}
	rules := policy.NewRules(replicaRules(all))
	return absentNode{m, in.o.Registry.LastReplicatedNote(m.ID), rules, digestOf(rules)}
}

// replicas returns the number of replicas that the member's note states for a topic.
func (n absentNode) replicas(topic string) int {
	for word := range strings.FieldsSeq(n.note) {
		if word == n.digest {
			return max(n.rules.For(topic).Replicas, 1)
		}
		if pattern, number, _ := strings.Cut(word, "="); policy.Matches(pattern, topic) {
			stated, _ := strconv.Atoi(number)
			return max(stated, 1)
		}
	}
	return 1
}

// mayHaveUnreplicated reports whether the member may have messages of a topic that no other node has.
// limits is the topic's present policy.
func (n absentNode) mayHaveUnreplicated(topic string, limits policy.Limits, c *peers.Coverage) bool {
	return names.Ephemeral(topic) || !c.CanIgnore(n.Absence, min(limits.Replicas, n.replicas(topic)))
}
