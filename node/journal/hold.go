package journal

import (
	"maps"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Hold is the committed state of a journal at one moment, which is what a crash would have left. Its messages can be read until it is
// released, also after they are finished, or another node leads. A full disk takes its files away, and reads fail then.
type Hold struct {
	replica *Replica
	topics  map[Name]*HeldTopic
}

// HeldTopic is a topic of a Hold.
type HeldTopic struct {
	replica *Replica

	// state is a copy, which later entries do not change.
	state *topicState

	// places returns which messages the topic retains, and which each channel has yet to finish. The
	// result is computed at the first call, and then cached.
	places func() Places
}

// Hold pins the committed state for a backup. It returns nil if another node may lead the journal by now.
func (j *Journal) Hold() *Hold {
	if j.leaseExpired() {
		return nil
	}
	_ = j.Flush() // without the latest FINs the state is older, but as good
	r := j.replica
	h := &Hold{replica: r, topics: map[Name]*HeldTopic{}}
	r.mu.Lock()
	s := r.state.clone()
	r.maintainer.held.Store(h, sync.OnceValue(s.files))
	r.mu.Unlock()
	if j.leaseExpired() { // the lease may have run out during the flush
		h.Release()
		return nil
	}
	for name, t := range s.topics {
		if n := ParseName(name); !n.isNote() {
			h.topics[n] = &HeldTopic{r, t, sync.OnceValue(t.places)}
		}
	}
	return h
}

// Topics returns the topics by their names. The caller must not change the map.
func (h *Hold) Topics() map[Name]*HeldTopic { return h.topics }

// Release ends the hold, and wakes the maintainer to remove the files that only the hold has kept.
func (h *Hold) Release() {
	h.replica.maintainer.held.Delete(h)
	sleep.Signal(h.replica.wake)
}

// heldFiles returns the files that backups have pinned. It returns none on a full disk, where publishers come first.
func (k *maintainer) heldFiles() fileSet {
	all := fileSet{}
	for _, files := range k.held.Range {
		if !k.isShortOfSpace() {
			maps.Copy(all, files.(func() fileSet)())
		}
	}
	return all
}

// Last returns the number of the newest message.
func (t *HeldTopic) Last() uint64 { return t.state.last }

// CompactPlaces returns the positions that the topic and its cursors have in the held snapshot.
func (t *HeldTopic) CompactPlaces() Places { return t.places() }

// places returns which messages the topic retains, and which each channel has yet to finish, for a backup.
func (t *topicState) places() Places {
	p := Places{Retained: t.last + 1, Released: t.released, Last: t.last, Channels: map[string]Progress{}}
	if t.retains {
		p.Retained = t.oldestKept(t.firstUnread())
	}
	for name, c := range t.cursors {
		p.Channels[name] = newProgress(c.next, nil, c.unfinished)
	}
	return p
}

// ReadFrom returns the first consecutive messages of the pinned topic from a sequence number on, and none at the end.
// They must not be modified. lost counts the damaged messages that it skipped.
func (t *HeldTopic) ReadFrom(from uint64) (first uint64, batch []message.Message, lost int64, err error) {
	return t.state.readRuns(t.state.runTable, readHint{from, allMessages}, t.load)
}

// load reads a run for a backup: through the journal's cache if the run is still in use, and otherwise from its pinned
// file. It returns nil if the run is lost for good, and an error if a later Hold may be able to read it.
func (t *HeldTopic) load(pinned *runTable, target *run, w readHint) (*piece, error) {
	live := t.replica.runTableOf(pinned.topic)
	if live.has(target) {
		p, err := t.replica.load(live, target, w)
		// An empty result means a lost run, unless the run or its topic was freed during the read: then the pinned file has it.
		if p != nil || err != nil || (live.has(target) && t.replica.isCurrent(live)) {
			return p, err
		}
	}
	files := t.replica.files.NewReader()
	defer files.Close()
	return target.read(files)
}
