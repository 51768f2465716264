package registry

import "time"

const (
	// appliedLife is how long a delete is kept while no node is away. It must outlast the spread of
	// the delete to every node. More costs memory where topics are short-lived.
	appliedLife = time.Hour

	// maxDeletes bounds the memory for this node's deletes. Beyond it the oldest are forgotten,
	// even if an absent node still needs them.
	maxDeletes = 100_000
)

// setAlive records whether a document's owner is alive, and invalidates what depends on that.
func (ds *documents) setAlive(d *document, alive bool) {
	if d.alive == alive {
		return
	}
	d.alive = alive
	ds.registry.documentChanged(d)
	if alive {
		ds.registry.Lookups.ignoreRegistrationsOf(d.owner)
	}
}

// remove drops a document, and takes its entries out of the index.
func (ds *documents) remove(d *document) {
	for k, e := range d.entries {
		if !e.deleted {
			ds.registry.entryChanged(d, k, entry{deleted: true})
		}
	}
	delete(ds.all, d.owner)
	ds.rehash(d)
}

// MembersChanged makes Run check again which members are alive.
func (r *Registry) MembersChanged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.markMembersStale()
}

// markMembersStale wakes Run to ask gossip again which nodes are alive. r.mu is held.
func (r *Registry) markMembersStale() {
	r.membersStale = true
	r.Intents.recheckUnconfirmed()
	r.clock.schedule(r.clock.now())
}

// recheckLiveness makes Run ask gossip again whether a node is alive, and report its last run.
func (ds *documents) recheckLiveness(d *document) {
	ds.unchecked[d.owner] = d
	ds.registry.clock.schedule(ds.registry.clock.now())
}

// updateLiveness asks gossip which nodes are alive, and drops the documents of forgotten ones. r.mu is held.
func (r *Registry) updateLiveness() {
	due := r.docs.unchecked
	if r.membersStale {
		due = r.docs.all
	}
	if len(due) == 0 || r.members == nil {
		return
	}
	r.membersStale, r.docs.unchecked = false, map[string]*document{}
	for owner, d := range due {
		alive := r.members.Alive(owner)
		switch {
		case d == r.own:
		case !alive && r.members.Forgotten(owner):
			r.Intents.forget(d)
		default:
			r.docs.setAlive(d, alive)
			if !alive {
				r.members.Expect(owner, time.Now()) // gossip counts the node as missing, even if it has never met it
			}
			r.reportLastRun(d)
		}
	}
	for _, d := range due { // which node takes over a stopped node's entries depends on who is alive, so do it last
		r.Intents.inheritEarly(d)
	}
}

// missing returns the nodes that may return, and since when they are away.
func (r *Registry) missing() map[string]time.Time {
	if r.members == nil {
		return nil
	}
	return r.members.Missing()
}
