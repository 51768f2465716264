// Package model says what nsqmesh promises, as a program to read beside docs/guarantees.md. It is told the calls that clients make, their
// answers, and what happens to the machines, and it reports each promise that is broken.
//
// An acknowledged message is a debt to each channel of its topic. A debt must be paid, by a delivery that
// a consumer finishes, unless a row of the table in excuses.go allows its loss. While nothing disturbs a
// debt it is exact: the model knows its attempts, its place in the order and when it may come.
//
//	message.go   a message and its debts
//	excuses.go   every reason for which a message may never come; losses.go applies them
//	nodes.go     machines and their faults
//	health.go    how sound the mesh is
//	changes.go   how long a policy, a pause or a delete takes to reach all nodes
//	crash.go     what a crash does to a message
//	clocks.go    what may be off where clocks differ
//	names.go     topics and channels: pause, look up
//	deletes.go   what a delete removes, and what it must spare; local_deletes.go on one node
//	create.go    which nodes have a channel
//	policy.go    policies of topics; patterns.go those with wildcards
//	channels.go  policies of channels
//	limits.go    max-rate and max-in-flight
//	publish.go   what an answer to a publish means, and when it has to be OK
//	broadcast.go topics that have only ephemeral channels
//	deliver.go   when a message may be delivered
//	reports.go   what nodes say that they send and drop, and whether they may
//	workers.go   which worker gets a job, and that no node's jobs starve
//	receipts.go  the polls and receipts of workers that use HTTP
//	flights.go   deliveries that outlast the end of a node
//	stops.go     jobs that end during a clean stop
//	keys.go      order by key, and the limit of each key
//	turns.go     the rate and the weight of each key
//	dedupe.go    publishes that are repeated
//	replace.go   messages that are replaced or cancelled
//	unique.go    publishes that are left out for an unfinished job
//	ticks.go     the ticks of a schedule
//	fields.go    required fields, the limit of ids, and what publishers are told of repeats
//	operate.go   empty, move, replay
//	moved.go     dead letters and moved messages in their new topics
//	late.go      the dead letters of late deletes
//	chosen.go    drop, move and release by id
//	backup.go    what a backup has to hold
//	observe.go   depth and history
//	room.go      how many bytes journals may hold, and when history has to make room
//	capacity.go  what a disk that backlogs have filled may cost
//	surveys.go   searches, previews and lookups are complete, or name what they lack
//	shares.go    how much of a run was judged
//
// A Model has no goroutines and no lock.
package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// Settle is the time in which a change reaches all nodes that are up, and their disks, when there is no fault.
	Settle = 5 * time.Second
	// Recovery is the time after the last fault from which replicated topics take publishes.
	Recovery = 30 * time.Second
)

// Breach is a broken promise.
type Breach struct {
	Promise string // one word, such as "lost" or "order"
	Detail  string
	At      time.Duration
}

func (b Breach) String() string { return fmt.Sprintf("%s: %s (at %v)", b.Promise, b.Detail, b.At) }

// Model is what can be known of a mesh from outside. Nodes have numbers.
type Model struct {
	// now returns the time since the run began. In all fields that hold a time, 0 means never.
	now func() time.Duration

	// timeout is the nodes' --msg-timeout.
	timeout time.Duration

	// These hold for the whole run, and are set by ExpectReports, SmallMemory, NoMemoryQueues, Skew and CatalogGroup.
	hasReports, smallMemory, noMemory bool
	skew                              time.Duration
	nonVoters                         int
	hasCatalog                        bool

	// breach is the first promise that was broken, or nil.
	breach *Breach

	shares Shares

	// up says for each member whether it runs.
	up map[int]bool

	// fewestMembers is the smallest size that the mesh has had.
	fewestMembers int

	// faults holds the names of the faults that last.
	faults map[string]bool

	// nodeFaults counts for each node the faults that make it forward publishes: a stop, a drain or a bad
	// disk. nodeFaultEnded holds when the last of them ended, or the node started.
	nodeFaults     map[int]int
	nodeFaultEnded map[int]time.Duration

	// badDisk holds the latest fault of each node's disk.
	badDisk map[int]diskFault

	// shortOfSpace holds the nodes that may remove retained messages early.
	shortOfSpace map[int]bool

	// disruptions holds each value that lastDisruption has had.
	disruptions []time.Duration

	// lastDisruption is when a node last came or went, or a fault began or ended. Each disruption clears
	// the five fields that follow.
	lastDisruption time.Duration

	// reportedRedundant is set if the mesh has said that it survives the loss of any node.
	reportedRedundant bool

	// mustFailOver is set if one node was lost after that, so that the others have to go on.
	mustFailOver bool

	// reportedHealthy is set if the mesh has said that it has recovered.
	reportedHealthy bool

	// smallDisksSince is the time of SmallDisks.
	smallDisksSince time.Duration

	// missedAtStart holds the changes that all running nodes had when the node lastStarted started. It must
	// have them too before it touches a message.
	missedAtStart []*change
	lastStarted   int

	// lastOutage is like lastDisruption, but leaves out the faults of disks.
	lastOutage time.Duration

	// lastFault is when there last was a fault other than the end of a node.
	lastFault time.Duration

	// lastNetworkFault is when the network was last split or bad.
	lastNetworkFault time.Duration

	// lastLag is when the program of the consumers was last held up.
	lastLag time.Duration

	changes []*change

	// operatorCalls holds the effects of the operators' calls that are under way. lastOperatorCall is when
	// the last one ended.
	operatorCalls    []*func()
	lastOperatorCall time.Duration

	// pendingEffect is the effect of a call whose beginning is the last thing that the model was told, or nil.
	pendingEffect *func()

	// hasDrained is set once any node has begun a drain.
	hasDrained bool

	topics map[string]*topic
	rules  rules

	// everyTopic holds the settings of ConfigureDurability.
	everyTopic Settings

	// messages holds all messages by their bodies, and byName by the Name of those.
	messages, byName map[string]*message

	// unanswered holds the messages whose publish is under way. recheckUnanswered is set if something may
	// have changed what is promised for them.
	unanswered        []*message
	recheckUnanswered bool

	// recentlyFinished holds the exact debts whose FIN may not have reached a disk yet, the oldest first.
	recentlyFinished []*debt

	capacity capacity
	sharing  sharing
	ticks    ticks
}

// New returns the model of an empty mesh whose nodes are up and know each other.
func New(nodes []int, msgTimeout time.Duration, now func() time.Duration) *Model {
	m := &Model{
		now: now, timeout: msgTimeout, up: map[int]bool{}, fewestMembers: len(nodes), faults: map[string]bool{},
		nodeFaults: map[int]int{}, nodeFaultEnded: map[int]time.Duration{}, badDisk: map[int]diskFault{}, shortOfSpace: map[int]bool{},
		topics: map[string]*topic{}, messages: map[string]*message{}, byName: map[string]*message{}, rules: rules{},
	}
	m.ticks.seen, m.ticks.latest = map[Tick]string{}, map[string]time.Duration{}
	m.ticks.runsUntil = map[Tick]time.Duration{}
	for _, node := range nodes {
		m.up[node] = true
	}
	return m
}

// NoMemoryQueues says that all nodes have --mem-queue-size=0.
func (m *Model) NoMemoryQueues() { m.noMemory = true }

// CatalogGroup says that the mesh has a catalog group, in which the first nonVoters nodes have no vote.
func (m *Model) CatalogGroup(nonVoters int) { m.hasCatalog, m.nonVoters = true, nonVoters }

// Members returns the numbers of all nodes, sorted.
func (m *Model) Members() []int { return slices.Sorted(maps.Keys(m.up)) }

// Running returns the numbers of the nodes that are up, sorted.
func (m *Model) Running() []int {
	return slices.DeleteFunc(m.Members(), func(node int) bool { return !m.up[node] })
}

// Breach returns the first promise that was broken, or nil. It returns a known misjudgement only if
// there is no other breach, so that one cannot hide a later fault.
func (m *Model) Breach() *Breach { return cmp.Or(m.breach, m.sharing.misjudged) }

// Broken records a broken promise.
func (m *Model) Broken(promise, format string, args ...any) {
	if m.breach == nil {
		m.breach = &Breach{promise, fmt.Sprintf(format, args...), m.now()}
	}
}

// advance draws the conclusions from what has happened, and from the time that has passed. Every call of the model begins with it, or with
// passTime.
func (m *Model) advance() {
	m.passTime()
	m.recheckUnanswered = true
}

// passTime is advance for calls about single messages. They change nothing for other publishes, so it need not look at those again.
func (m *Model) passTime() {
	if effect := m.pendingEffect; effect != nil {
		m.pendingEffect = nil
		(*effect)()
	}
	if m.recheckUnanswered {
		m.recheckUnanswered = false
		for _, msg := range m.unanswered {
			m.lowerPromises(msg)
		}
	}
	for name := range m.faults {
		if !strings.HasPrefix(name, "stop ") {
			m.lastFault = m.now()
		}
		if name == Split || name == BadLinks {
			m.lastNetworkFault = m.now()
		}
	}
	for _, c := range m.changes {
		m.spread(c)
	}
	for _, t := range m.topics {
		m.applyPolicies(t)
		m.beginEra(t)
		m.spreadChannels(t)
		m.noteKnownAges(t)
	}
	m.finalizeFinished()
	m.resolveDoubts()
}
