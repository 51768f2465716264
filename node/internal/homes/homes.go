// Package homes chooses the one journal that stores all publishes of a topic with key or dedupe, and hands the topic over to another one.
//
//	record.go     where a home is: gossip carries it, and journals keep it as a note
//	reconcile.go  compares each record with the policy and the members
//	workqueue.go  the topics for which that is due
//	choose.go     where a home should be
//	follow.go     the replicas of reserved topics follow the size of the mesh
//	diskspace.go  a home leaves a full disk
//	spread.go     homes leave the node with the most, and journals without an owner
//	election.go   the vote on a first home
//	locate.go     finds a home for a reader, who creates nothing
//	placer.go     spreads the first homes of replicated topics
//	handover.go   the side that gives
//	arrival.go    the side that takes
//	step.go       what they say to each other
//
// A handover copies the topic, with its history and cursors, to a journal that hides the copy. One write to the old journal then hides the
// original and names the new home. The copy is shown only when that record arrives, so two homes never deliver at once.
//
// The table has the record, and the role in each journal's note, after each step. The old home's leader takes the steps
// in parentheses by itself:
//
//	step        record      old journal       new journal        if a crash stops it here
//	offer       old         active            as it was          the handover begins again
//	(announce)  old to new  active            as it was          it is called off, and begins again
//	hide        old to new  active            clearing           the same; the new journal shows what it had
//	clear       old to new  active            arriving           the same; the copy is dropped
//	append      old to new  active            arriving           the same
//	complete    old to new  active, stopped   arriving, synced   the same; the original is in use again
//	(commit)    old to new  leaving           arriving, synced   the old journal's leader finds the new record in the note
//	open        new         leaving           active             it sends open again
//	(drop)      new         active, empty     active             the same, if the note is still leaving
//
// These invariants hold throughout:
//
//   - From hide on, at most one of the two journals has the topic in use. Only an active one does, and a stopped one goes
//     on only if it has not committed.
//   - The commit follows only a complete that has succeeded, so the copy then has all messages and cursors on disk.
//   - The records that begin, call off and commit a handover are in the old journal before they are gossiped.
//   - Between offer and open, the new journal takes only steps of the present record that fit its note.
//   - A copy is dropped only if the next record is not its commit. The original is dropped only once the new home has
//     answered open or written a later record. If that home is given up before, the original stays (isObsolete).
package homes

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Options configures Homes.
type Options struct {
	Broker   *queue.Broker
	Journals *durable.Journals
	Registry *registry.Registry
	Peers    *peers.Peers
	Mover    *move.Mover
	Disk     Disk

	// Sidecar is set if this node takes no home, and hands over those that it has.
	Sidecar bool

	Policies func() policy.Rules

	// PolicyOf is like Policies().For, but quick among many rules.
	PolicyOf func(topic string) policy.Limits

	// Homed reports whether any policy asks for a home. It is like Policies().Homed, but quick.
	Homed func() bool

	// OwnJournal returns the journal with a number of replicas that a node owns, created if necessary.
	// It fails until the journal has its voters.
	OwnJournal func(ctx context.Context, node string, replicas int) (id string, err error)

	// MayHaveCopy is false for a node that certainly has no copy of a replicated journal.
	MayHaveCopy func(node, journal string) bool

	// Owns reports whether a node has created a replicated journal, and still has that replica.
	Owns func(node, journal string) bool

	// Changed is called with the topics that have got another home. It must not block.
	Changed func(topics []string)

	Log *slog.Logger
}

// Homes knows the home of each topic, and moves those that this node leads.
type Homes struct {
	o         Options
	workQueue workQueue

	// handoverSlots is a semaphore for the calls of handOver that run at once.
	handoverSlots chan struct{}

	// electionSlots is a semaphore for the calls of electInTurn that run at once.
	electionSlots chan struct{}

	// leaving is set while this node drains, and so gives its homes away. A mere stop does not set it.
	leaving atomic.Bool

	// topics maps the name of each topic to its *state.
	topics sync.Map

	placer placer

	// leavingFullDisk is held while a home leaves a full disk, so that no two count on the same free
	// space of another node.
	leavingFullDisk sleep.Mutex
}

// state is what this node is doing about the home of a topic.
type state struct {
	// busy is set while a goroutine reconciles or spreads the home, so that only one does.
	busy atomic.Bool

	// stopped is set during the last step of a handover, in which the old home is hidden although its
	// note still says active. It keeps resolveHandover from showing that again.
	stopped atomic.Bool

	// electionMu is held while this node runs an election for the topic.
	electionMu sleep.Mutex

	// noteMu is held while a hidden part of the topic, or its note, changes.
	noteMu sleep.Mutex

	// missing measures for how long no member, up or down, has had the home. After goneAfter it counts
	// as lost.
	missing condition

	// diskFull measures for how long this node's disk has refused the topic. After fullDiskTime the
	// home moves.
	diskFull condition

	// unformed measures for how long the election has found no place for the home.
	unformed condition

	// parsed caches the result of the last recordOf.
	parsed atomic.Pointer[parsedRecord]

	// mu guards the fields below.
	mu sync.Mutex

	// vote is the proposal that this node has voted for, or zero.
	vote record

	// voted is when vote was set. It binds this node for voteLife.
	voted time.Time

	// needed is the safety that a forwarding node has asked for at neededAt. For needTime it raises
	// that of this node's policy; see Need.
	needed   policy.Safety
	neededAt time.Time

	// began is when the present work on the home began, or zero if there is none.
	began time.Time

	// obstacle is the error of that work's last failed try, or nil.
	obstacle error

	// warned is set once the work has failed for longer than warnAfter, which is logged only once.
	warned bool
}

// unknown is the home of a topic before the mesh has chosen one. No node leads it.
var unknown = location{policy.Safety(policy.OnDisk), "unknown"}

// New returns the Homes of a node, which answer other nodes from now on.
func New(o Options) *Homes {
	h := &Homes{o: o, handoverSlots: make(chan struct{}, maxHandovers), electionSlots: make(chan struct{}, maxElections)}
	h.workQueue.wake = make(chan struct{}, 1)
	h.placer.recent = map[string]placement{}
	voteCall.Handle(o.Peers, h.answerVote)
	stepCall.Handle(o.Peers, h.answerStep)
	return h
}

// Load reads from the journals where each home is, since the registry may lag. Call it before the first publish.
func (h *Homes) Load() {
	h.o.Journals.ReadNotes(func(topic, text string) { h.adopt(topic, parseNote(text).record) })
}

func (h *Homes) stateOf(topic string) *state {
	s, known := h.topics.Load(topic)
	if !known {
		s, _ = h.topics.LoadOrStore(topic, &state{})
	}
	return s.(*state)
}

// recordOf returns where the registry says a topic's home is, and where it is moving, if anywhere.
func (h *Homes) recordOf(topic string) record {
	text := h.o.Registry.Home(topic)
	if text == "" {
		return record{}
	}
	s := h.stateOf(topic)
	last := s.parsed.Load()
	if last == nil || last.text != text {
		last = &parsedRecord{text, parseRecord(text)}
		s.parsed.Store(last)
	}
	return last.record
}

// parsedRecord is a text of the registry with its record. Parsing them again and again was most of the cost of a review.
type parsedRecord struct {
	text string
	record
}

// adopt gossips a record of a topic's home, unless a later one is known. When it returns, the local topic goes by the
// latest.
func (h *Homes) adopt(topic string, r record) {
	if !r.at.isZero() {
		h.o.Registry.RaiseHome(topic, r.String())
		h.enforce(topic)
	}
}

// enforce makes the local topic read its policy again, which includes its home.
func (h *Homes) enforce(topic string) {
	if t := h.o.Broker.FindTopic(topic); t != nil && h.o.Homed() { // while the node starts, the policies are not known yet
		t.Enforce()
	}
}

// Apply tells the local topics about the changes of their homes that the registry has received.
func (h *Homes) Apply() {
	changed := h.o.Registry.ChangedHomes()
	for _, topic := range changed {
		h.enforce(topic)
	}
	if len(changed) > 0 {
		h.o.Changed(changed)
		h.workQueue.add(changed...)
	}
}

// Limit completes a topic's or channel's policy with the topic's current home, or a placeholder until one is elected.
func (h *Homes) Limit(topic string, l policy.Limits) policy.Limits {
	if !l.Homed() || names.Ephemeral(topic) {
		return l
	}
	l = h.stateOf(topic).withNeededSafety(l)
	at := h.recordOf(topic).at
	if at.isZero() {
		at = unknown
	}
	l = l.AtHome(at.home())
	l.Home, l.HomeSafety = at.home(), at.safety
	return l
}

// policyOf returns the policy of a topic, or the zero value if the topic needs no home.
func (h *Homes) policyOf(topic string) policy.Limits {
	l := h.o.PolicyOf(topic)
	if !l.Homed() || names.Ephemeral(topic) {
		return policy.Limits{}
	}
	return h.stateOf(topic).withNeededSafety(l)
}

// needTime outlasts a rolling restart.
const needTime = time.Hour

// Need raises a home's durability or replicas, for needTime, to what a forwarding node asks for. During a rolling
// restart that node may have a new config file first, and its publishers rely on it.
func (h *Homes) Need(topic string, safety policy.Safety) {
	hasMissedHandover := safety == policy.ReservedReplicas && h.policyOf(topic).FollowsMesh()
	if hasMissedHandover || !h.Leads(topic) || !mayDifferByNode(h.o.Policies(), topic, safety) {
		return
	}
	s := h.stateOf(topic)
	s.mu.Lock()
	s.needed, s.neededAt = safety, time.Now()
	s.mu.Unlock()
	h.enforce(topic)
	h.workQueue.add(topic)
}

// mayDifferByNode reports whether config files decide if a topic has some durability or replicas. If a policy of the mesh
// decides that, a node that asks for more has merely not seen its latest change.
func mayDifferByNode(rules policy.Rules, topic string, safety policy.Safety) bool {
	setting := "durability"
	if safety.Replicated() {
		setting = "replicas"
	}
	return slices.ContainsFunc(rules, func(r policy.Rule) bool {
		return r.Source == policy.File && policy.Matches(r.Pattern, topic) &&
			rules.Of(r.Pattern)[setting] == "" && rules.Of(topic)[setting] == "" // neither mesh policy overrides it
	})
}

// withNeededSafety raises a policy's durability or replicas to what another node has lately asked for; see Need.
func (s *state) withNeededSafety(l policy.Limits) policy.Limits {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.needed <= l.Safety() || time.Since(s.neededAt) > needTime:
	case s.needed.Replicated():
		l.Replicas, l.Home = int(s.needed), policy.Home{} // a home that the policy names has too few replicas
	default:
		l.Durability = policy.Synced
	}
	return l
}

// locationOf returns the home of a topic, or none if it needs none or has none yet.
func (h *Homes) locationOf(topic string) location {
	l := h.Limit(topic, h.policyOf(topic))
	if at := (location{l.HomeSafety, l.Home.ID}); at != unknown {
		return at
	}
	return location{}
}

// Of returns the home of a topic, or none if it needs none or has none yet.
func (h *Homes) Of(topic string) policy.Home { return h.locationOf(topic).home() }

// Leads reports whether this node is the home of a topic, or leads the journal that is.
func (h *Homes) Leads(topic string) bool { return h.leads(h.locationOf(topic)) }

// Serves reports whether this node leads a topic's home, and no handover has taken its messages out of service.
func (h *Homes) Serves(topic string) bool {
	return h.Leads(topic) && len(h.o.Journals.Hidden(topic)) == 0
}

// NodeIsDown reports whether the home of a topic is one node, and that is down.
func (h *Homes) NodeIsDown(topic string) bool {
	at := h.locationOf(topic)
	return !at.safety.Replicated() && h.isDown(at, h.o.Peers.Members())
}

// IsDown reports whether a topic has no home yet, or one with too few nodes up to have a leader.
func (h *Homes) IsDown(topic string) bool { return h.isDown(h.recordOf(topic).at, h.o.Peers.Members()) }

func (h *Homes) leads(p location) bool {
	if p.safety.Replicated() {
		return h.o.Journals.Leads(p.id)
	}
	return p.id == h.o.Registry.ID()
}

// homedTopics returns the topics of the mesh that need a home, sorted.
func (h *Homes) homedTopics() []string {
	if !h.o.Homed() {
		return nil
	}
	all := slices.Clone(h.o.Registry.Lookups.View().Topics())
	for _, t := range h.o.Broker.Topics() {
		all = append(all, t.Name())
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(topic string) bool { return !h.policyOf(topic).Homed() })
}

// InUse returns the ids of the journals and nodes that are a home, are to become one, or are named by a policy.
func (h *Homes) InUse() (ids []string) {
	for _, home := range h.o.Policies().Homes() {
		ids = append(ids, home.ID)
	}
	for _, topic := range append(h.homedTopics(), h.o.Journals.HiddenTopics()...) {
		r := h.recordOf(topic)
		ids = append(ids, r.at.id, r.to.id)
	}
	return ids
}

// Review makes Run look at a topic's home soon. It does not block.
func (h *Homes) Review(topic string) { h.workQueue.add(topic) }

// SetLeaving sets whether this node gives its homes to others.
func (h *Homes) SetLeaving(on bool) {
	h.leaving.Store(on)
	h.workQueue.addAll()
}

// Here returns the topics that a drain must wait for: this node is their home, or holds messages of their handover.
func (h *Homes) Here() []string {
	here := slices.DeleteFunc(h.homedTopics(), func(topic string) bool { return h.locationOf(topic).id != h.o.Registry.ID() })
	here = append(here, h.o.Journals.HiddenTopics()...)
	slices.Sort(here)
	return slices.Compact(here)
}

// NeedsThisNode reports whether this node is a home, is in a handover, or is named as a home by a policy.
func (h *Homes) NeedsThisNode() bool {
	named := slices.Contains(h.o.Policies().Homes(), policy.Home{Replicas: 1, ID: h.o.Registry.ID()})
	return len(h.Here()) > 0 || (named && !h.o.Sidecar) // a sidecar takes no home, even if it is named
}

// Hides reports whether this node has messages that its queues do not count, because of a handover.
func (h *Homes) Hides() bool { return len(h.o.Journals.HiddenTopics()) > 0 }

// Status describes the homes of all topics, or that of one.
func (h *Homes) Status(only string) map[string]api.Home {
	topics, all := []string{only}, map[string]api.Home{}
	if only == "" {
		topics = h.homedTopics()
	}
	for _, topic := range topics {
		if at := h.locationOf(topic); !at.isZero() {
			status := h.stateOf(topic).status(h.o.Mover.Progress(topic))
			status.At = at.home().String()
			all[topic] = status
		}
	}
	return all
}
