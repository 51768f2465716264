package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Safety says what the acknowledged messages of a topic survive, and whether that holds now.
type Safety struct {
	// Durability is memory, disk, fsync or replicated. It is empty if the user may not read the
	// policies.
	Durability string `json:"durability"`

	// Replicas is the number that the policy asks for, and 1 without replication.
	Replicas int `json:"replicas"`

	// Copies counts the in-sync replicas of a replicated topic's worst journal, or is -1 if that is
	// unknown.
	Copies int `json:"copies"`

	// CopyState is complete, short, at-risk or stopped. It is empty if unknown, or if the topic is not
	// replicated.
	CopyState CopyState `json:"copy_state"`

	// RetainMs is how long finished messages are kept. It is 0 without that setting.
	RetainMs int64 `json:"retain_ms"`

	// RetainBytes limits the finished messages that each node keeps. It is 0 without that setting.
	RetainBytes int64 `json:"retain_bytes"`

	// LessSafe counts the messages that are yet to get a raised durability or replicas.
	LessSafe int64 `json:"less_safe"`

	// WeakerOn names the nodes that have the topic and keep it less safely, because they are stock
	// nsqds, by their config files, or by the default of an earlier release.
	WeakerOn []string `json:"weaker_on"`

	// Home is null unless the policy has key, dedupe, replace, unique, schedule or home.
	Home *Home `json:"home"`

	// Move is the progress of stored messages to another journal. It is absent unless they move.
	Move *api.Move `json:"move,omitempty"`
}

// CopyState says how many more failures the replicas of a topic survive.
type CopyState string

// The states of replicas, from the best to the worst.
const (
	Complete CopyState = "complete" // all replicas are in sync
	Short    CopyState = "short"    // some are missing, and the next failure is still survived
	AtRisk   CopyState = "at-risk"  // one more failure stops the topic
	Halted   CopyState = "stopped"  // a journal has no quorum, so its messages are not delivered
)

var copyStates = []CopyState{Complete, Short, AtRisk, Halted}

const replicated = "replicated"

// durabilities orders the values of Safety.Durability.
var durabilities = []string{"memory", "disk", "fsync", replicated}

// Label returns the durability, with "partly" in front if some messages are less safe than that.
func (s Safety) Label() string {
	if s.Durability != "" && (s.LessSafe > 0 || len(s.WeakerOn) > 0) {
		return "partly " + s.Durability
	}
	return s.Durability
}

// CopiesText returns "2 of 3" for a replicated topic, and "" for any other.
func (s Safety) CopiesText() string {
	switch {
	case s.Durability != replicated:
		return ""
	case s.Copies < 0:
		return fmt.Sprintf("? of %d", s.Replicas)
	}
	return fmt.Sprintf("%d of %d", s.Copies, s.Replicas)
}

// Retention returns the limits of retained messages, as in "7d" and "24h, 50GB", or "" if the topic retains none.
func (s Safety) Retention() string {
	var limits []string
	const day = 24 * time.Hour
	if d := time.Duration(s.RetainMs) * time.Millisecond; d > day && d%day == 0 {
		limits = append(limits, fmt.Sprintf("%dd", d/day))
	} else if d > 0 {
		limits = append(limits, typed.FormatDuration(d))
	}
	if s.RetainBytes > 0 {
		limits = append(limits, typed.FormatSize(s.RetainBytes))
	}
	return strings.Join(limits, ", ")
}

// Survives says what an acknowledged message survives, as the end of a sentence that begins with "messages survive".
func (s Safety) Survives() string {
	if s.Durability == replicated {
		return "the loss of " + Plural(int64(s.Replicas/2), "machine")
	}
	return map[string]string{
		"memory": "a clean stop; a crash loses those in memory",
		"disk":   "a killed process, but no power cut",
		"fsync":  "a killed process and a power cut, but not the loss of the disk",
	}[s.Durability]
}

// Warnings returns the reasons why the topic is less safe now than its policy says.
func (s Safety) Warnings() (all []string) {
	switch s.CopyState {
	case Short:
		all = append(all, s.CopiesText()+" replicas are in step; one more failure is survived")
	case AtRisk:
		all = append(all, s.CopiesText()+" replicas are in step: one more failure stops this topic")
	case Halted:
		all = append(all, s.CopiesText()+" replicas are in step: a journal has no quorum, so its messages wait and are in no depth")
	}
	if s.LessSafe > 0 {
		all = append(all, s.lessSafeText())
	}
	if s.Move != nil && s.Move.Obstacle != "" {
		all = append(all, "its messages cannot move yet: "+s.Move.Obstacle)
	}
	if len(s.WeakerOn) > 0 {
		all = append(all, "its policy does not hold on "+JoinNames(s.WeakerOn)+": messages that are published there are less safe")
	}
	return all
}

func (s Safety) lessSafeText() string {
	return Plural(s.LessSafe, "older message") + " not yet stored as safely as the policy asks"
}

// Safeties is the durability view of the mesh. It holds all that decides which failures topics
// survive: the policies of each node, and the replicated journals.
type Safeties struct {
	members memberList

	// policies and replicas hold each member's answers to /policy and /journals.
	policies replies[policyAnswer]
	replicas replies[api.Journals]

	// rules holds the policies of this node.
	rules policy.Rules

	// index finds a topic's limits in rules quickly.
	index *policy.Index

	// rulesKnown is set if this node has reported its policies, or is a stock nsqd, which has none.
	rulesKnown bool

	// otherRules holds the policies of the nodes that differ from this one, by name. A stock nsqd has
	// a nil entry.
	otherRules map[string]policy.Rules

	// hasDefaults is set if this node makes topics durable without a policy. withoutDefaults names the
	// nodes that do not, which are stock nsqds and those of release 1.2.
	hasDefaults     bool
	withoutDefaults map[string]bool

	// journals has each replicated journal once, as its leader reports it.
	journals []api.Journal

	// schedules holds the worst report about each schedule, by topic.
	schedules map[string]*api.Schedule

	// journalsKnown is set if some node has answered for its journals.
	journalsKnown bool

	// rulesForbidden is set if the node has refused to list its policies, because a command asks with
	// the token of a user who may see only some topics.
	rulesForbidden bool
}

// fetchDurability fetches what decides which failures topics survive: the policies and replicated journals of all
// members. It notes the members whose policies differ from this node's. Naming a topic fetches only its policies, which
// needs fewer rights.
func (a *Admin) fetchDurability(ctx context.Context, members memberList, topic string) *Safeties {
	s := &Safeties{members: members, otherRules: map[string]policy.Rules{}, withoutDefaults: map[string]bool{}}
	var asked sync.WaitGroup
	asked.Go(func() {
		s.policies = askAll[policyAnswer](ctx, a, members.withoutStock(), "/policy"+Query("topic", topic))
	})
	s.replicas = askAll[api.Journals](ctx, a, members.withoutStock(), "/journals")
	asked.Wait()

	for _, r := range s.policies {
		if r.member.Self {
			s.rulesForbidden = nodehttp.Forbidden(r.err)
			s.rulesKnown = r.err == nil || hasStatus(r.err, http.StatusNotFound) // a stock nsqd has no policies
			if r.err == nil {
				s.rules, s.hasDefaults = policy.NewRules(r.value.Rules), len(r.value.Defaults) > 0
			}
		}
	}
	s.index = policy.NewIndex(s.rules)
	for m, answer := range s.policies.answered() {
		if rules := policy.NewRules(answer.Rules); !slices.EqualFunc(rules, s.rules, sameRule) {
			s.otherRules[m.Name] = rules
		}
		s.withoutDefaults[m.Name] = len(answer.Defaults) == 0
	}
	for _, m := range members {
		if m.Stock {
			s.otherRules[m.Name], s.withoutDefaults[m.Name] = nil, true
		}
	}
	for _, answer := range s.replicas.answered() {
		s.journals = append(s.journals, answer.Journals...)
		s.journalsKnown = true
	}
	s.journals = api.MergeJournals(s.journals)
	s.schedules = mergeSchedules(s.policies)
	return s
}

func sameRule(a, b policy.Rule) bool {
	return a.Pattern == b.Pattern && a.Source == b.Source && maps.Equal(a.Policy, b.Policy)
}

// of returns the durability, replica health and home of a topic that is on the named nodes. The caller fills in
// LessSafe, which comes from counters.
func (s *Safeties) of(topic string, nodes []string) Safety {
	if !s.rulesKnown {
		return Safety{WeakerOn: []string{}}
	}
	limits := s.limitsOf(topic)
	status := s.homeStatus(topic)
	limits.Home = cmp.Or(policy.ParseHome(status.At), limits.Home) // if no node reports a home yet, the policy may name it
	safety := Safety{
		Durability: limits.Durability.String(), Replicas: max(limits.Replicas, 1), Copies: 1,
		RetainMs: limits.Retain.Milliseconds(), RetainBytes: limits.RetainBytes, WeakerOn: []string{}, Home: s.homeOf(limits.Home),
	}
	if safety.Home != nil {
		safety.Home.Handover = status.Handover
		safety.Home.Waits = status.Waits
	}
	for _, node := range nodes {
		if s.safetyOn(node, topic, limits) < limits.Safety() {
			safety.WeakerOn = append(safety.WeakerOn, node)
		}
	}
	if limits.Replicas > 1 {
		safety.Durability = replicated
		safety.Copies, safety.CopyState = s.worstReplicas(limits.Replicas, limits.Home, nodes)
	}
	return safety
}

// limitsOf returns the effective policy of a topic on this node. The zero Safeties knows none.
func (s *Safeties) limitsOf(topic string) policy.Limits {
	switch {
	case s.index == nil:
		return policy.Limits{}
	case !s.hasDefaults:
		return s.index.For(topic).WithoutDefault()
	}
	return s.atHome(topic, s.index.For(topic))
}

// atHome adds the replicas that a topic has by the size of the mesh to the limits that rules give it.
func (s *Safeties) atHome(topic string, l policy.Limits) policy.Limits {
	if !l.FollowsMesh() {
		return l
	}
	return l.AtHome(policy.ParseHome(s.homeStatus(topic).At))
}

// safetyOn returns how safely a node stores a topic whose limits on this node are l.
func (s *Safeties) safetyOn(node, topic string, l policy.Limits) policy.Safety {
	if rules, differs := s.otherRules[node]; differs {
		l = s.atHome(topic, rules.For(topic))
	}
	if s.withoutDefaults[node] {
		l = l.WithoutDefault()
	}
	return l.Safety()
}

// worstReplicas returns the in-sync replicas and the state of the worst journal that a topic uses, or -1 if they are
// unknown. If none of the topic's nodes owns or leads a journal, all journals count.
func (s *Safeties) worstReplicas(replicas int, home policy.Home, nodes []string) (copies int, state CopyState) {
	if !s.journalsKnown {
		return -1, ""
	}
	all := filter(s.journals, func(j api.Journal) bool { return j.Replicas == replicas && (home.IsZero() || j.ID == home.ID) })
	if len(all) == 0 {
		return 0, Halted
	}
	mayHoldTopic := func(j api.Journal) bool {
		return j.Owner == "" || slices.Contains(nodes, j.Owner) || slices.Contains(nodes, j.Leader)
	}
	if used := filter(all, mayHoldTopic); len(used) > 0 {
		all = used
	}
	copies = replicas
	worst := 0
	for i := range all {
		inSync, journalState := replicasOf(&all[i])
		copies = min(copies, inSync)
		worst = max(worst, slices.Index(copyStates, journalState))
	}
	return copies, copyStates[worst]
}

// replicasOf returns the number of a journal's in-sync replicas, and whether it survives another failure.
func replicasOf(j *api.Journal) (int, CopyState) {
	var voters, alive, inSync int
	for _, c := range j.Members {
		voters += oneIf(c.Voter)
		alive += oneIf(c.Voter && c.Alive)
		inSync += oneIf(c.InStep)
	}
	if inSync == 0 && !j.AtRisk { // only a leader reports which replicas are in step
		inSync = alive
	}
	quorum := voters/2 + 1
	switch {
	case alive < quorum:
		return inSync, Halted
	case j.AtRisk || inSync <= quorum:
		return inSync, AtRisk
	case inSync < j.Replicas:
		return inSync, Short
	}
	return inSync, Complete
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// leads reports whether a node delivers the messages of any journal.
func (s *Safeties) leads(node string) bool {
	return slices.ContainsFunc(s.journals, func(j api.Journal) bool { return j.Leader == node })
}

// hasHaltedJournal reports whether a node owns, or has a replica of, a journal without a quorum.
func (s *Safeties) hasHaltedJournal(node string) bool {
	return slices.ContainsFunc(s.journals, func(j api.Journal) bool {
		_, state := replicasOf(&j)
		return state == Halted && (j.Owner == node || slices.ContainsFunc(j.Members, func(c api.JournalCopy) bool { return c.Node == node }))
	})
}
