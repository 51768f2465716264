package journal

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// The state knows how many messages of a run are unfinished, but not how large they are. By their number alone, two small
// ones would keep a large, finished one on disk. So the maintainer reads such runs when it has time or lacks room.

// measurement describes the messages of a run that were unfinished when the maintainer read it.
type measurement struct {
	// messages is their number, and bytes their share of the run's length.
	messages, bytes int64

	// largest is the size in bytes of the largest unfinished message, which bounds what each later
	// FIN can have freed.
	largest int64
}

// bytesFor estimates the bytes that a number of the run's messages take. If measure has measured the unfinished ones, it
// uses their average size first, and that of the rest for any further messages.
func (r *run) bytesFor(messages int64) int64 {
	var w measurement
	if known := r.measurement.Load(); known != nil {
		w = *known
	}
	if messages < w.messages {
		return w.bytes * messages / w.messages
	}
	count, length := int64(r.count), int64(r.length)
	return w.bytes + (length-w.bytes)*(min(messages, count)-w.messages)/(count-w.messages)
}

// needsMeasuring reports whether a partly finished run should be read to measure its unfinished bytes: it was never
// measured, has more unfinished messages than then, or may have lost over a quarter of those bytes since.
func (r *run) needsMeasuring(unfinished int64) bool {
	if unfinished == 0 || unfinished >= int64(r.count) || r.health.Load() != intact {
		return false
	}
	w := r.measurement.Load()
	return w == nil || unfinished > w.messages || (w.messages-unfinished)*w.largest > w.bytes/4
}

// measure measures the unfinished bytes of partly finished runs (stored batches), so that compaction knows what it would
// free. It reads up to two files' worth, and reports whether any run needed that.
func (k *maintainer) measure() (found bool) {
	files, budget := k.files.NewReader(), 2*k.o.fileBytes
	defer files.Close()
	for name, t := range k.topicsWithBatches() {
		n := t.needOnDisk()
		n.from = n.unread // leave out retained messages, to learn what dropping them would free on a full disk
		for _, r := range t.runTable.all() {
			if budget <= 0 || !r.needsMeasuring(n.neededIn(r.first, r.end)) {
				continue
			}
			found, budget = true, budget-int64(r.length)
			if err := r.measure(files, n); err != nil {
				k.handleReadError(topicRun{r, k.runTableOf(name)}, err)
			}
		}
	}
	return found
}

// topicsWithBatches returns clones of the topics that have a run of several messages. No other can be partly finished.
func (k *maintainer) topicsWithBatches() map[string]*topicState {
	k.mu.Lock()
	all := maps.Clone(k.state.topics)
	k.mu.Unlock()
	maps.DeleteFunc(all, func(_ string, t *topicState) bool {
		return !slices.ContainsFunc(t.runTable.all(), func(r *run) bool { return r.count > 1 })
	})
	k.mu.Lock()
	defer k.mu.Unlock()
	for name, t := range all {
		all[name] = t.clone()
		all[name].runTable = t.runTable.clone()
	}
	return all
}

// measure reads the run, and records how many of its bytes belong to messages that are still needed.
func (r *run) measure(files *wal.Reader, n *neededSet) error {
	p, err := r.read(files)
	if err != nil {
		return err
	}
	w, isNeeded := measurement{messages: n.neededIn(r.first, r.end)}, n.filter(r.first, r.end)
	var total int64
	for i := range p.messages {
		size := int64(smallestMessage + len(p.messages[i].Body))
		total += size
		if isNeeded(p.number(i)) {
			w.bytes, w.largest = w.bytes+size, max(w.largest, size)
		}
	}
	w.bytes = w.bytes * int64(r.length) / total // with their part of the heads and the index
	r.measurement.Store(&w)
	return nil
}
