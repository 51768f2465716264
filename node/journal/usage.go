package journal

import "cmp"

// Usage is the size of a topic's messages in a journal, without what logs and files add to it.
type Usage struct {
	// Unfinished and Retained estimate the bytes of the unfinished messages, and of those that are
	// only kept for replay.
	Unfinished, Retained int64

	RetainedMessages int64

	// OldestRetained is about when the first retained message was published, in Unix nanoseconds. 0
	// is unknown.
	OldestRetained int64
}

// Usage returns the usage of each topic, by its name, as far as it is committed. It does not read the disk.
func (j *Journal) Usage() map[string]Usage { return j.replica.Usage() }

// Usage is Journal.Usage for this replica, whoever leads.
func (r *Replica) Usage() map[string]Usage {
	all := map[string]Usage{}
	for name, t := range r.currentState().topics {
		if n := ParseName(name); !n.isNote() {
			all[n.Topic] = all[n.Topic].plus(t.usage(t.need()))
		}
	}
	return all
}

func (u Usage) plus(other Usage) Usage {
	u.Unfinished += other.Unfinished
	u.Retained += other.Retained
	u.RetainedMessages += other.RetainedMessages
	if other.OldestRetained != 0 && (u.OldestRetained == 0 || other.OldestRetained < u.OldestRetained) {
		u.OldestRetained = other.OldestRetained
	}
	return u
}

// usage estimates the bytes of the topic's unfinished messages and of those that are only retained. n is from t.need.
func (t *topicState) usage(n *neededSet) (u Usage) {
	// The retained messages are the finished ones with numbers in [oldest, n.unread).
	oldest, _ := n.nextUndropped(n.oldestKept(n.unread))
	u.RetainedMessages = max(0, n.count(oldest, n.unread)-n.unfinishedIn(oldest, n.unread))
	for _, r := range t.runTable.all() {
		unfinished := r.bytesFor(n.unfinishedIn(r.first, r.end))
		u.Unfinished += unfinished
		if u.RetainedMessages > 0 && r.end > oldest && r.first < n.unread {
			u.Retained += r.bytesFor(n.neededIn(r.first, r.end)) - unfinished
			u.OldestRetained = cmp.Or(u.OldestRetained, r.oldest, r.newest) // the first time that is known
		}
	}
	return u
}
