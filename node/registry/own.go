package registry

import (
	"net"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/node/names"
)

// Topic describes a topic of this node's own nsqd.
type Topic struct {
	Paused   bool
	Channels []Channel
}

// Channel describes a channel of such a topic.
type Channel struct {
	Name   string
	Paused bool
}

// SetNode publishes this node's description.
func (r *Registry) SetNode(n Node) {
	r.mu.Lock()
	defer r.commit()
	r.nodeID.initial = n.NodeID
	r.put("n", n.encode(), 0)
}

// SetDraining publishes whether producers should go elsewhere. Call SetNode first.
func (r *Registry) SetDraining(on bool) {
	r.mu.Lock()
	defer r.commit()
	if n := r.own.node; n.Draining != on {
		n.Draining = on
		r.put("n", n.encode(), 0)
	}
}

// SetTopics publishes all topics of this node's nsqd after a start. A topic or channel keeps the creation stamp that it had
// before the restart.
func (r *Registry) SetTopics(topics map[string]Topic) {
	r.mu.Lock()
	defer r.commit()
	for name, t := range topics {
		r.setTopic(name, t)
	}
	for k := range r.created { // exists no more
		delete(r.created, k)
		r.saveKey(k, true)
	}
}

// SetTopic publishes the present state of a topic of this node's nsqd.
func (r *Registry) SetTopic(name string, t Topic) {
	r.mu.Lock()
	defer r.commit()
	r.setTopic(name, t)
}

func (r *Registry) setTopic(name string, t Topic) {
	if !names.ValidTopic(name) {
		return
	}
	r.register(key(kindTopic, name), t.Paused)
	keep := map[string]bool{}
	for _, c := range t.Channels {
		if names.ValidChannel(c.Name) {
			k := key(kindChannel, name, c.Name)
			keep[k] = true
			r.register(k, c.Paused)
		}
	}
	r.removeTopicEntries(name, kindChannel, keep)
}

// register publishes a topic or channel. It keeps its stamp as long as it exists, because deletes depend on it.
func (r *Registry) register(k string, paused bool) {
	stamp, had := r.ownStamp(k)
	if !had {
		if stamp, had = r.created[k]; !had {
			stamp = r.newStamp(k)
		}
	}
	delete(r.created, k)
	r.put(k, stamped{flag: paused, stamp: stamp}.encode(r.own.owner), 0)
}

// removeTopicEntries removes the own entries of one kind about a topic, except those to keep.
func (r *Registry) removeTopicEntries(topic string, kind byte, keep map[string]bool) {
	for _, k := range r.index.ownKeys(topic) {
		if k[0] == kind && !keep[k] {
			r.remove(k)
		}
	}
}

// RemoveTopic publishes that this node's nsqd no longer has a topic.
func (r *Registry) RemoveTopic(name string) {
	r.mu.Lock()
	defer r.commit()
	r.removeTopicEntries(name, kindChannel, nil)
	k := key(kindTopic, name)
	r.remove(k)
	if _, had := r.created[k]; had { // deleted before it was published
		delete(r.created, k)
		r.saveKey(k, true)
	}
}

// KeepNames makes lookups list a lasting topic of this node's nsqd until it is deleted for the mesh, even if no node has it. With
// channels, they also keep its lasting channels.
func (r *Registry) KeepNames(topic string, channels bool) {
	r.mu.Lock()
	defer r.commit()
	for _, k := range r.index.ownKeys(topic) {
		s, _ := parseKey(k)
		wanted := s.kind == kindTopic || channels && s.kind == kindChannel
		if stamp, has := r.ownStamp(k); wanted && has && !s.ephemeral() {
			r.put(key(kindName, topic, s.channel), stamped{stamp: stamp}.encode(r.own.owner), 0)
		}
	}
}

// Created returns the creation stamp of a topic of this node's nsqd, or of a channel of it, and whether it exists.
func (r *Registry) Created(topic, channel string) (Stamp, bool) {
	k := key(kindTopic, topic)
	if channel != "" {
		k = key(kindChannel, topic, channel)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if s, ok := r.ownStamp(k); ok {
		return s, true
	}
	s, ok := r.created[k]
	return s, ok
}

// TombstoneProducer hides the producers of a topic at node ("address:port" of their HTTP) for the tombstone lifetime. Doing it
// again restarts the time.
func (r *Registry) TombstoneProducer(topic, node string) {
	r.mu.Lock()
	defer r.commit()
	for p, stamp := range r.producersAt(topic, node) {
		t := tombstone{p.doc.generation, stamp}
		r.put(key(kindTombstone, topic, p.owner, p.nsqd), t.encode(r.own.owner), r.opts.TombstoneLifetime)
	}
}

// UntombstoneProducer removes the tombstones that TombstoneProducer set on this node. Those of other nodes are not affected.
func (r *Registry) UntombstoneProducer(topic, node string) {
	r.mu.Lock()
	defer r.commit()
	for p := range r.producersAt(topic, node) {
		r.remove(key(kindTombstone, topic, p.owner, p.nsqd))
	}
}

// producersAt returns the producers of a topic at an address, and the stamps of their registrations. It compares addresses as
// stock does, by text. An IPv6 address may have brackets, as nsqadmin sends it, or none.
func (r *Registry) producersAt(topic, node string) map[*producer]Stamp {
	found := map[*producer]Stamp{}
	for k, reg := range r.index.summarize(topic).holders {
		p := r.index.producers[k]
		if p == nil {
			continue
		}
		address, port := p.BroadcastAddress, strconv.Itoa(p.HTTPPort)
		if node == address+":"+port || node == net.JoinHostPort(address, port) {
			found[p] = reg.stamp
		}
	}
	return found
}

// Tombstoned reports whether this node's own nsqd is hidden from the lookups of a topic now, or was when it deleted the topic.
func (r *Registry) Tombstoned(topic string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.index.summarize(topic)
	if reg, has := s.holders[producerKey{owner: r.own.owner}]; has {
		return reg.tombstoned
	}
	return slices.ContainsFunc(s.statements, func(f statement) bool {
		return f.kind == kindTombstone && f.owner == r.own.owner && f.nsqd == ""
	})
}

// NoteKind is the key of a note: a few opaque bytes that another package publishes in the node document.
type NoteKind string

const (
	CatalogNote NoteKind = "v" // of raftstore
	JournalNote NoteKind = "j" // of node/replicas
	AbilityNote NoteKind = "a" // of node
)

func isNote(k string) bool {
	return k == string(CatalogNote) || k == string(JournalNote) || k == string(AbilityNote)
}

// SetNote replaces a note of this node; an empty one removes it.
func (r *Registry) SetNote(kind NoteKind, note []byte) {
	r.mu.Lock()
	defer r.commit()
	if len(note) == 0 {
		r.remove(string(kind))
	} else {
		r.put(string(kind), string(note[:min(len(note), maxValue)]), 0)
	}
}

// Note holds the bytes that a node published with SetNote.
type Note struct {
	Owner string
	Node  Node
	Text  string
}

// Notes returns the notes of a kind from all nodes that have one, including dead ones.
func (r *Registry) Notes(kind NoteKind) (all []Note) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for owner, d := range r.docs.all {
		if e, ok := d.entries[string(kind)]; ok && !e.deleted {
			all = append(all, Note{owner, d.node, e.value})
		}
	}
	return all
}

// NotesChanged receives after notes may have changed. Signals may coalesce.
func (r *Registry) NotesChanged() <-chan struct{} { return r.notes }
