package journal

// Usage is the size of a topic's messages in a journal, without what logs and files add to it.
type Usage struct {
	Unfinished, Retained int64 // bytes, about
	RetainedMessages     int64
	OldestRetained       int64 // when the first retained message was published, as for Cursor.OldestTime
}

// Usage returns the usage of each topic, by its name. It does not wait for the disk.
func (j *Journal) Usage() map[string]Usage {
	all := map[string]Usage{}
	for _, t := range j.allTopics() {
		all[t.name] = t.usage()
	}
	return all
}

// Usage is Journal.Usage for this copy.
func (r *Replica) Usage() map[string]Usage { return r.journal.Usage() }

func (t *Topic) usage() (u Usage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest, unread := t.undropped(t.oldest()), t.undropped(t.firstUnread())
	var read, readCount int64 // of the messages before unread that are still stored
	for _, c := range t.chunks {
		before := func(number uint64) int64 { return int64(min(max(number, c.first), c.end()) - c.first) }
		size := func(messages int64) int64 { return c.bytes() * messages / int64(max(c.count, 1)) }
		u.Unfinished += c.bytes() - size(before(unread))
		u.Retained += size(before(unread) - before(oldest))
		read, readCount = read+size(before(unread)), readCount+before(unread)
	}
	var unanswered int64 // in flight or deferred; they are taken to be of the usual size, because there may be millions
	for _, c := range t.cursors {
		unanswered = max(unanswered, int64(len(c.delivered)+len(c.returned)+len(c.replayed)))
	}
	unanswered = read / max(readCount, 1) * min(unanswered, readCount)
	u.Unfinished, u.Retained = u.Unfinished+unanswered, max(u.Retained-unanswered, 0)
	if u.RetainedMessages = t.count(oldest) - t.count(unread); u.RetainedMessages > 0 {
		u.OldestRetained = t.publishTime(oldest, &t.retainedFront)
	}
	return u
}
