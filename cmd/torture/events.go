package main

import (
	"math"
	"slices"
	"sync"
	"time"
)

// eventKind classifies the events of a node that matter to the check.
type eventKind uint8

const (
	killed  eventKind = iota // memory is lost
	wiped                    // everything is lost
	damaged                  // anything on disk may be lost or altered
	stopped                  // cleanly: the messages in memory were written to disk
	jumped                   // the wall clock was set, which shifts the due times on disk
	drained                  // its messages may be on any node from then on
	cutOff                   // paused, or on a broken network: as a leader it takes FINs for a moment that it cannot store
	struck                   // any fault that may keep messages in flight from being finished
)

type event struct {
	kind    eventKind
	node    int           // or everyNode
	at, end time.Duration // equal for an event without duration
}

const (
	everyNode = -1
	forever   = time.Duration(math.MaxInt64)
)

// events records what happened to the nodes. Its lock is a leaf.
type events struct {
	begun time.Time
	mu    sync.Mutex
	all   []event
}

func (e *events) add(kind eventKind, n *node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Since(e.begun)
	e.all = append(e.all, event{kind, n.index, now, now})
}

// drain records that a node drains, until ended is called. Meanwhile it forwards publishes to other nodes.
func (e *events) drain(n *node) (ended func()) { return e.forwarding(n, 0) }

// diskFails is like drain for a disk that is full or fails. A journal tries to write once a second, so the node forwards a little longer.
func (e *events) diskFails(n *node) (ended func()) { return e.forwarding(n, 2*time.Second) }

func (e *events) forwarding(n *node, longer time.Duration) (ended func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := len(e.all)
	e.all = append(e.all, event{drained, n.index, time.Since(e.begun), forever})
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.all[i].end = time.Since(e.begun) + longer
	}
}

// moved returns the first drain of a node that may have moved a message, or -1.
func (e *events) moved(node int, sent time.Duration) int {
	return slices.IndexFunc(e.all, func(ev event) bool { return ev.kind == drained && ev.node == node && ev.end >= sent })
}

// strike records a fault that has just ended. The event lasts longer, because messages that it left in flight still time out.
func (e *events) strike(kind eventKind, node int, from time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.all = append(e.all, event{kind, node, from, time.Since(e.begun) + 2*messageTimeout})
}

// home is a node that a message may be on since a time.
type home struct {
	node int
	from time.Duration
}

// homes returns the node that a message was sent to and, if that node was drained afterwards, all other nodes that have events.
func (e *events) homes(node int, sent time.Duration) []home {
	all := []home{{node, sent}}
	moved := e.moved(node, sent)
	if moved < 0 {
		return all
	}
	for _, ev := range e.all {
		if h := (home{ev.node, e.all[moved].at}); ev.node != node && ev.node != everyNode && !slices.Contains(all, h) {
			all = append(all, h)
		}
	}
	return all
}

// mayReread reports whether a node may have lost the read position and due times of its messages on disk: it was killed between sent and at,
// when the message may have been on disk.
func (e *events) mayReread(node int, sent, at time.Duration, onDisk bool) bool {
	return slices.ContainsFunc(e.all, func(ev event) bool {
		ended := ev.kind == killed || ev.kind == wiped || ev.kind == damaged
		return ended && ev.node == node && ev.at >= sent && ev.at <= at && (onDisk || e.between(node, sent, ev.at, stopped))
	})
}

// between reports whether a node, or any for everyNode, had an event of one of the kinds between from and to.
func (e *events) between(node int, from, to time.Duration, kinds ...eventKind) bool {
	return slices.ContainsFunc(e.all, func(ev event) bool {
		return slices.Contains(kinds, ev.kind) && (ev.node == node || ev.node == everyNode || node == everyNode) && ev.at <= to && from <= ev.end
	})
}
