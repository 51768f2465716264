package gossip

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
)

// ErrAlive says that a member cannot be forgotten because it is alive.
var ErrAlive = errors.New("member is alive")

// maxForgotten limits the list of forgotten ids, which is sent over every new link.
const maxForgotten = 1000

// goodbyeForever is the payload of the goodbye of a node that leaves for good.
const goodbyeForever = 1

// Forget makes the whole mesh forget a member that is gone for good and stop looking for it. This node need not know the member.
// Members that are away are informed when they return. A forgotten node that does come back is a member again.
func (n *node) Forget(id string) error {
	member, ok := n.table.member(id)
	switch {
	case id == n.cfg.ID:
		return fmt.Errorf("%w: %s is this node itself", ErrAlive, n.cfg.Name)
	case ok && member.Status.Alive():
		return fmt.Errorf("%w: %s at %s; stop it first", ErrAlive, member.Name, member.Addr)
	}
	n.forget(id, nil)
	return nil
}

// Forgotten reports whether a member was forgotten in the last 72 hours and has not come back. OnChange is called for each.
func (n *node) Forgotten(id string) bool {
	return n.table.isForgotten(id)
}

// Missing returns the members that are away and may return, and since when.
func (n *node) Missing() map[string]time.Time {
	missing := make(map[string]time.Time)
	for _, o := range n.table.members() {
		if !o.Status.Alive() {
			missing[o.ID] = o.Since
		}
	}
	return missing
}

// Expect records a member that only other nodes have met as missing. Like any missing member it is forgotten after 72 hours.
func (n *node) Expect(id string, since time.Time) {
	if _, known := n.table.member(id); !known && id != n.cfg.ID && !n.table.isForgotten(id) {
		n.table.remember(knownMember{ID: id, LostAt: since.Unix(), addr: unknownAddr})
	}
}

// forget forgets a member and, unless it was already forgotten, forwards that over all links except from.
func (n *node) forget(id string, from *link) {
	if name, news := n.table.forget(id); news {
		if name != "" { // after a start, other members send all forgotten ids again
			n.log.Info("member forgotten", "node", name, "id", id)
		}
		n.offerToOthers(from, plainFrame(frameForget, appendText(nil, id)))
	}
}

func (n *node) offerToOthers(from *link, frame []byte) {
	for _, l := range n.links.list() {
		if l != from {
			l.offer(frame)
		}
	}
}

func (n *node) handleForget(l *link, payload []byte) error {
	r := reader{rest: payload}
	if id := r.text(); !r.bad && id != "" && id != n.cfg.ID {
		n.forget(id, l)
	}
	return r.err()
}

// sendForgotten sends the forgotten ids over a new link, because its peer may have missed them.
func (n *node) sendForgotten(l *link) {
	for _, id := range n.table.forgottenIDs() {
		l.offer(plainFrame(frameForget, appendText(nil, id)))
	}
}

// handleGoodbye handles the goodbye of a link's peer and forwards it. In a large mesh not every member has a link to the peer, and
// memberlist cannot distinguish a goodbye from a death.
func (n *node) handleGoodbye(l *link, payload []byte) {
	n.recordGoodbye(l, l.peer.id, l.peer.instance)
	if len(payload) > 0 && payload[0] == goodbyeForever {
		n.forget(l.peer.id, l)
	}
}

func (n *node) handleLeft(l *link, payload []byte) error {
	r := reader{rest: payload}
	id, instance := r.text(), r.uint64()
	if !r.bad && id != n.cfg.ID {
		n.recordGoodbye(l, id, instance)
	}
	return r.err()
}

func (n *node) recordGoodbye(from *link, id string, instance uint64) {
	if n.table.markLeft(id, instance) && n.hasUnlinked() {
		n.offerToOthers(from, plainFrame(frameLeft, encodeProcess(id, instance)))
	}
}

// removal is a process that was removed from the table but that memberlist may still send to.
type removal struct {
	id string
	at time.Time
}

// removedFor is how long a removal is kept. It is longer than memberlist keeps sending to dead nodes.
const removedFor = time.Minute

// removeProcess removes p from byPeer, but keeps its id for envelopes. t.mu is held.
func (t *table) removeProcess(p *process, now time.Time) {
	delete(t.byPeer, p.peerName())
	if p.addressed {
		t.removed[p.peerName()] = removal{p.id, now}
	}
}

func (t *table) expire(now time.Time) {
	maps.DeleteFunc(t.removed, func(_ string, r removal) bool { return now.Sub(r.at) > removedFor })
	maps.DeleteFunc(t.forgotten, func(_ string, at time.Time) bool { return now.Sub(at) > forgetAfter })
}

// addressee returns the envelope id for a memberlist name, or "" if the node is unknown or does not support envelopes.
func (t *table) addressee(name string) string {
	if id, ok := strings.CutPrefix(name, byID); ok {
		return id
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.byPeer[name]; p != nil {
		if p.addressed {
			return p.id
		}
		return ""
	}
	return t.removed[name].id
}

func (t *table) forgottenIDs() (ids []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.forgotten {
		if t.forgottenLocked(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (t *table) isForgotten(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.forgottenLocked(id)
}

// forgottenLocked reports whether a member is forgotten and does not count as alive. t.mu is held.
func (t *table) forgottenLocked(id string) bool {
	r := t.byID[id]
	return !t.forgotten[id].IsZero() && (r == nil || !r.status.Alive())
}

// forget marks a member as forgotten, unless its link carries data, and reports whether the mark is new. It also marks unknown ids, up
// to maxForgotten, because this node may have joined after the member left. A member that counts as alive without a link is removed
// only once it is dead: the report that it is alive may be outdated.
func (t *table) forget(id string) (name string, news bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.byID[id]
	if !t.forgotten[id].IsZero() || r != nil && r.status.Alive() && r.receiving(time.Now(), t.silence) || r == nil && len(t.forgotten) >= maxForgotten {
		return "", false
	}
	t.forgotten[id] = time.Now()
	if r != nil {
		name = r.shown.name
		if !r.status.Alive() {
			t.remove(id)
		}
	}
	t.changed()
	return name, true
}

// replaced reports whether a live member has the name of one that is gone, as after a restart with a new disk.
func (t *table) replaced(gone *record) bool {
	for _, r := range t.byID {
		if r != gone && r.status.Alive() && r.shown.name == gone.shown.name {
			return true
		}
	}
	return false
}
