package dispatch

// A sibling is a consumer whose process also seems to be connected to the node that relays messages.
// If so, a relayed message only takes a detour to it. But it may be an equal process of the same
// host, which must get its share. So siblings come last:
//
//   - A node describes itself by its other consumers, and gives relayed messages to those while they
//     are free.
//   - A node at which only siblings have room gets messages when the source node's consumers are
//     full, or when messages queue at them.
//   - A sibling that has shown all its handlers gets only a short queue of relayed messages. Their
//     timeouts restart, so a slow worker would keep them from the others for as long as it likes.

// queueParts sizes a sibling's queue of relayed messages: it must start them within this part of its
// timeout. With fewer parts a slow worker hoards messages; with more, it runs dry during a round
// trip.
const queueParts = 16

// SetSibling records whether a consumer's process also seems to be connected to the node that offers
// messages. Such a sibling comes last for relayed messages, which it could get there directly.
func (d *Dispatcher) SetSibling(r *Recipient, isSibling bool) {
	switch {
	case isSibling && !r.isSibling:
		d.siblings++
	case !isSibling && r.isSibling:
		d.siblings--
	}
	r.isSibling = isSibling
}

// hasSiblingsAndOthers reports whether some local consumers, but not all, also seem to be connected
// to the node that offers messages.
func (d *Dispatcher) hasSiblingsAndOthers() bool {
	return d.siblings > 0 && int(d.siblings) < d.consumers
}

// freeBesideSiblings returns a consumer that would start a message at once and is not also connected
// to the node that offers messages, or nil. If there are many, it looks at a sample.
func (d *Dispatcher) freeBesideSiblings() *Recipient {
	for zone := range Zones {
		for _, from := range [...]*list{&d.idle[zone], &d.busy[zone]} {
			for r := range from.upTo(maxCompared) {
				if !r.isSibling && d.load(r).Free > r.granted {
					return r
				}
			}
		}
	}
	return nil
}

// RoomForRelayed returns for how many messages of other nodes the consumers have room, granted or
// not. If they are many, it limits only a sample of the siblings.
func (d *Dispatcher) RoomForRelayed() int {
	room := d.room
	for zone := 0; d.siblings > 0 && zone < Zones; zone++ {
		for _, from := range [...]*list{&d.idle[zone], &d.busy[zone]} {
			for r := range from.upTo(maxCompared) {
				room -= r.room - d.relayedRoom(r)
			}
		}
	}
	return room
}

// ShortensQueue reports whether a consumer gets only a short queue of relayed messages, so that a
// slow worker cannot hoard them. That applies if it is also connected to their source node, its
// concurrency is known, and the consumers do not answer in batches.
func (d *Dispatcher) ShortensQueue(r *Recipient) bool {
	return r.isSibling && r.handlers.isSettled() && !d.baseline.inBatches()
}

// relayedRoom returns the part of a consumer's room that relayed messages may take.
func (d *Dispatcher) relayedRoom(r *Recipient) int {
	if !d.ShortensQueue(r) {
		return r.room
	}
	queue := max(int(min(r.window.timeout/queueParts/d.load(r).Pace, 1<<20)), 1)
	return min(max(r.handlers.count()+queue-r.held(), r.granted), r.room)
}

// needsHelp reports whether a busy consumer has shown that a further message would wait there: it
// has no further handler, keeps failing, or has been silent for far longer than a job takes.
func (d *Dispatcher) needsHelp(r *Recipient) bool {
	isStalled := d.baseline.took > 0 && r.silence(d.now) > outlierFactor*d.baseline.took
	return r.handlers.isSettled() || r.health.keepsFailing() || isStalled
}

// forgetSiblings stops assuming that other nodes lead only to workers which are connected here too,
// after a local consumer has left. The next load report of each node says so again if it still
// holds.
func (d *Dispatcher) forgetSiblings() {
	for _, r := range d.nodes {
		r.node.OnlySiblings = false
	}
}
