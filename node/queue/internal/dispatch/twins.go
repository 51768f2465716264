package dispatch

// A twin is a consumer whose process also seems to be connected to the node that lends messages. If so, a relayed message only takes a
// detour to it. But it may be an equal process of the same host, which must get its share. So twins come last:
//
//   - A node describes itself by its other consumers, and gives relayed messages to those while they are free.
//   - A node at which only twins have room gets messages when the lender's consumers are full, or when messages queue at them.
//   - A twin that has shown all its handlers gets only a short queue of relayed messages. Their timeouts restart, so a slow worker
//     would keep them from the others for as long as it likes.

// queueParts says how short: it must start them within this part of its timeout.
const queueParts = 16

// SetTwin records whether a consumer is a twin.
func (d *Dealer) SetTwin(t *Taker, isTwin bool) {
	switch {
	case isTwin && !t.isTwin:
		d.twins++
	case !isTwin && t.isTwin:
		d.twins--
	}
	t.isTwin = isTwin
}

// hasTwinsAndOthers reports whether some consumers are twins, and some are not.
func (d *Dealer) hasTwinsAndOthers() bool { return d.twins > 0 && int(d.twins) < d.consumers }

// freeBesideTwins returns a consumer that is no twin and would start a message at once, or nil.
func (d *Dealer) freeBesideTwins() *Taker {
	for zone := range Zones {
		for _, from := range [...]*line{&d.idle[zone], &d.busy[zone]} {
			for t := range from.upTo(compared) {
				if !t.isTwin && d.load(t).Free > t.granted {
					return t
				}
			}
		}
	}
	return nil
}

// RoomForRelayed returns for how many messages of other nodes the consumers have room, granted or not. If they are many,
// it limits only a sample of the twins.
func (d *Dealer) RoomForRelayed() int {
	room := d.room
	for zone := 0; d.twins > 0 && zone < Zones; zone++ {
		for _, from := range [...]*line{&d.idle[zone], &d.busy[zone]} {
			for t := range from.upTo(compared) {
				room -= t.room - d.relayedRoom(t)
			}
		}
	}
	return room
}

// ShortensQueue reports whether a consumer gets only a short queue of relayed messages.
func (d *Dealer) ShortensQueue(t *Taker) bool {
	return t.isTwin && t.handlers.areAll() && !d.usual.inBatches()
}

// relayedRoom returns the part of a consumer's room that relayed messages may take.
func (d *Dealer) relayedRoom(t *Taker) int {
	if !d.ShortensQueue(t) {
		return t.room
	}
	queue := max(int(min(t.window.timeout/queueParts/d.load(t).Pace, 1<<20)), 1)
	return min(max(t.handlers.count()+queue-t.held(), t.granted), t.room)
}

// needsHelp reports whether a busy consumer has shown that a further message would wait there: it has no further handler, keeps
// failing, or has been silent for far longer than a job takes.
func (d *Dealer) needsHelp(t *Taker) bool {
	isStalled := d.usual.took > 0 && t.silence(d.now) > outlierFactor*d.usual.took
	return t.handlers.areAll() || t.trouble.keepsFailing() || isStalled
}

// forgetTwins follows the end of a consumer, whose twins at other nodes are none any more. The next offer finds those that are left.
func (d *Dealer) forgetTwins() {
	for _, t := range d.nodes {
		t.node.OnlyTwins = false
	}
}
