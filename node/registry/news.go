package registry

// latestChanges is how many changes News carries unasked. That covers those whose broadcast may still be waiting.
const latestChanges = 32

// News returns what to send a node so that it can apply a create, delete or pause at once. digest lists the document
// versions that it needs. latest, which may be nil, has this node's last few changes, and usually saves it from asking.
func (r *Registry) News(topic, channel string) (digest, latest []byte) {
	owners := map[string]bool{r.ID(): true}
	for _, i := range r.Intents.IntentsFor(topic, "", channel) {
		owners[i.Stamp.Node] = true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	digest = []byte{wireVersion}
	for owner := range owners {
		if d := r.docs.all[owner]; d != nil && r.docs.visible(d) {
			digest = appendHead(digest, d.owner, d.generation, d.version)
		}
	}
	if own := r.own; r.docs.visible(own) {
		changes := min(latestChanges, own.version-own.floor) // no delta reaches back beyond the floor
		latest = smallDelta(own, own.version-changes, r.clock.now())
	}
	return digest, latest
}

// NoteOf returns the opaque text of a kind that a node has gossiped with SetNote, or "".
func (r *Registry) NoteOf(owner string, kind NoteKind) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d := r.docs.all[owner]; d != nil {
		return d.note(kind)
	}
	return ""
}

func (d *document) note(kind NoteKind) string {
	if e := d.entries[string(kind)]; !e.deleted {
		return e.value
	}
	return ""
}
