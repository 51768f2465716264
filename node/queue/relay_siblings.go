package queue

import (
	"hash/fnv"
	"maps"
	"slices"
)

// A worker that uses lookups has a connection at each node. Consumers of different nodes that give
// the same name for their process are called siblings. They may also be equal processes of one host,
// because most client libraries name only the host. So nothing is withheld from a sibling: it only
// comes last for relayed messages (package dispatch), and its timeouts can restart
// (relay_progress.go).

// Process is a hash of Terms.Process, and the same on all nodes. A consumer without a name is
// nobody's sibling.
type Process uint64

// MaxProcesses bounds the list that Siblings.Processes returns. Messages may take a detour to the others.
const MaxProcesses = 1024

func processNamed(name string) Process {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name)) // it cannot fail
	return Process(hash.Sum64())
}

// processState is the state of a consumer that has named its process. Channel.mu guards it.
type processState struct {
	id Process

	// hasSibling is set for good once the process has been seen at another node.
	hasSibling bool

	// isIntroduced is set once other nodes have been told that this consumer gets relayed messages.
	isIntroduced bool

	// reported is the last progress that this consumer has reported, so that a similar one can be
	// skipped.
	reported progressEvent

	// progress holds the events that can restart the timeout of any of its deliveries.
	progress progressLog

	// localProgress holds the consumer's answers and touches of this node's messages, while its
	// process has not been seen at another node. They restart only the timeouts of relayed messages.
	localProgress progressLog
}

// processes indexes the consumers of a channel by their process. Channel.mu guards it.
type processes struct {
	consumers map[Process][]*Subscription

	// version rises whenever a process comes or goes, so that the relay sends the list only after a
	// change.
	version uint64

	// atSourceNode lists, in sorted order, the processes at the node that has offered messages last.
	// Their consumers here are the siblings.
	atSourceNode []Process
}

// processIndex returns c.processes, and allocates it on first use. c.mu is held.
func (c *Channel) processIndex() *processes {
	if c.processes == nil {
		c.processes = &processes{consumers: map[Process][]*Subscription{}}
	}
	return c.processes
}

// joinProcess adds a new consumer to the processes of its channel. c.mu is held.
func (s *Subscription) joinProcess(name string) {
	if name == "" {
		return
	}
	all, process := s.channel.processIndex(), processNamed(name)
	s.process = &processState{id: process}
	if all.consumers[process] == nil {
		all.version++
	}
	all.consumers[process] = append(all.consumers[process], s)
	_, isSibling := slices.BinarySearch(all.atSourceNode, process)
	s.setSibling(isSibling)
}

// leaveProcess undoes joinProcess. c.mu is held.
func (s *Subscription) leaveProcess() {
	if s.process == nil {
		return
	}
	all, process := s.channel.processes, s.process.id
	all.consumers[process] = slices.DeleteFunc(all.consumers[process], func(other *Subscription) bool { return other == s })
	if len(all.consumers[process]) == 0 {
		delete(all.consumers, process)
		all.version++
	}
}

// setSiblings marks or unmarks the consumers whose process is also connected to the source node.
func (all *processes) setSiblings(isSibling bool) {
	for _, process := range all.atSourceNode {
		for _, s := range all.consumers[process] {
			s.setSibling(isSibling)
		}
	}
}

// setSibling tells the dispatcher whether the consumer's process is also connected to the node that
// offers messages. c.mu is held.
func (s *Subscription) setSibling(isSibling bool) {
	s.process.hasSibling = s.process.hasSibling || isSibling
	s.channel.dispatcher.SetSibling(&s.recipient, isSibling)
}

// Siblings is the relay's view of the processes that consume a channel.
type Siblings struct{ channel *Channel }

// SiblingsOf returns the relay's view of the worker processes that consume a channel.
func SiblingsOf(c *Channel) Siblings { return Siblings{c} }

// Processes returns the sorted processes of the consumers here, and the version of that list. If the
// caller has that version already, it returns no list. The first version is 0, and empty.
func (view Siblings) Processes(known uint64) (_ []Process, version uint64) {
	c := view.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.processes == nil || c.processes.version == known {
		return nil, known
	}
	all := slices.Sorted(maps.Keys(c.processes.consumers))
	return all[:min(len(all), MaxProcesses)], c.processes.version
}

// Set records the sorted worker processes of a node that is about to offer messages. Local consumers
// of the same processes then come last for relayed messages, which they could get there directly. It
// keeps the slice.
func (view Siblings) Set(atSourceNode []Process) {
	c := view.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	if all := c.processIndex(); !slices.Equal(all.atSourceNode, atSourceNode) {
		all.setSiblings(false)
		all.atSourceNode = atSourceNode
		all.setSiblings(true)
	}
}
