package registry

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// A node's catalog lags while its disk is full or slow, or while it reaches no voter. It would then fill
// a deleted queue, and leave a new channel out. So the node that has made a change also gossips it after
// the commit, under the committed stamp. That entry is the change's echo.
//
// The echo of a create or pause is an intent like any other, and so outlives the group. That of a delete
// must end soon, and is never saved: a node whose disk was restored looks like one that lags, and would
// delete its queue again. A node that has seen the echo remembers it while it runs (intents_ahead.go),
// and one that has not gets it from the leader (intents_overdue.go).

// echoLife is how long the echo of a delete waits for the nodes that have not confirmed it. A longer life
// protects nodes that return later, and makes a restore wait longer.
const echoLife = time.Minute

// isEchoedDelete reports whether e, an entry of the given kind, is the echo of a delete.
func isEchoedDelete(kind byte, e entry) bool {
	return kind == kindDelete && decodeStamped(e.value, "").isEcho()
}

// Echo gossips the catalog's intent of the same kind and name as i, and reports whether it did. It
// does nothing if that is not in force, or is in some document already.
func (in *Intents) Echo(i Intent) bool {
	in.r.mu.Lock()
	defer in.r.commitAndUnlock()
	if i.Kind == Create && i.Channel != "" { // the topic outlives the channel
		in.echoIfMissing(Intent{Kind: Create, Topic: i.Topic})
	}
	return in.echoIfMissing(i)
}

// EchoCatalog gossips the creates and pauses that only the catalog has, such as those of earlier releases.
// Without a group, a new node cannot get them otherwise. A delete that some node has yet to apply becomes an
// ordinary one, because that node's document would give a new node the deleted queue.
func (in *Intents) EchoCatalog() {
	in.r.mu.Lock()
	defer in.r.commitAndUnlock()
	for _, list := range in.r.index.catalog.intents.all() {
		for _, i := range list.all() {
			if i.Kind == Delete {
				in.gossipIfPending(i)
			} else {
				in.echoIfMissing(i)
			}
		}
	}
}

// gossipIfPending puts a committed delete into this node's document, if it is in force and some node still
// lists its queue. It does not count as recent there. r.mu is held.
func (in *Intents) gossipIfPending(i Intent) {
	inForce, _ := in.findIntent(Delete, i.Topic, i.Channel)
	if inForce.Stamp == i.Stamp && in.r.index.hidesEntries(subject{topic: i.Topic, channel: i.Channel}, i.Stamp) {
		in.r.putStamped(i.key(), i.documentValue(), intentLife-recentDelete)
	}
}

// echoIfMissing is Echo for one intent. r.mu is held.
func (in *Intents) echoIfMissing(like Intent) bool {
	i, inForce := in.findIntent(like.Kind, like.Topic, like.Channel)
	if !inForce || !in.lacksEcho(i, repeatedEchoLife) { // the leader's short echo is no substitute
		return false
	}
	in.putEcho(i, echoLife)
	return true
}

// lacksEcho reports whether no document will have the intent of the same kind and name as i after some time. r.mu is held.
func (in *Intents) lacksEcho(i Intent, after time.Duration) bool {
	return !slices.ContainsFunc(in.r.index.state(i.Topic).copiesOfIntent(byte(i.Kind), i.Channel), func(d *document) bool {
		return !d.entries[i.key()].hasExpired(in.r.clock.now() + after)
	})
}

// putEcho puts a committed intent into this node's document. Only a delete ends, after lifeOfDelete. r.mu is held.
func (in *Intents) putEcho(i Intent, lifeOfDelete time.Duration) {
	if seeded.Sometimes(seeded.SkipEcho, 1) {
		return
	}
	v, life := i.documentValue(), noExpiry
	if i.Kind == Delete {
		v, life = v.asEcho(), lifeOfDelete
	}
	in.r.putStamped(i.key(), v, life)
}

// EchoOfDelete returns a function that withdraws this node's present echo of a delete, if it has one.
// Call that once all catalogs have the delete. It leaves the echo of a later delete alone.
func (in *Intents) EchoOfDelete(topic, channel string) (withdraw func()) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	k := key(kindDelete, topic, channel)
	e := in.r.own.entries[k]
	return func() {
		in.r.mu.Lock()
		defer in.r.commitAndUnlock()
		if isEchoedDelete(kindDelete, e) && in.r.own.entries[k].version == e.version {
			in.r.remove(k)
		}
	}
}

// IsDeletePending reports whether some node still lists a queue that a delete covers.
func (in *Intents) IsDeletePending(i Intent) bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	return in.r.index.hidesEntries(subject{topic: i.Topic, channel: i.Channel}, i.Stamp)
}

// Committed returns a command of Proposal with the stamp that the commit has given it. It returns nil if
// this node's catalog lacks the command, or if that has only repeated a create.
func (in *Intents) Committed(proposal []byte) []byte {
	s, v, err := decodeProposal(proposal)
	if err != nil {
		return nil
	}
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	i, found := in.r.index.catalog.intents.get(s.topic).find(IntentKind(s.kind), s.channel)
	v.stamp.Counter = max(v.stamp.Counter, i.Stamp.Counter) // a commit may raise this, and changes nothing else
	if !found || i != intentOf(s, v) {
		return nil
	}
	return appendCatalogEntry([]byte{catalogVersion}, i.key(), i.value())
}

// EchoCommitted is Echo for a change that this node's catalog lacks. It takes another node's result of
// Committed, and reports whether that is a change.
func (in *Intents) EchoCommitted(cmd []byte) bool {
	s, v, err := decodeProposal(cmd)
	if err != nil || !s.isIntent() {
		return false
	}
	in.r.mu.Lock()
	defer in.r.commitAndUnlock()
	i := intentOf(s, v)
	if _, created := in.findIntent(Create, i.Topic, ""); i.Kind == Create && !created {
		in.putEcho(Intent{Kind: Create, Topic: i.Topic, Stamp: i.Stamp}, echoLife)
	}
	if known, _ := in.findIntent(i.Kind, i.Topic, i.Channel); known.Stamp.Less(i.Stamp) {
		in.putEcho(i, echoLife)
	}
	return true
}
