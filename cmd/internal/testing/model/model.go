// Package model says what nsqmesh promises, as a program to read beside docs/guarantees.md. It is told the calls that clients make, their
// answers, and what happens to the machines, and it reports each promise that is broken.
//
// An acknowledged message is a debt to each channel of its topic. A debt must be paid, by a delivery that a consumer finishes, unless
// something excuses it: a crash that its durability does not cover, a delete, a limit. While nothing disturbs a debt it is exact: the model
// knows its attempts, its place in the order and when it may come. Where the model cannot know, it allows.
//
//	model.go     machines, faults, and how long news takes
//	crash.go     which messages a crash may take
//	clocks.go    what may be off where clocks differ
//	names.go     topics and channels: pause, look up
//	deletes.go   what a delete removes, and what it must spare
//	create.go    which nodes have a channel
//	policy.go    policies of topics
//	channels.go  policies of channels
//	limits.go    max-rate and max-in-flight
//	publish.go   what an answer to a publish means, and when it has to be OK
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
//	ticks.go     the ticks of a schedule
//	fields.go    required fields, the limit of ids, and what publishers are told of repeats
//	operate.go   empty, move, replay
//	backup.go    what a backup has to hold
//	observe.go   depth, history, and what is lost in the end
//	room.go      how many bytes journals may hold, and when history has to make room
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
	now         func() time.Duration
	timeout     time.Duration // --msg-timeout
	breach      *Breach
	shares      Shares
	hasReports  bool          // see ExpectReports
	smallMemory bool          // see SmallMemory
	noMemory    bool          // see NoMemoryQueues
	skew        time.Duration // see Skew
	nonVoters   int           // see NonVoters

	up                map[int]bool // has all members
	faults            map[string]bool
	shortOfSpace      map[int]bool          // nodes whose disk is short of space
	nodeFaults        map[int]int           // by node: how many of its faults make it forward publishes
	nodeFaultEnded    map[int]time.Duration // by node: when one of those last ended
	badDisk           map[int]diskFault     // by node: the latest one
	lastDisruption    time.Duration         // when a node last came or went, or a fault began or ended; 0 is never
	lastFault         time.Duration         // when there last was a fault other than the end of a node
	lastLag           time.Duration         // see Lagged
	reportedRedundant bool                  // the mesh said that it survives the loss of a node, and nothing has happened since
	mustFailOver      bool                  // the last thing that happened is a loss that the mesh has to survive
	reportedHealthy   bool                  // the mesh has said that it has recovered, and nothing has happened since
	smallDisksSince   time.Duration         // see SmallDisks; 0 if something has happened since
	fewestMembers     int                   // members that the mesh has had
	lastStarted       int                   // the node that started last
	missedAtStart     []*change             // all running nodes had them at that start; nil if something has happened since
	changes           []*change
	recheckUnanswered bool // something other than a message may have happened since advance last ran

	operatorCalls    []*func()     // the effects of operators' calls that are under way
	lastOperatorCall time.Duration // when the last one ended

	topics           map[string]*topic
	messages         map[string]*message // by body
	byName           map[string]*message
	unanswered       []*message // whose publish has no answer yet
	recentlyFinished []*debt    // that seal has yet to look at, the oldest first

	sharing sharing
	ticks   ticks
}

// New returns the model of an empty mesh whose nodes are up and know each other.
func New(nodes []int, msgTimeout time.Duration, now func() time.Duration) *Model {
	m := &Model{fewestMembers: len(nodes), now: now, timeout: msgTimeout, up: map[int]bool{}, faults: map[string]bool{}, shortOfSpace: map[int]bool{}, nodeFaults: map[int]int{},
		nodeFaultEnded: map[int]time.Duration{}, badDisk: map[int]diskFault{},
		topics: map[string]*topic{}, messages: map[string]*message{}, byName: map[string]*message{}}
	m.ticks.seen = map[time.Duration]string{}
	for _, node := range nodes {
		m.up[node] = true
	}
	return m
}

// NoMemoryQueues says that all nodes have --mem-queue-size=0.
func (m *Model) NoMemoryQueues() { m.noMemory = true }

// NonVoters says that the mesh has a catalog group of three, in which the first n nodes have no vote.
func (m *Model) NonVoters(n int) { m.nonVoters = n }

// Members returns the numbers of all nodes, sorted.
func (m *Model) Members() []int { return slices.Sorted(maps.Keys(m.up)) }

// Breach returns the first promise that was broken, or nil. It returns a known misjudgement only if
// there is no other breach, so that one cannot hide a later fault.
func (m *Model) Breach() *Breach { return cmp.Or(m.breach, m.sharing.misjudged) }

// Broken records a broken promise.
func (m *Model) Broken(promise, format string, args ...any) {
	if m.breach == nil {
		m.breach = &Breach{promise, fmt.Sprintf(format, args...), m.now()}
	}
}

// Blow is a way in which a node ends. A message survives the blows up to the one that its durability names.
type Blow int

const (
	Stop     Blow = iota // durability=memory
	Kill                 // durability=disk
	PowerCut             // durability=fsync
	Wipe                 // the disk is lost: replicas=3, while the mesh says that all is well
)

// Stopping says that a node begins to end. Down follows when it has ended.
func (m *Model) Stopping(node int) {
	redundant := m.reportedRedundant
	m.setNodeFault(node, "stop", true)
	m.reportedRedundant = redundant
}

// Down says that a node has ended, and with it any fault of its disk.
func (m *Model) Down(node int, blow Blow) {
	redundant := m.reportedRedundant
	m.setNodeFault(node, "stop", false)
	m.Disk(node, false, false)
	m.noteDisruption()
	m.up[node], m.mustFailOver = false, redundant
	for _, msg := range m.messages {
		msg.reloaded = msg.reloaded || msg.mayBeOn(node)
	}
	if blow == Stop {
		return
	}
	if blow == Wipe {
		m.ticks.wipe(redundant)
	}
	m.doubtFinishes(node)
	for _, c := range m.changes {
		if blow == Wipe || (m.now()-c.knownTo[node] < Settle && !c.saved) {
			delete(c.knownTo, node)
		}
	}
	for _, t := range m.topics {
		m.noteUnsavedTopic(t, node)
		t.forgetNewNames(node, m.savedUntil(node))
		t.homeMayBeLost = t.homeMayBeLost || blow == Wipe
		for _, msg := range t.messages {
			if msg.mayBeOn(node) {
				m.applyCrash(msg, node, blow, redundant)
			}
		}
	}
}

// Up says that a node has started, again or for the first time.
func (m *Model) Up(node int) {
	m.advance()
	if _, member := m.up[node]; !member && m.isStable() {
		m.offerChannels()
	}
	if _, member := m.up[node]; !member {
		m.finalizeKnownChanges()
	}
	var missed []*change
	if m.faultFreeFor(Settle) && slices.ContainsFunc(m.Members(), m.passesChangesOn) {
		missed = slices.DeleteFunc(slices.Clone(m.changes), func(c *change) bool { return !m.isKnownEverywhere(c) })
	}
	m.noteDisruption()
	m.lastStarted, m.missedAtStart = node, missed
	m.up[node], m.nodeFaultEnded[node] = true, m.now()
}

// Drained says that a node has left empty, and will return with its data directory.
func (m *Model) Drained(node int) {
	m.Down(node, Stop)
	m.fewestMembers = min(m.fewestMembers, len(m.up)-1)
}

// Gone says that a node is no member any more: it was drained, or forgotten. That excuses nothing.
func (m *Model) Gone(node int) {
	m.noteDisruption()
	delete(m.up, node)
	m.fewestMembers = min(m.fewestMembers, len(m.up))
}

// Fault says that a fault of the network or of a disk begins or ends. That excuses nothing either.
func (m *Model) Fault(name string, begins bool) {
	if m.faults[name] == begins {
		return
	}
	m.noteDisruption()
	if m.faults[name] = true; !begins {
		delete(m.faults, name)
	}
}

// Disk says that a fault of a node's disk begins or ends. One that is short of space may remove retained messages early.
func (m *Model) Disk(node int, faulty, short bool) {
	if m.setNodeFault(node, "disk", faulty); faulty {
		m.doubtFinishes(node)
		m.badDisk[node] = diskFault{m.savedUntil(node), forever}
	} else if f := m.badDisk[node]; f.ended == forever {
		m.badDisk[node] = diskFault{f.savedUntil, m.now()}
	}
	if !short {
		delete(m.shortOfSpace, node)
		return
	}
	m.shortOfSpace[node] = true
	for _, msg := range m.messages {
		msg.retained = 0
	}
}

func nodeFaultName(what string, node int) string { return fmt.Sprint(what, " of node ", node) }

// setNodeFault records a fault during which a node may forward publishes to other nodes.
func (m *Model) setNodeFault(node int, what string, begins bool) {
	name := nodeFaultName(what, node)
	if m.faults[name] == begins {
		return
	}
	if m.Fault(name, begins); begins {
		m.nodeFaults[node]++
	} else {
		m.nodeFaults[node], m.nodeFaultEnded[node] = m.nodeFaults[node]-1, m.now()
	}
}

// mayBeImpaired reports whether a node may be unable to store messages itself.
func (m *Model) mayBeImpaired(node int) bool {
	return !m.up[node] || m.nodeFaults[node] > 0 || (m.nodeFaultEnded[node] > 0 && m.now()-m.nodeFaultEnded[node] < Settle)
}

// Vouch says that all nodes are ready and report no journal with a warning. Then any one of them may be lost.
func (m *Model) Vouch() { m.reportedRedundant = true }

// Well says that all nodes are ready, and that each journal is whole and led by its owner. What is promised after Recovery holds from now on.
func (m *Model) Well() { m.reportedHealthy = m.isStable() }

// hasRecovered reports whether all nodes are up, and their journals have had their time.
func (m *Model) hasRecovered() bool {
	return m.isStable() && (m.reportedHealthy || m.faultFreeFor(Recovery))
}

// Settled reports whether the mesh has recovered, and all changes have had the time to spread.
func (m *Model) Settled() bool {
	return m.hasRecovered() && !slices.ContainsFunc(m.changes, func(c *change) bool { return m.within(Settle, c.at) })
}

// noteDisruption records that a node comes or goes, or that a fault begins or ends.
func (m *Model) noteDisruption() {
	m.advance()
	for _, t := range m.topics {
		for _, msg := range t.messages {
			msg.synced = msg.synced || m.hadTimeToSync(msg)
		}
		m.disturb(t)
	}
	m.lastDisruption, m.missedAtStart, m.smallDisksSince = m.now(), nil, 0
	m.reportedRedundant, m.mustFailOver, m.reportedHealthy = false, false, false
}

// within reports whether something has happened, at a time other than 0, less than d ago.
func (m *Model) within(d, at time.Duration) bool { return at > 0 && m.now()-at < d }

// faultFreeFor reports whether there is no fault, and no node has come or gone for that long.
func (m *Model) faultFreeFor(d time.Duration) bool {
	return len(m.faults) == 0 && (m.lastDisruption == 0 || m.now()-m.lastDisruption >= d)
}

// isStable reports whether all nodes are up and have settled.
func (m *Model) isStable() bool {
	for _, up := range m.up {
		if !up {
			return false
		}
	}
	return m.faultFreeFor(Settle)
}

// advance draws the conclusions from what has happened, and from the time that has passed. Every call of the model begins with it, or with
// passTime.
func (m *Model) advance() {
	m.passTime()
	m.recheckUnanswered = true
}

// passTime is advance for calls about single messages. They change nothing for other publishes, so it need not look at those again.
func (m *Model) passTime() {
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
	}
	for _, c := range m.changes {
		m.spread(c)
	}
	for _, t := range m.topics {
		m.applyPolicies(t)
		m.beginEra(t)
		m.spreadChannels(t)
	}
	m.finalizeFinished()
	m.resolveDoubts()
}

// Outcome is what a caller learns about a call.
type Outcome int

const (
	Unknown Outcome = iota // no answer, or an error after which the call may have had its effect
	OK
	Refused // it had no effect
)

// change is a call to one node that holds for all: a policy, a pause or a delete.
type change struct {
	began, at       time.Duration         // when its call began, and when it ended if it has
	knownTo         map[int]time.Duration // the nodes that surely have it, and since when
	refused         bool
	mayHaveNoEffect bool // an OK does not prove that it had an effect
	mayBeOverruled  bool // its node may not have known an earlier change of the same setting, which may then count as the later one
	confirmedByAll  bool // all nodes had it when its call returned
	saved           bool // the only node had it on disk then
	answered        bool
	final           bool // whatever its outcome, it is on all nodes or will never be on any
}

func (c *change) isKnownTo(node int) bool {
	_, knows := c.knownTo[node]
	return knows
}

// begin returns a change that may be in force anywhere from now on, and the function to call with its outcome.
func (m *Model) begin(node int) (*change, func(Outcome)) {
	m.advance()
	c := &change{began: m.now(), at: m.now(), knownTo: map[int]time.Duration{}}
	m.changes = append(m.changes, c)
	m.reportedRedundant, m.mustFailOver, m.reportedHealthy = false, false, false
	return c, func(o Outcome) {
		c.at, c.refused, c.answered = m.now(), o == Refused, true
		c.saved = o == OK && len(m.up) == 1 && m.nodeFaults[node] == 0
		if o == OK {
			c.knownTo[node] = m.now()
		}
	}
}

// spread passes a change from a node that has it to all others that are up.
func (m *Model) spread(c *change) {
	if !m.faultFreeFor(Settle) || m.now()-c.at < Settle {
		return
	}
	c.final = c.final || (c.answered && m.hasRecovered())
	source := false
	for node := range c.knownTo {
		source = source || m.passesChangesOn(node)
	}
	for node, up := range m.up {
		if source && up && !c.isKnownTo(node) {
			c.knownTo[node] = m.now() - Settle // it has had the time to reach the disk, too
		}
	}
}

// passesChangesOn reports whether the nodes that have missed a change can get it because a node has it.
// Only voters pass on the changes of a catalog group.
func (m *Model) passesChangesOn(node int) bool {
	if !m.up[node] || node > m.nonVoters {
		return m.up[node]
	}
	voters := slices.DeleteFunc(m.Members(), func(other int) bool { return other <= m.nonVoters || !m.up[other] })
	return len(voters) >= 2
}

// isKnownEverywhere reports whether all nodes that are up surely have a change.
func (m *Model) isKnownEverywhere(c *change) bool {
	for node, up := range m.up {
		if up && !c.isKnownTo(node) && !m.catchesUpOn(node, c) {
			return false
		}
	}
	return len(c.knownTo) > 0
}

// catchesUpOn reports whether a node has just started, and must not touch a message before it has a change.
func (m *Model) catchesUpOn(node int, c *change) bool {
	return m.hasReports && node == m.lastStarted && slices.Contains(m.missedAtStart, c)
}

// setting is the history of a value that changes spread through the mesh. It begins with the zero value.
type setting[T any] []version[T]

type version[T any] struct {
	*change
	value T
}

// add adds a change that is made on a node.
func (s *setting[T]) add(m *Model, node int, c *change, value T) {
	c.mayBeOverruled = slices.ContainsFunc(*s, func(v version[T]) bool {
		undisturbed := v.answered && m.isStable() && m.lastDisruption < v.at
		return !v.refused && !v.isKnownTo(node) && !undisturbed
	})
	*s = append(*s, version[T]{c, value})
}

// possible returns the values that a node may have now, the newest first.
func (s setting[T]) possible(m *Model) (values []T) {
	for _, v := range slices.Backward(s) {
		if v.refused {
			continue
		}
		if values = append(values, v.value); m.isKnownEverywhere(v.change) && !v.mayBeOverruled {
			return values
		}
	}
	var zero T
	return append(values, zero)
}

// age returns how long ago the setting last changed.
func (s setting[T]) age(m *Model) time.Duration {
	if len(s) == 0 {
		return forever
	}
	return m.now() - s[len(s)-1].at
}

const forever = time.Duration(1 << 62)
