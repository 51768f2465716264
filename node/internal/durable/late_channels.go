package durable

import "github.com/nsqmesh/nsqmesh/node/journal"

// A log keeps the messages that its node takes while it may lack a channel (journal/late_channels.go). Package intents
// decides when that is, and when it has ended.

// keepForLateChannels makes a log that takes publishes for all channels keep them while the node is in doubt.
func (s *stream) keepForLateChannels() {
	mesh := s.topic.js.Mesh
	if mesh == nil || s.kind != shared {
		return
	}
	s.stored.KeepBy(mesh)
	if _, keeps := s.stored.Keeping(); keeps { // since before a restart or a failover
		mesh.NoteKeeping()
	}
}

// backdate gives the channel the kept messages that were published since its creation on another node. Topic.opening is held.
func (c *cursor) backdate() (isDone bool, _ error) {
	t := c.stream.topic
	if t.js.Mesh == nil || !c.MayHaveMissed() {
		return true, nil
	}
	created, isKnown := t.js.Mesh.CreationTime(t.name, c.channel.Name())
	if !isKnown {
		return true, nil
	}
	return c.Backdate(created)
}

// Backdate gives the channels kept messages that they have missed, and reports whether none is left. A consumer may have
// created a channel here that turns out to be older elsewhere.
func (t *Topic) Backdate() (isDone bool) {
	t.opening.Lock()
	defer t.opening.Unlock()
	isDone = true
	for _, c := range t.channels {
		for _, cur := range cursorsOf(c) {
			if cur.MayHaveMissed() {
				hasAll, _ := cur.backdate() // the journal reports what it cannot read
				isDone = isDone && hasAll
				go cur.Announce() // it waits for a delivery under way
			}
		}
	}
	return isDone
}

// Kept stands for the messages that a topic was keeping for late channels at one moment.
type Kept map[*journal.Topic]journal.KeptMark

// Kept returns what the topic keeps now, or nil.
func (t *Topic) Kept() (k Kept) {
	for _, s := range t.streams() {
		if mark, keeps := s.stored.Keeping(); keeps {
			if k == nil {
				k = Kept{}
			}
			k[s.stored] = mark
		}
	}
	return k
}

// GiveUp lets the messages go once they are finished.
func (k Kept) GiveUp() {
	for log, mark := range k {
		log.StopKeeping(mark)
	}
}
