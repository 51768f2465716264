package gossip

import (
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// A node that was down for a while remembers members that the mesh has forgotten since. It would miss them for 72 hours, so it asks
// about them over each new link. The nodes that saw them go may all be gone too, so each node also takes over the whole list once,
// when it joins.

const kindDepartures = "\x00departures" // request: allDepartures, or someDepartures and ids; answer: departures

const (
	someDepartures = 0
	allDepartures  = 1
)

// departure says that a member is forgotten or, if stopped is set, that it has said goodbye.
type departure struct {
	id string

	// generation names the member's run that this is about. It is 0 if that is unknown.
	generation uint64

	// age says how long ago it happened. It is no time of day, because clocks differ.
	age time.Duration

	stopped bool

	// permanent is set if the member is known to have been no sidecar. Only kindAbsences carries it.
	permanent bool

	// saved is set for a forget from a members' file. The member may have returned while the file's node was off, so
	// the forget counts only where generations show that it has not. Only kindAbsences carries such forgets, because
	// the answer to kindDepartures has no room for this mark.
	saved bool
}

// encodeDepartures encodes as many departures as fit into a call.
func encodeDepartures(list []departure) (b []byte) {
	for _, d := range list {
		if len(b) > maxChunk {
			break
		}
		b = binary.BigEndian.AppendUint64(appendText(b, d.id), d.generation)
		b = binary.BigEndian.AppendUint32(b, uint32(max(0, d.age/time.Second)))
		b = append(b, bit(d.stopped, 1))
	}
	return b
}

func decodeDepartures(b []byte) (list []departure, err error) {
	for r := (reader{rest: b}); len(r.rest) > 0; {
		d := departure{id: r.text(), generation: r.uint64(), age: time.Duration(r.uint32()) * time.Second, stopped: r.uint8() == 1}
		if r.bad || d.id == "" {
			return nil, errMalformed
		}
		list = append(list, d)
	}
	return list, nil
}

// departureSync asks other members about the departures that this node has missed, and answers them.
type departureSync struct {
	*node

	// mu guards hasFullList. It is held while a member is asked for the whole list, so that only one
	// is asked at a time.
	mu sleep.Mutex

	// hasFullList is set once a peer has sent its whole list of departed members, with at least one
	// forgotten member in it. Later peers are asked only about particular members.
	hasFullList bool

	// firstAsked is when this node first asked a peer for its absences, or nil.
	firstAsked atomic.Pointer[time.Time]
}

// learnFrom asks a newly linked peer what it knows of the members that are not there.
func (h *departureSync) learnFrom(l *link) {
	h.learnDepartures(l)
	h.learnAbsences(l)
}

// learnDepartures asks a peer which members left while this node was away. It asks for the whole list until a
// peer has supplied one, and afterwards only about absent members that the state does not mention.
func (h *departureSync) learnDepartures(l *link) {
	h.mu.Lock()
	if !h.hasFullList {
		defer h.mu.Unlock()
		h.hasFullList = h.ask(l, []byte{allDepartures}) > 0 // a peer that knows none may have just started too
		return
	}
	h.mu.Unlock()
	request := []byte{someDepartures}
	for _, id := range h.table.unconfirmed() {
		request = appendText(request, id)
	}
	h.ask(l, request)
}

// ask asks a peer which members have stopped or been forgotten, records that here, and returns how many were forgotten.
func (h *departureSync) ask(l *link, request []byte) (forgotten int) {
	ctx, cancel := context.WithTimeout(l.ctx, hashTimeout)
	defer cancel()
	answer, _ := l.call(ctx, kindDepartures, request)
	list, _ := decodeDepartures(answer) // after an error, the peer of the next link is asked
	for _, d := range list {
		switch {
		case d.id == h.cfg.ID || h.table.isAlive(d.id):
		case d.stopped: // the state does not show that if the member's final update was lost
			h.Expect(d.id, time.Now().Add(-d.age))
			h.table.setLastRun(d.id, lastRun{generation: d.generation, left: true})
		default:
			h.table.forget(d)
			forgotten++
		}
	}
	return forgotten
}

// answer tells a peer which members have been forgotten or have stopped: all of them, or only those it asks about.
func (h *departureSync) answer(_ context.Context, _ string, request []byte) ([]byte, error) {
	r := reader{rest: request}
	if r.uint8() == allDepartures {
		return encodeDepartures(h.table.departures()), nil
	}
	asked := make(map[string]bool)
	for len(r.rest) > 0 && !r.bad {
		asked[r.text()] = true
	}
	if len(asked) == 0 {
		return nil, r.err()
	}
	return encodeDepartures(slices.DeleteFunc(h.table.departures(), func(d departure) bool { return !asked[d.id] })), r.err()
}

// departures returns the members whose leaving another node may have missed: those that were forgotten, and those that
// stopped cleanly but still hold data, except for sidecars.
func (t *table) departures() (list []departure) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for id, f := range t.forgotten {
		if !f.saved && t.forgottenLocked(id) { // the latter is false while the member counts as alive
			list = append(list, departure{id: id, generation: f.generation, age: now.Sub(f.at)})
		}
	}
	for _, r := range t.sorted {
		if r.status == Left && r.lastRun.confirmed && !r.lastRun.empty && !r.shown.sidecar {
			list = append(list, departure{id: r.id, generation: r.lastRun.generation, age: now.Sub(r.since), stopped: true})
		}
	}
	return list
}

// unconfirmed returns the absent members that the gossiped state does not mention. The mesh may have forgotten them.
func (t *table) unconfirmed() (ids []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.sorted {
		if !r.status.Alive() && !r.lastRun.confirmed && len(ids) < maxForgotten {
			ids = append(ids, r.id)
		}
	}
	return ids
}
