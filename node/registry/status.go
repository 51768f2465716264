package registry

import (
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// DocumentStatus describes this node's copy of one node's document.
type DocumentStatus struct {
	Owner               string
	Node                Node
	Generation, Version uint64
	Entries             int
	Alive               bool

	// Left is set if the node is away after a clean stop.
	Left bool

	// Empty is set if the node has left, and holds nothing that the mesh would miss.
	Empty bool

	// Remembered is set if gossip knows the member but its document is missing, as after a restart
	// of this node. Node then has only Name and Sidecar.
	Remembered bool
}

// GoneForGood reports whether the node is a sidecar that has stopped empty. Its consumers went with it.
func (d DocumentStatus) GoneForGood() bool { return d.Empty && d.Node.Sidecar }

// Documents returns the state of all documents that this node has, sorted by owner.
func (r *Registry) Documents() []DocumentStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.documents(func(*document) bool { return true })
}

// NodesVersion returns a number that rises whenever a node comes, goes, restarts or changes its description. Unlike Hash
// it ignores topics and channels.
func (r *Registry) NodesVersion() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodesVersion + r.noteVersions[keyLeft]
}

// Members describes all nodes except those that stopped holding nothing. It includes nodes known only by name, whose
// entries have not arrived, or a node that has just started would seem to be the whole mesh.
func (r *Registry) Members() []DocumentStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append(r.documents(func(d *document) bool { return !d.leftEmpty() }), r.remembered()...)
}

// MembersAmong returns those of Members that have one of the ids. It visits no others, unless a document is missing.
func (r *Registry) MembersAmong(ids []string) []DocumentStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	var docs []*document
	complete := true
	for _, id := range ids {
		if d := r.docs.all[id]; d == nil {
			complete = false
		} else if !d.leftEmpty() {
			docs = append(docs, d)
		}
	}
	if complete {
		return statusesOf(docs)
	}
	return append(statusesOf(docs), slices.DeleteFunc(r.remembered(), func(d DocumentStatus) bool { return !slices.Contains(ids, d.Owner) })...)
}

// Holders returns the members, up or down, that may have a topic. That includes dead ones whose topics are unknown.
func (r *Registry) Holders(topic string) []DocumentStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	holders := r.documents(func(d *document) bool { return d.has(key(kindTopic, topic)) && !d.leftEmpty() })
	return append(holders, slices.DeleteFunc(r.remembered(), func(d DocumentStatus) bool { return d.Alive })...)
}

// remembered describes the members that gossip knows of, but whose documents this node lacks, as after its restart.
// They are sorted by id, without those that stopped holding nothing. r.mu is held.
func (r *Registry) remembered() (list []DocumentStatus) {
	if r.members == nil {
		return nil
	}
	names := r.members.Names()
	maps.DeleteFunc(names, func(id, _ string) bool { return r.docs.all[id] != nil })
	for _, id := range slices.Sorted(maps.Keys(names)) {
		d := DocumentStatus{Owner: id, Node: Node{Name: names[id]}, Alive: r.members.Alive(id), Remembered: true}
		if runs, ok := r.members.(lastRuns); ok {
			d.Left, d.Empty = runs.LastRun(id)
			d.Node.Sidecar = runs.IsSidecar(id)
		}
		if !d.Empty {
			list = append(list, d)
		}
	}
	return list
}

// KnowsPermanentNode reports whether the mesh has another node that is no sidecar, even one that has stopped empty.
func (r *Registry) KnowsPermanentNode() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	runs, ok := r.members.(lastRuns)
	if !ok {
		return false
	}
	for id := range r.members.Names() {
		if !runs.IsSidecar(id) {
			return true
		}
	}
	return false
}

// HasDocument reports whether a node's document has arrived.
func (r *Registry) HasDocument(owner string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.docs.all[owner] != nil
}

// Lacks returns those of a topic's channels that a node has not registered since their last delete.
func (r *Registry) Lacks(owner, topic string, channels []string) (missing []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.docs.all[owner]
	if d == nil {
		return channels
	}
	s := r.index.state(topic)
	for _, channel := range channels {
		if s.lacks(d, channel) {
			missing = append(missing, channel)
		}
	}
	return missing
}

// lacks reports whether a document has not registered a channel since its last delete.
func (s topicState) lacks(d *document, channel string) bool {
	return !d.has(key(kindChannel, s.topic, channel)) || s.isStale(d, channel)
}

// isStale reports whether a document has a channel, or the topic for "", that a delete of that name covers.
func (s topicState) isStale(d *document, channel string) bool {
	i, deleted := s.intent(Delete, channel)
	if !deleted || seeded.Sometimes(seeded.SendToDeleted, 1) {
		return false
	}
	k := registrationKey(s.topic, channel)
	return d.has(k) && i.Covers(decodeStamped(d.entries[k].value, d.owner).stamp)
}

// OnOtherLiveNode reports whether another node that is up has a channel, or the topic if channel is empty.
func (r *Registry) OnOtherLiveNode(topic, channel string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for stmt := range r.index.state(topic).holders(channel) {
		if stmt.from.nsqd == nodeItself && stmt.from.doc != r.own && stmt.from.doc.alive {
			return true
		}
	}
	return false
}

// documents returns the state of some documents, sorted by owner. r.mu is held.
func (r *Registry) documents(which func(*document) bool) []DocumentStatus {
	chosen := make([]*document, 0, len(r.docs.all))
	for _, d := range r.docs.all {
		if which(d) {
			chosen = append(chosen, d)
		}
	}
	return statusesOf(chosen)
}

// statusesOf sorts documents by owner, and returns their states.
func statusesOf(docs []*document) []DocumentStatus {
	slices.SortFunc(docs, func(a, b *document) int { return strings.Compare(a.owner, b.owner) })
	list := make([]DocumentStatus, len(docs))
	for i, d := range docs {
		list[i] = d.status()
	}
	return list
}

func (d *document) status() DocumentStatus {
	left, empty := d.left()
	return DocumentStatus{
		Owner: d.owner, Node: d.node,
		Generation: d.generation, Version: d.version,
		Entries: d.live, Alive: d.alive, Left: left, Empty: empty,
	}
}

// Rejected returns how many chunks were malformed, and how many records and chunks were of unknown types.
func (r *Registry) Rejected() (malformed, unknown uint64) {
	return r.rejected.malformed.Load(), r.rejected.unknown.Load()
}
