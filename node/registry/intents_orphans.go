package registry

import (
	"hash/fnv"
	"math/bits"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// Names and intents outlive the node that knew them. When it is forgotten, the live nodes line up by a hash. Each in its turn copies into
// its own document what still has too few copies, and until then answers from what the forgotten node had. So nobody relies on a successor
// that hangs or never had the document.
const (
	// wantedCopies is how many live nodes should have each entry, and so how many take the first
	// turn. Fewer could be lost together, and more enlarge the registry.
	wantedCopies = 3

	// turnDelay is the time between two turns, each of which doubles the number of nodes that have
	// had theirs. With less, nodes would copy before they see the copies of the last turn. With
	// more, entries lack copies for longer if the first nodes hang.
	turnDelay = 5 * time.Second
)

// orphanedDocument holds the entries of a forgotten node that this node may have to inherit. They are in the index, and are not replicated.
type orphanedDocument struct {
	*document

	// turn is when this node copies the entries that still have too few copies, and drops the rest.
	turn instant
}

// forget drops the document of a node that is gone for good. Its queue names, creates, deletes and pauses stay in force
// until this node's turn to republish them. Turns are staggered, so that only a few nodes do. r.mu is held.
func (in *Intents) forget(d *document) {
	now, rank := in.r.clock.now(), in.successorRank(d.owner)
	isPermanent := !d.node.Sidecar
	d.alive = false
	turnsToWait := bits.Len(rank / wantedCopies) // wantedCopies nodes go first, and each turn doubles the total
	orphan := orphanedDocument{newDocument(d.owner), now + time.Duration(turnsToWait)*turnDelay}
	orphan.entries = in.r.index.orphanedEntries(d)
	for k, e := range orphan.entries {
		s, _ := parseKey(k)
		in.r.index.set(orphan.document, s, e)
	}
	in.r.docs.remove(d)
	delete(in.r.nodeID.warned, d.owner)
	in.orphans = append(in.orphans, orphan)
	in.r.clock.schedule(orphan.turn)

	expectReturn := func(kind byte) (until instant) {
		if rank < wantedCopies { // tells nodes that join or restart to keep deletes for that node
			in.r.putStamped(key(kind), stamped{stamp: in.r.nextStamp()}, intentLife)
		}
		return now + intentLife
	}
	in.departedUntil = expectReturn(kindDeparture)
	if isPermanent && !seeded.Sometimes(seeded.ForgetDrained, 1) {
		in.retiredUntil = expectReturn(kindRetirement)
	}
}

// inheritEarly republishes the queue names, creates, deletes and pauses of a node that stopped without data, if this
// node is among the few chosen for that. They are only in memory here, so waiting until it is forgotten could lose
// them.
func (in *Intents) inheritEarly(d *document) {
	if d.inheritedGeneration == d.generation || !d.leftEmpty() {
		return
	}
	d.inheritedGeneration = d.generation
	if found := in.r.index.orphanedEntries(d); len(found) > 0 && in.successorRank(d.owner) < wantedCopies {
		in.inheritFrom(d.owner, found)
	}
}

// inheritFrom republishes another node's entries as this node's, with their original timestamps, so they outlive it.
func (in *Intents) inheritFrom(owner string, entries map[string]entry) {
	for k, e := range entries {
		if e.hasExpired(in.r.clock.now()) {
			continue
		}
		e.value = decodeStamped(e.value, owner).encode(in.r.own.owner)
		in.r.write(k, e)
	}
}

// successorRank returns this node's place, from 0, in the line of live nodes that take over a departed node's entries.
func (in *Intents) successorRank(owner string) (rank uint) {
	own := successorOrder(owner, in.r.own)
	for id, d := range in.r.docs.all {
		if d.alive && id != owner && successorOrder(owner, d) < own {
			rank++
		}
	}
	return rank
}

// successorOrder returns the key by which nodes line up to take over the entries of owner. A hash gives all nodes the
// same order without coordination. Sidecars come last.
func successorOrder(owner string, successor *document) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(owner + successor.owner))
	return uint64(bit(successor.node.Sidecar))<<63 | mix(h.Sum64())>>1
}

// inheritDueOrphans republishes as this node's own the entries of forgotten nodes that still have too few copies, and
// drops the rest. Nodes do this at staggered times, so that only a few of them copy each entry.
func (in *Intents) inheritDueOrphans(now instant) {
	var waiting []orphanedDocument
	for _, orphan := range in.orphans {
		if now < orphan.turn {
			in.r.clock.schedule(orphan.turn)
			waiting = append(waiting, orphan)
			continue
		}
		in.inheritFrom(orphan.owner, in.r.index.orphanedEntries(orphan.document))
		for k := range orphan.entries {
			s, _ := parseKey(k)
			in.r.index.set(orphan.document, s, entry{deleted: true})
		}
	}
	in.orphans = waiting
}

// orphanedEntries returns what other nodes must republish when d's node is gone: its creates, deletes, pauses and queue
// names that are still in force, and that too few live nodes have.
func (x *index) orphanedEntries(d *document) map[string]entry {
	found := map[string]entry{}
	from := x.sources[d][nodeItself] // it also lists the names of its stock nsqds
	if from == nil {
		return found
	}
	for k, e := range d.entries {
		if name, valid := parseKey(k); valid && name.isIntent() {
			copies := x.state(name.topic).copiesOfIntent(name.kind, name.channel)
			if slices.Contains(copies, d) && !x.hasEnoughCopies(copies) {
				found[k] = e
			}
		}
	}
	for t := range from.topics {
		s := x.state(t.topic)
		for _, n := range s.names {
			v, has := s.valueToInherit(from, n)
			if has && nonEphemeral(s.topic, n.channel) && !s.onLiveNode(n, v.shared) && !x.hasEnoughCopies(s.copiesOfName(n, v.shared)) {
				found[key(kindName, s.topic, n.channel)] = entry{value: v.encode(d.owner)}
			}
		}
	}
	return found
}

// hasEnoughCopies reports whether this node need not take over an entry of a departed node, because it or enough live
// nodes already publish it. copies are the documents that have the entry.
func (x *index) hasEnoughCopies(copies []*document) bool {
	live := 0
	for _, d := range copies {
		if d.alive {
			live++
		}
	}
	return live >= wantedCopies || slices.Contains(copies, x.own)
}

// copiesOfIntent returns the documents that have a copy of a channel's current create, delete or pause.
func (s topicState) copiesOfIntent(kind byte, channel string) (copies []*document) {
	i, inForce := s.intent(IntentKind(kind), channel)
	for _, stmt := range s.statements(kind, channel) {
		if inForce && stmt.stamp == i.Stamp && stmt.from.doc.owner != catalogOwner { // no other node sees Registry.ahead
			copies = append(copies, stmt.from.doc)
		}
	}
	return copies
}

// copiesOfName returns the documents that keep a topic or channel listed even if no producer has it. With shared, it
// returns only those that also record that every node of the topic needs the channel.
func (s topicState) copiesOfName(n nameIndex, shared bool) (copies []*document) {
	for stmt := range s.listing(n) {
		if stmt.kind == kindName && (stmt.shared || !shared) {
			copies = append(copies, stmt.from.doc)
		}
	}
	return copies
}

// onLiveNode reports whether a live node has a topic or channel. With shared, that node must also have marked the
// channel as one that every node of the topic needs.
func (s topicState) onLiveNode(n nameIndex, shared bool) bool {
	for stmt := range s.listing(n) {
		if (stmt.kind == kindTopic || stmt.kind == kindChannel) && stmt.from.doc.alive && (stmt.shared || !shared) {
			return true
		}
	}
	return false
}

// valueToInherit merges a departed node's entries about a topic or channel into one, which this node publishes so that
// the name stays listed. It has the latest creation time, and the flag that means inherited.
func (s topicState) valueToInherit(from *source, n nameIndex) (v stamped, has bool) {
	for _, kind := range []byte{kindTopic, kindChannel, kindName} {
		at, found := n.find(kind, from.number) // a walk over all nodes for each that leaves would grow by the square
		if !found {
			continue
		}
		for stmt := range s.listing(nameIndex{n.channel, n.statements[at : at+1]}) {
			v, has = stamped{flag: true, stamp: later(v.stamp, stmt.stamp), shared: v.shared || stmt.shared}, true
		}
	}
	return v, has
}

// endedInheritance returns the keys of the topic and channel names that this node keeps listed for departed nodes, and
// can now drop because a live node has those queues again.
func (x *index) endedInheritance(s topicState) (keys []string) {
	if x.inheritedAt[s.topic] == 0 {
		return nil
	}
	kept := false
	for _, n := range s.names {
		for stmt := range s.listing(n) {
			switch {
			case stmt.from.doc != x.own || !stmt.inherited(): // this node does not keep it for a departed one
			case s.onLiveNode(n, stmt.shared):
				keys = append(keys, key(kindName, s.topic, n.channel))
			default:
				kept = true
			}
		}
	}
	if !kept {
		delete(x.inheritedAt, s.topic)
	}
	return keys
}

// Inherited returns the topics that this node keeps listed on behalf of departed nodes, each with
// the time since it last took over one of the topic's names.
func (in *Intents) Inherited() map[string]time.Duration {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	ages := make(map[string]time.Duration, len(in.r.index.inheritedAt))
	for topic, at := range in.r.index.inheritedAt {
		ages[topic] = in.r.clock.now() - at
	}
	return ages
}

// DropInherited stops listing a topic and its channels on behalf of departed nodes.
func (in *Intents) DropInherited(topic string) {
	in.r.mu.Lock()
	defer in.r.commitAndUnlock()
	for _, channel := range in.r.index.ownChannels(nodeItself, kindName, topic) {
		k := key(kindName, topic, channel)
		if v, _ := in.r.ownValue(k); v.flag { // the flag of a name says that it is inherited
			in.r.remove(k)
		}
	}
	delete(in.r.index.inheritedAt, topic)
}
