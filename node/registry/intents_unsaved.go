package registry

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// A node announces a create, delete or pause before it has saved it. After a crash, a full disk or the restore of an
// old disk, it can therefore start without one that the other nodes have applied. Its successors, a few nodes chosen
// by hash, notice that when its new document replaces the old one, and publish the intent in its place.
//
// They cannot do so if they have restarted too. So a node whose saves fail says that in a note, and its successors
// keep the creates that it has not saved on their own disks (intents_kept.go). They keep no others, because a node that misses
// a delete for too long brings back all that it has kept. What it has only cached (intents_cache.go) does not come back.

// announceFailedSave publishes which version of this node's document is on its disk. The next successful
// save removes that note. r.mu is held.
func (in *Intents) announceFailedSave() {
	in.r.put(string(failedSaveNote), strconv.FormatUint(in.r.store.savedVersion, 10), noExpiry)
}

// hasFailedToSave reports whether the owner of d says that its entry with the key k is not on its disk.
func (d *document) hasFailedToSave(k string) bool {
	saved, err := strconv.ParseUint(d.entries[string(failedSaveNote)].value, 10, 64)
	return err == nil && d.has(string(failedSaveNote)) && d.entries[k].version > saved
}

// savesForAuthor reports whether this node must keep a create, because its author has failed to save it.
// A node that keeps it already goes on, even if it is no successor any more. r.mu is held.
func (in *Intents) savesForAuthor(create subject, k string) bool {
	_, isKept := in.kept.byKey[k]
	return slices.ContainsFunc(in.r.index.state(create.topic).copiesOfIntent(kindCreate, create.channel), func(d *document) bool {
		return d.hasFailedToSave(k) && (isKept || in.successorRank(d.owner) < wantedCopies)
	})
}

// recheckCreatesOf schedules the decision whether to keep the creates of another node. r.mu is held.
func (in *Intents) recheckCreatesOf(d *document) {
	if d == in.r.own {
		return
	}
	for k := range d.entries {
		if k[0] != kindCreate {
			continue
		}
		if create, valid := parseKey(k); valid {
			in.recheck(create)
		}
	}
}

// inheritLostIntents republishes the intents that another node has lost, if this node is one of its successors. d is
// that node's document before the restart, and restarted has its entries afterwards.
func (in *Intents) inheritLostIntents(d *document, restarted map[string]entry) {
	savedStamp := func(k string) Stamp { return decodeStamped(restarted[k].value, d.owner).stamp }
	startsWith := func(k string) bool { e, found := restarted[k]; return found && !e.deleted }
	lost := map[string]entry{}
	for k, e := range d.entries {
		s, valid := parseKey(k)
		mustSurvive := s.kind == kindPause || ((s.isIntent() || s.kind == kindChannel) && !s.ephemeral())
		if !valid || !mustSurvive || e.deleted {
			continue
		}
		announced := decodeStamped(e.value, d.owner)
		deleted := later(savedStamp(key(kindDelete, s.topic)), savedStamp(key(kindDelete, s.topic, s.channel)))
		if !later(savedStamp(k), deleted).Less(announced.stamp) { // the node has kept it, or a later delete
			continue
		}
		switch topic := in.r.index.state(s.topic); {
		case s.kind == kindCreate && announced.stamp.Node != d.owner: // a copy, which a node drops if the author is up
		case s.kind == kindCreate && d.has(key(kindDeclined, s.topic, s.channel)): // the node had deleted its own copy since
		case s.isIntent():
			if inForce, _ := topic.intent(IntentKind(s.kind), s.channel); inForce.Stamp == announced.stamp {
				lost[k] = e
			}
		case announced.stamp.Less(topic.deletes.latest(s.channel)): // the node has applied a delete that it had missed
		case !startsWith(key(kindTopic, s.topic)): // a node that gets a topic takes all its channels anyway
		case startsWith(key(kindDeclined, s.topic, s.channel)): // the node has deleted the channel for itself, unheard
		case announced.shared && topic.isOnOtherNode(s.channel, d):
			// A subscription acts as a create for the mesh. It is inherited in the same form as from a departed node.
			inherited := stamped{stamp: announced.stamp, shared: true, flag: true}
			lost[key(kindName, s.topic, s.channel)] = entry{value: inherited.encode(d.owner)}
		}
	}
	if len(lost) > 0 && in.successorRank(d.owner) < wantedCopies {
		in.inheritFrom(d.owner, lost)
		in.logGivenBack(d, lost)
	}
}

// logGivenBack logs the channels among a node's lost entries. An operator may have removed them from
// the node's disk on purpose, and needs to know why they return.
func (in *Intents) logGivenBack(d *document, lost map[string]entry) {
	const maxNamed = 5
	var channels []string
	for k, e := range lost {
		s, _ := parseKey(k)
		if s.channel != "" && (s.kind == kindCreate || s.kind == kindName) && !e.hasExpired(in.r.clock.now()) {
			channels = append(channels, s.topic+"/"+s.channel)
		}
	}
	if len(channels) == 0 {
		return
	}
	slices.Sort(channels)
	channels = slices.Compact(channels)
	in.r.log.Warn("gave a node back the channels that it has restarted without; to remove one, use nsqmesh channel delete",
		"node", cmp.Or(d.node.Name, d.owner), "count", len(channels), "channels", strings.Join(channels[:min(len(channels), maxNamed)], ","))
}

// Successors returns the ids of the nodes that will republish the intents which this node has lost. Call it before
// Advertise. It returns none if no peer has a document from an earlier run of this node.
func (in *Intents) Successors() (ids []string) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	if !in.r.knownToOthers {
		return nil
	}
	order := map[string]uint64{}
	for id, d := range in.r.docs.all {
		if d.alive && d != in.r.own {
			ids, order[id] = append(ids, id), successorOrder(in.r.own.owner, d)
		}
	}
	slices.SortFunc(ids, func(a, b string) int { return cmp.Compare(order[a], order[b]) })
	return ids[:min(len(ids), wantedCopies)]
}
