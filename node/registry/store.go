package registry

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	stateFile   = "nsqmesh.registry"
	logFile     = "nsqmesh.registry.log"
	policyFile  = "nsqmesh.policies"
	stateFormat = 1

	// minLogSize is the size in bytes up to which the log is not merged into the state file. Less
	// would rewrite a small state often, and more makes the start after a crash read more.
	minLogSize = 256 << 10

	// A failed save is retried soon, because a disk that works again takes messages at once, and a
	// crash before the retry would make their queue seem older than its last delete. But each retry
	// writes the whole state, so the wait grows by shortestRetry for each retryEntries.
	shortestRetry = time.Second
	longestRetry  = 30 * time.Second
	retryEntries  = 5000

	// saveDelay and saveSoon are how long changes wait to share one fsync. Longer waits lose more
	// in a crash. New topics and channels get saveDelay, because a start registers them again. This
	// node's intents and removals get saveSoon.
	saveDelay = 500 * time.Millisecond
	saveSoon  = 20 * time.Millisecond

	// policyFile is written whole. So that a change costs the same among thousands of policies, the
	// file may lag by one change for each copyShare of them, for up to copyDelay.
	copyShare = 100
	copyDelay = 10 * time.Second

	endOfTime instant = math.MaxInt64 // by then every scheduled save is due
)

// savedState is the content of the state file, which outlives a restart. Without the intents a delete would be forgotten when the node
// that made it restarts. Without the creation stamps a topic created again after its delete would be deleted again.
//
// Changes are appended to a log, so that their cost does not depend on the size of the state. The log begins with the line {"log":ID};
// each further line is a loggedChange. A log whose ID is not in the state file is left over from a crash,
// and is ignored. A clean stop leaves no log, so a downgrade loses nothing.
type savedState struct {
	Format int    `json:"format"`
	Owner  string `json:"owner,omitempty"` // the node's id, in case its own file is damaged

	// Log is the random id of the log that continues this file, or empty if none does.
	Log string `json:"log,omitempty"`

	// Counter is the Lamport clock.
	Counter uint64 `json:"counter"`

	// Created holds the creation stamps of this node's topics and channels, by key.
	Created map[string]Stamp `json:"created"`

	// Entries holds all other saved entries. If a key occurs twice, the last one counts.
	Entries []savedEntry `json:"intents"`
}

// savedEntry is an entry of the own document. One with only a key records a removal.
type savedEntry struct {
	Key   string `json:"key"`
	Stamp Stamp  `json:"stamp,omitzero"`

	// Paused is stamped.flag, whatever that means for the kind of the entry.
	Paused bool `json:"paused,omitempty"`

	Shared bool `json:"shared,omitempty"`

	// Policy is stamped.text: an encoded policy, edit, home or time.
	Policy string `json:"policy,omitempty"`

	// Remaining is the time that the entry had left when it was saved, or 0 if it never expires.
	Remaining int64 `json:"remaining_ms,omitempty"`
}

// loggedChange is one line of the log. The first line has only Log, and each further one has the
// entries of one save.
type loggedChange struct {
	Log     string       `json:"log,omitempty"`
	Counter uint64       `json:"counter"`
	Entries []savedEntry `json:"entries,omitempty"`
}

// store holds the unsaved changes and the open log. Registry.mu guards its fields, unless they say
// otherwise.
type store struct {
	// changed holds the keys of the entries that the next save must write.
	changed map[string]struct{}

	// saveAt is when the next save is due, or 0 if there is nothing to write.
	saveAt instant

	// policyChanges and savedPolicyChanges count the changes of policies, and those of them that
	// policyFile has. saving guards the latter.
	policyChanges      uint64
	savedPolicyChanges uint64

	// copyAt is when policyFile, the second copy of the policies, must be written at the latest. It
	// is 0 if no write has been put off.
	copyAt instant

	// deletes and savedDeletes count the deletes and removals that this node has seen, and those of
	// them whose effects are on disk. While they are equal, PersistDeletes need not write.
	deletes      uint64
	savedDeletes uint64

	// beforeDeletes is the argument of BeforeSavingDeletes, or nil.
	beforeDeletes func() error

	// unrecorded holds the names for which PersistDeletes has failed since the last successful save.
	// hasUnrecorded is set while there are any, and can be read without a lock.
	unrecorded    map[subject]bool
	hasUnrecorded atomic.Bool

	// savedVersion is the version of this node's document that is on disk.
	savedVersion uint64

	// saving is held during a save, and guards stateFiles. It is taken before Registry.mu, which is
	// released while the disk is busy.
	saving sleep.Mutex

	stateFiles
}

// Load reads the saved state. Call it before anything is published.
func (r *Registry) Load() error {
	if r.opts.DataPath == "" {
		return nil
	}
	s, err := r.store.read()
	lost := errors.Is(err, errStateLost) || errors.Is(err, files.ErrDamaged)
	if lost {
		r.log.Error("a file of the registry is damaged or missing; all topics are kept, but deletes and pauses that no other node knows may be lost",
			"err", err)
		r.store.keepRemains()
		s.forgetStamps()
		policies, _ := policiesIn(&r.store.stateFiles).Load(nil) // if this file is lost too, the policies that other nodes have remain
		s.addLater(policies.Value.Entries)
		s.addLater(r.store.loggedPolicies())
	} else if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.commitAndUnlock()
	r.restore(s)
	r.store.savedVersion = r.own.version
	if lost {
		r.saveWithin(saveDelay)
	}
	return nil
}

// forgetStamps makes all queues count as newer than every delete so far, by dropping their creation stamps and
// advancing the logical clock. It is for stamps that cannot be trusted, as after damage to a file: an outdated stamp
// would get a recreated topic deleted again.
func (s *savedState) forgetStamps() {
	s.Created = nil
	s.Entries = slices.DeleteFunc(s.Entries, func(e savedEntry) bool { return e.Key != "" && isRegistration(e.Key[0]) })
	s.Counter = safeCounter(s.Counter)
}

// latest returns the entry that counts for each key, which is the last one.
func (s *savedState) latest() map[string]savedEntry {
	last := make(map[string]savedEntry, len(s.Entries))
	for _, e := range s.Entries {
		last[e.Key] = e
	}
	return last
}

// addLater merges entries into the state. For each key, the later timestamp wins.
func (s *savedState) addLater(entries []savedEntry) {
	known := s.latest()
	for _, e := range entries {
		if known[e.Key].Stamp.Less(e.Stamp) {
			s.Entries = append(s.Entries, e)
		}
	}
}

// restore puts saved entries back into this node's document. Registrations wait in unpublished,
// because their queues may be gone. r.mu is held.
func (r *Registry) restore(s savedState) {
	r.counter = max(r.counter, min(s.Counter, maxNumber))
	r.Intents.lastDelete = r.counter // most deletes of other nodes are not saved, but none is newer than this
	for k, stamp := range s.Created {
		if _, ok := parseKey(k); ok {
			r.unpublished[k] = stamped{stamp: stamp}
		}
	}
	for k, e := range s.latest() {
		life := time.Duration(e.Remaining) * time.Millisecond
		v := stamped{flag: e.Paused, shared: e.Shared, stamp: e.Stamp, text: e.Policy}
		switch value := v.encode(r.own.owner); {
		case e.Stamp.IsZero(): // records a removal
			delete(r.unpublished, k)
		case strings.HasPrefix(k, string(kindCached)):
			r.Intents.cache.restore(e)
		case !persistent(k, entry{value: value}): // it does not belong on disk, so it is ignored
		case isRegistration(k[0]):
			r.unpublished[k] = v
		default:
			r.put(k, value, min(life, intentLife))
		}
	}
}

// entryToSave converts this node's entry with a key to its form on disk. An expiry is saved as the time that is left.
// Whether one of the node's own queues is paused is left out, because nsqd.dat has that.
func (r *Registry) entryToSave(k string) savedEntry {
	if i, kept := r.Intents.kept.byKey[k]; kept {
		return i.toSave(k, r.clock.now())
	}
	if c, cached := r.Intents.cache.byKey[k]; cached {
		return c.toSave(k)
	}
	v, _ := r.registered(k)
	s := savedEntry{Key: k, Stamp: v.stamp, Policy: v.text, Shared: v.shared, Paused: v.flag && !isRegistration(k[0])}
	if expires := r.own.entries[k].expires; expires != 0 {
		s.Remaining = max(1, (expires - r.clock.now()).Milliseconds())
	}
	return s
}

// stateToSave returns the whole content of the state file: this node's persistent entries, the loaded
// registrations that it has not published yet, and the intents of others that it keeps or caches. r.mu is held.
func (r *Registry) stateToSave() savedState {
	s := savedState{Format: stateFormat, Owner: r.opts.ID, Counter: r.counter, Created: map[string]Stamp{}}
	for k := range r.unpublished {
		s.add(r.entryToSave(k))
	}
	for k := range r.Intents.kept.byKey {
		s.add(r.entryToSave(k))
	}
	for k := range r.Intents.cache.byKey {
		s.add(r.entryToSave(k))
	}
	for k, e := range r.own.entries {
		if !e.deleted && persistent(k, e) {
			s.add(r.entryToSave(k))
		}
	}
	return s
}

// policiesToSave returns the content of policyFile, or nil if that is up to date or its write can be
// put off. logEnds forbids putting it off, because the log that has the missing changes is about to
// be replaced. r.mu and store.saving are held.
func (r *Registry) policiesToSave(logEnds bool) *savedState {
	st, now := &r.store, r.clock.now()
	lag := st.policyChanges - st.savedPolicyChanges
	if lag == 0 {
		return nil
	}
	st.copyAt = cmp.Or(st.copyAt, now+copyDelay)
	if lag*copyShare < uint64(len(r.Policies.latest)) && now < st.copyAt && !logEnds {
		r.clock.schedule(st.copyAt)
		return nil
	}
	st.copyAt = 0
	s := &savedState{Format: stateFormat}
	for pattern := range r.Policies.latest {
		s.add(r.entryToSave(key(kindPolicy, pattern)))
	}
	return s
}

// scheduleCopy makes Run write policyFile once it has lagged for copyDelay. r.mu is held.
func (r *Registry) scheduleCopy(now instant) {
	if at := r.store.copyAt; at > now {
		r.clock.schedule(at)
	} else if at != 0 {
		r.saveWithin(saveSoon)
	}
}

// add adds an entry to the state to save. Created holds only the timestamps of topics and channels, so a channel with
// the Shared flag or a creation time also goes into Entries, as all other kinds do.
func (s *savedState) add(e savedEntry) {
	registration := isRegistration(e.Key[0])
	if registration {
		s.Created[e.Key] = e.Stamp
	}
	if !registration || e.Shared || e.Policy != "" {
		s.Entries = append(s.Entries, e)
	}
}

// persistent reports whether an entry that this node publishes must be saved to disk.
func persistent(k string, e entry) bool {
	s, ok := parseKey(k)
	if !ok || s.ephemeral() || isEchoedDelete(s.kind, e) {
		return false
	}
	switch s.kind {
	case kindTopic, kindChannel, kindDeclined, kindDeparture, kindRetirement, kindEdit, kindHome, kindJoined:
		return true
	case kindName:
		return decodeStamped(e.value, "").flag // set if it is kept for a departed node, so nobody would register it again
	}
	return s.inCatalog()
}

// saveKey schedules saving a changed entry. A new topic or channel may wait longer than other changes, because if a
// crash loses its entry, it is simply registered again.
func (r *Registry) saveKey(k string, removed bool) {
	if r.opts.DataPath == "" {
		return
	}
	r.store.changed[k] = struct{}{}
	if removed {
		r.noteUnsavedDelete()
	}
	if k[0] == kindPolicy {
		r.store.policyChanges++
	}
	if !removed && (k[0] == kindTopic || k[0] == kindChannel) {
		r.saveWithin(saveDelay)
	} else {
		r.saveWithin(saveSoon)
	}
}

// noteUnsavedDelete schedules a save after a delete, and counts it, so that PersistDeletes knows that one is unsaved.
func (r *Registry) noteUnsavedDelete() {
	if r.opts.DataPath != "" {
		r.store.deletes++
		r.saveWithin(saveDelay)
	}
}

// BeforeSavingDeletes sets a function that removes deleted queues from the node's other files. It must succeed before
// their creation times leave the disk, or after a crash they would count as new, and outlive their deletes.
func (r *Registry) BeforeSavingDeletes(forgetQueues func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.store.beforeDeletes = forgetQueues
}

// PersistDeletes saves the registry if a queue of this name was deleted before. Call it before the new queue takes a
// message, or after a crash that queue could seem older than the delete, and be removed.
func (r *Registry) PersistDeletes(topic, channel string) error {
	r.mu.Lock()
	saved := r.store.savedDeletes == r.store.deletes
	r.mu.Unlock()
	if saved || !r.Intents.DeletedSince(topic, channel, 0) {
		return nil
	}
	err := r.Persist()
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.store.unrecorded[subject{topic: topic, channel: channel}] = true
		r.store.hasUnrecorded.Store(true)
	}
	return err
}

// FollowsUnsavedDelete reports whether PersistDeletes has failed for a queue, and no save has succeeded since.
// While there is no such queue, it takes no lock.
func (r *Registry) FollowsUnsavedDelete(topic, channel string) bool {
	if !r.store.hasUnrecorded.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.unrecorded[subject{topic: topic, channel: channel}]
}

// saveWithin makes Run save the changes after d at the latest. r.mu is held.
func (r *Registry) saveWithin(d time.Duration) {
	if r.opts.DataPath == "" {
		return
	}
	if at := r.clock.now() + d; r.store.saveAt == 0 || at < r.store.saveAt {
		r.store.saveAt = at
		r.clock.schedule(at)
	}
}

// Persist returns when everything that changed before the call is on disk.
func (r *Registry) Persist() error { return r.save(endOfTime) }

// save writes the changes if they are due by now.
func (r *Registry) save(now instant) error {
	r.store.saving.Lock()
	defer r.store.saving.Unlock()
	return r.saveLocked(now)
}

// saveLocked appends the changes that are due to the log. It rewrites the state file instead if there is no log, or the
// log has outgrown that file. The caller holds store.saving, and not r.mu.
func (r *Registry) saveLocked(now instant) error {
	r.mu.Lock()
	st := &r.store
	if st.saveAt == 0 || st.saveAt > now {
		r.mu.Unlock()
		return nil
	}
	r.Intents.checkKeptIntents()
	rewrite := st.log == nil || st.logged > max(st.size, minLogSize)
	var all savedState
	logged := loggedChange{Counter: r.counter}
	if rewrite {
		all = r.stateToSave()
	} else {
		for k := range st.changed {
			logged.Entries = append(logged.Entries, r.entryToSave(k))
		}
	}
	id, deletes, newDeletes := r.changedIdentity(), st.deletes, st.deletes > st.savedDeletes
	version, beforeDeletes := r.own.version, st.beforeDeletes
	policies, policyChanges := r.policiesToSave(rewrite), st.policyChanges
	st.changed = map[string]struct{}{} // a cleared map would stay as slow to read as at its largest
	st.saveAt = 0
	r.mu.Unlock()

	var err error
	if newDeletes && beforeDeletes != nil {
		err = beforeDeletes()
	}
	switch {
	case err != nil:
	case rewrite:
		err = st.replace(all)
	case len(logged.Entries) > 0 || newDeletes: // another node's delete adds no entry, but the counter must be saved
		err = st.append(logged)
	}
	if err == nil && id != nil {
		err = st.saveIdentity(*id)
	}
	if err != nil {
		st.closeLog() // the next save writes everything
		r.mu.Lock()
		r.saveWithin(retryDelay(len(r.own.entries)))
		r.Intents.announceFailedSave()
		r.commitAndUnlock()
		return fmt.Errorf("write %s: %w", stateFile, err)
	}
	if policies != nil {
		if err := policiesIn(&st.stateFiles).Save(*policies); err != nil { // only a second copy, so its failure must not fail the change
			r.log.Warn("failed to save the registry", "file", policyFile, "err", err)
		} else {
			st.savedPolicyChanges = policyChanges
		}
	}
	r.mu.Lock()
	defer r.commitAndUnlock()
	st.savedDeletes, st.savedVersion = deletes, version
	if st.hasUnrecorded.Swap(false) {
		st.unrecorded = map[subject]bool{}
	}
	r.remove(string(failedSaveNote))
	return nil
}

// retryDelay returns the wait after a failed save of a document with that many entries, unless another change comes first.
func retryDelay(entries int) time.Duration {
	return min(shortestRetry*time.Duration(1+entries/retryEntries), longestRetry)
}

// closeStore writes everything into the state file, and removes the log.
func (r *Registry) closeStore() error {
	st := &r.store
	st.saving.Lock()
	defer st.saving.Unlock()
	r.mu.Lock()
	nothingUnsaved := st.saveAt == 0
	if st.log != nil {
		r.saveWithin(0)
	}
	r.mu.Unlock()
	st.closeLog() // without a log, saveLocked rewrites the state file
	st.closed = true
	err := r.saveLocked(endOfTime)
	if err != nil && nothingUnsaved {
		r.log.Warn("failed to merge the log of the registry into its file, keeping both", "err", err)
		return nil
	}
	return err
}

// changedIdentity returns the identity to save if a conflict has changed its generation or node id since the start.
func (r *Registry) changedIdentity() *Identity {
	i := &Identity{ID: r.opts.ID, Generation: r.own.generation}
	n := r.own.node
	if n.NodeIDOrigin == ChosenNodeID {
		i.NodeID = &n.NodeID
	}
	if i.Generation == r.opts.Generation && n.NodeID == r.nodeID.initial {
		return nil
	}
	return i
}
