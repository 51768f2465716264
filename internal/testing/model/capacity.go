package model

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A disk that backlogs have filled is no fault. It lets a node refuse or forward publishes, and changes no other promise.

// BlockSize is the unit in which files take the space of a disk.
const BlockSize = 4 << 10

// capacity is what the model knows of disks with a size. All its numbers are bytes, and its maps are by node.
type capacity struct {
	// size is that of each disk, or 0 if no backlog can fill one.
	size int64

	// free measures a node's disk.
	free func(node int) int64

	// memoryAtOverflow is the node's memory when it last wrote a new publish to a disk queue. Any refusals began later.
	memoryAtOverflow map[int]int64

	// takenByOthers is the space that has gone to other programs, and to the drains of sidecars.
	takenByOthers map[int]int64

	// lacksRoomToStop holds the nodes whose last stop was allowed to run out of space.
	lacksRoomToStop map[int]bool

	sidecars []int

	// hasCrashed is set once a node has ended other than cleanly.
	hasCrashed bool
}

// DiskSize says that each node has a disk of that many bytes for the whole run, and how to measure its free space.
func (m *Model) DiskSize(size int64, free func(node int) int64) {
	m.capacity = capacity{size: size, free: free,
		memoryAtOverflow: map[int]int64{}, takenByOthers: map[int]int64{}, lacksRoomToStop: map[int]bool{}}
}

// TakenByOthers says that another program has written to a node's disk.
func (m *Model) TakenByOthers(node int, bytes int64) { m.capacity.takenByOthers[node] += bytes }

// Sidecar says that a node is one.
func (m *Model) Sidecar(node int) { m.capacity.sidecars = append(m.capacity.sidecars, node) }

// MayLackRoomToStop reports whether the last stop of a node may have failed for lack of space.
func (m *Model) MayLackRoomToStop(node int) bool { return m.capacity.lacksRoomToStop[node] }

// sizeOnDisk returns the most that a message takes of a disk, where it may have a file of its own.
func (msg *message) sizeOnDisk() int64 { return msg.size() + BlockSize }

// mayLackRoom reports whether a node may refuse a batch that is about to be published. It may keep a quarter of its
// disk free, and no more.
func (m *Model) mayLackRoom(node int, t *topic, bodies []string) bool {
	needed := m.capacity.size / 4
	for _, body := range bodies {
		needed += int64(max(len(t.channels), 1) * (len(body) + recordBytes + BlockSize))
	}
	return m.capacity.size > 0 && m.capacity.free(node) < needed
}

// mayBeInMemory reports whether a channel has yet to deliver a message, and no disk queue is reported to have it. That
// includes one which an earlier stop was allowed to lose, but has saved.
func (msg *message) mayBeInMemory(channel string) bool {
	d := msg.debts[channel]
	exists := d.isOwed() || (d != nil && !d.paid && msg.wasSpooled)
	return msg.survives == Stop && exists && msg.spooled[channel].node == 0 && msg.spooled[""].node == 0
}

func (msg *message) mayBeInAnyMemory() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(msg.debts)), msg.mayBeInMemory)
}

// memoryOf returns the most that the messages in a node's memory would take of its disk.
func (m *Model) memoryOf(node int) (bytes int64) {
	for _, msg := range m.messages {
		for channel := range msg.debts {
			isCopy := channel != anyChannel || len(msg.debts) == 1
			if isCopy && msg.mayBeInMemory(channel) && slices.Contains(msg.storedOn, node) {
				bytes += msg.sizeOnDisk()
			}
		}
	}
	return bytes
}

// noteOverflow records that a node has written a message to a disk queue.
func (m *Model) noteOverflow(node int, msg *message) {
	switch c := &m.capacity; {
	case c.size == 0:
	case !msg.answered:
		c.memoryAtOverflow[node] = m.memoryOf(node)
	case msg.node != node && slices.Contains(c.sidecars, msg.node):
		c.takenByOthers[node] += msg.sizeOnDisk()
	}
}

// judgeRoomToStop applies the excuses for a clean stop that begins without room for the node's memory.
func (m *Model) judgeRoomToStop(node int) {
	c := &m.capacity
	if c.size == 0 {
		return
	}
	const stateFiles = 8 * BlockSize
	memory, free := m.memoryOf(node), c.free(node)
	if free < c.size/4 {
		invariants.Sometimes("check: a stop on a disk that is nearly full")
	}
	wasFilled := c.takenByOthers[node] > 0 || c.lacksRoomToStop[node] // a stop that lacks room takes the last byte
	c.lacksRoomToStop[node] = wasFilled && free < stateFiles
	e := event{kind: stopped, node: node, memory: memory, lacking: memory - max(free-stateFiles, 0)}
	defer delete(c.memoryAtOverflow, node) // the next process begins with empty memory
	if e.lacking <= 0 {
		return
	}
	isRescued := free == 0 && c.lacksRoomToStop[node] && m.hasRescuer(node)
	if isRescued {
		invariants.Sometimes("check: other nodes take all that a stop cannot save")
	}
	for _, msg := range m.messages {
		if m.mayStore(node, msg) && msg.mayBeInAnyMemory() && len(m.up) > 1 { // the stop may move it
			msg.mayBeElsewhere = true
			msg.markInexact()
		}
		if !isRescued && m.forgive(msg, e) {
			c.lacksRoomToStop[node] = true
		}
	}
}

// hasRescuer reports whether a healthy mesh has a node with room for the memory of all nodes.
// The guarantees promise nothing even then, but the node that stops has no reason to lose a message.
func (m *Model) hasRescuer(stopping int) bool {
	c := &m.capacity
	needed := c.size/16 + m.memoryOf(stopping) // the margin, and batches that count twice while they arrive
	for _, node := range m.Members() {
		needed += m.memoryOf(node)
	}
	return m.isStable() && needed <= c.size/4 && slices.ContainsFunc(m.Members(), func(node int) bool {
		return node != stopping && !slices.Contains(c.sidecars, node) && c.free(node) >= c.size/2
	})
}

// checkCopies checks that full disks have not multiplied a message. Stops and drains keep its attempts, so a number that
// comes twice shows a second copy.
func (m *Model) checkCopies(c Consumer, msg *message, d *debt, attempts int) {
	if m.capacity.size == 0 || m.capacity.hasCrashed || attempts > 1 {
		return
	}
	invariants.Sometimes("check: a full disk makes no copies")
	if d.firstAttempts++; d.firstAttempts > 1 {
		m.Broken("again", "%s/%s delivered a second copy of %s, although full disks are the only fault", c.Topic, c.Channel, msg)
	}
}
