package admin

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// mesh --check says whether a node may restart, and passes unless it has seen a problem. With --strict it says
// whether a node's disk may be destroyed, and passes only if it has seen that all replicated messages survive that.

// CheckStrictly returns the first problem that fails mesh --check --strict: one that fails Check, a hazard, or
// something that could not be seen.
func (o *Overview) CheckStrictly() error {
	skipped, err := o.Check()
	switch unreadable := slices.IndexFunc(o.Hazards, func(a Alert) bool { return a.Kind == unreadableProblem }); {
	case unreadable >= 0: // first, because other problems follow from it
		return o.Hazards[unreadable].asError()
	case err != nil:
		return err
	case o.Limited:
		return errors.New("the replicas cannot be checked: give the token of a user who may view all topics")
	case len(skipped) > 0:
		return errors.New("not checked: " + skipped[0])
	case o.Hazards == nil:
		return errors.New("that node's release has no strict check: give the --address of an upgraded node")
	case len(o.Hazards) > 0:
		return o.Hazards[0].asError()
	}
	return nil
}

// hazards returns the problems that fail only the strict check. The result is never nil.
func (s *MeshState) hazards() []Alert {
	if s.Limited {
		return []Alert{}
	}
	list := filter(s.Alerts(), func(a Alert) bool { return problemsByKind[a.Kind].failsStrict })
	for _, p := range strictProblems {
		list = append(list, p.find(s)...)
	}
	return withNextSteps(list)
}

// hasNotJoined raises an alert for a node that knows no mesh yet, and so would vouch for an empty one.
func hasNotJoined(_ *MeshState, m *member) Alert {
	return alertIf(m.links().Joining, "it has not yet heard from the mesh")
}

// isUnseen raises an alert for a running node, also a sidecar, that has not shown its counters, policies and replicas.
func isUnseen(s *MeshState, m *member) Alert {
	if m.Stock || !m.reachable() {
		return Alert{}
	}
	seen := m.Answers && s.durability.policies.hasAnswerOf(m) && s.durability.replicas.hasAnswerOf(m)
	return alertIf(!seen, "its messages, policies or replicas cannot be checked")
}

func (r replies[T]) hasAnswerOf(m *member) bool {
	for from := range r.answered() {
		if from == m {
			return true
		}
	}
	return false
}

// lacksOpenReplicas returns an alert for each journal of which too few nodes report an open replica. Its leader
// misses one only after a raft timeout.
func lacksOpenReplicas(s *MeshState) (list []Alert) {
	open := map[string]int{}
	for _, answer := range s.durability.replicas.answered() {
		for i := range answer.Journals {
			open[answer.Journals[i].ID] += oneIf(len(answer.Journals[i].Members) > 0)
		}
	}
	for i := range s.durability.journals {
		j := &s.durability.journals[i]
		list = append(list, alertIf(open[j.ID] < j.Replicas, fmt.Sprintf("journal %s has %d of %d replicas open", j.ID, open[j.ID], j.Replicas)))
	}
	return list
}

// hasWeakerPolicies returns an alert for each topic that some nodes give fewer replicas than others do. A
// permanent node counts even without the topic, because a publisher may turn to it at any time.
func hasWeakerPolicies(s *MeshState) (list []Alert) {
	if len(s.durability.otherRules) == 0 {
		return nil
	}
	answering := s.members.answering()
	for i := range s.Topics {
		t := &s.Topics[i]
		replicas, most := map[string]int{}, 1
		for _, m := range answering {
			if permanent := !m.Stock && !m.Sidecar; permanent || slices.Contains(t.Nodes, m.Name) {
				replicas[m.Name] = s.durability.replicasOn(m, t.Name)
				most = max(most, replicas[m.Name])
			}
		}
		weaker := filter(slices.Sorted(maps.Keys(replicas)), func(node string) bool { return replicas[node] < most })
		if len(weaker) > 0 && !names.Ephemeral(t.Name) {
			list = append(list, Alert{Topic: t.Name, Text: fmt.Sprintf("its policy replicas=%d does not hold on %s", most, JoinNames(weaker))})
		}
	}
	return list
}

// replicasOn returns the number of replicas that a member's own policies give a topic, which is at least 1.
func (s *Safeties) replicasOn(m *member, topic string) int {
	if rules, differs := s.otherRules[m.Name]; differs {
		return max(1, rules.For(topic).Replicas)
	}
	return max(1, s.index.For(topic).Replicas)
}
