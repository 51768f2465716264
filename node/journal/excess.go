package journal

import (
	"cmp"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A node has replicas of several journals with the same topic, and Retention.Bytes is for all of them together. Only that node knows what they
// add up to, and only a leader can expire messages. So the node finds the Excess, and each leader gets its Cut.

// Cut asks a leader to expire the oldest messages of a name. It travels between nodes.
type Cut struct {
	Name string `json:"name"`

	// Created is the topic's creation stamp. It tells the topic from a later one, which has the same
	// numbers.
	Created uint64 `json:"created"`

	// Limit is the Retention.Bytes for which the cut was computed. A leader with another limit
	// ignores it.
	Limit int64 `json:"limit"`

	// Before is the sequence number of the first message that stays.
	Before uint64 `json:"before"`

	// Messages is about how many messages the cut expires.
	Messages int64 `json:"-"`
}

// Excess enforces retain-bytes across the replicas of one node. It returns which retained messages each journal must
// expire, under the same keys as copies. The oldest go first, whichever journal has them. limit returns 0 to exempt a
// log.
func Excess(copies map[string]*Replica, limit func(topic string, recorded Retention) int64) map[string][]Cut {
	byTopic := map[string][]*keptRuns{}
	for id, r := range copies {
		for _, k := range r.keptRuns(id, limit) {
			topic := ParseName(k.name).Topic
			byTopic[topic] = append(byTopic[topic], k)
		}
	}
	cuts := map[string][]Cut{}
	for _, all := range byTopic {
		dropOldestRuns(all)
		for _, k := range all {
			if n := k.count(k.firstRetained, k.before); n > 0 {
				cuts[k.journal] = append(cuts[k.journal], Cut{k.name, k.created, k.limit, k.before, n})
			}
		}
	}
	return cuts
}

// keptRuns holds the retained and the unread messages of one name in one replica.
type keptRuns struct {
	header

	// journal is the replica's key in the argument of Excess, and name is the text of the log's Name.
	journal, name string

	// limit is the topic's byte limit, as it applies to this log.
	limit int64

	// runs are those that stay so far, oldest first. dropOldestRuns takes from the front.
	runs []*run

	// unread is the first message that some channel has not read. before is the first one that stays;
	// a cut never moves it beyond unread.
	unread, before uint64

	// future is the time beyond which a timestamp must come from a wrong clock.
	future int64

	// skewedRuns is how many of the first runs are known to have timestamps in the future, from a
	// wrong clock. firstTime skips them.
	skewedRuns int
}

// firstTime returns the newest timestamp of the first run that is not dated in the future, or else of the last run.
// Otherwise one run from a wrong clock would protect all runs behind it, and other logs would lose newer messages.
func (k *keptRuns) firstTime() int64 {
	for k.skewedRuns < len(k.runs)-1 && k.runs[k.skewedRuns].newest > k.future {
		k.skewedRuns++
	}
	return k.runs[k.skewedRuns].newest
}

// keptRuns returns the runs of each log that retains messages and has a byte limit. id names this journal.
func (r *Replica) keptRuns(id string, limit func(string, Retention) int64) (all []*keptRuns) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, t := range r.state.topics {
		if t.stage.Hidden() { // a moving log is in two journals, and counts only where it is in use
			continue
		}
		if bytes := limit(ParseName(name).Topic, t.recorded); t.retains && bytes > 0 {
			all = append(all, &keptRuns{
				header: t.header, journal: id, name: name, limit: bytes, future: r.o.Clock.Now() + int64(message.Tolerance),
				runs: runsFrom(t.runTable.all(), t.firstRetained), unread: t.firstUnread(), before: t.firstRetained,
			})
		}
	}
	return all
}

// dropOldestRuns removes the oldest runs among the logs of one topic until the rest fits its byte limit, and sets each
// k.before to the first message that stays. A run goes only if it does not fit together with the newer ones. So a
// lagging replica, which lacks new runs or still has old ones, never causes more loss.
func dropOldestRuns(all []*keptRuns) {
	var size, limit int64
	for _, k := range all {
		limit = max(limit, k.limit) // they differ while a change is on its way
		for _, one := range k.runs {
			size += int64(one.length)
		}
	}
	for left := slices.Clone(all); size > limit; {
		left = slices.DeleteFunc(left, func(k *keptRuns) bool { return len(k.runs) == 0 })
		k := slices.MinFunc(left, func(a, b *keptRuns) int {
			return cmp.Or(cmp.Compare(a.firstTime(), b.firstTime()), cmp.Compare(a.journal, b.journal), cmp.Compare(a.name, b.name))
		})
		size -= int64(k.runs[0].length)
		k.before, k.runs = min(k.runs[0].end, k.unread), k.runs[1:]
		k.skewedRuns = max(k.skewedRuns-1, 0) // it is an index into k.runs
	}
}

// Cut expires the retained messages that Excess has chosen, if this replica leads and the byte limit is still the same.
func (r *Replica) Cut(c Cut) {
	if j := r.journal(); j != nil {
		j.cut(c)
	}
}

// applyJointLimit expires a topic's oldest retained messages until all its logs in this journal together fit into
// bytes. A topic has several logs when messages have moved here from other journals.
func (j *Journal) applyJointLimit(topic string, bytes int64) {
	cuts := Excess(map[string]*Replica{"": j.replica}, func(other string, recorded Retention) int64 {
		if other != topic || !recorded.Shared {
			return 0
		}
		return bytes
	})
	for _, c := range cuts[""] {
		j.cut(c)
	}
}

// cut expires the retained messages that Excess has chosen, unless their topic or its limit has changed since.
func (j *Journal) cut(c Cut) {
	if t := j.Find(ParseName(c.Name)); t != nil && t.accepts(c) {
		t.expireBefore(c.Before)
	}
}

// accepts reports whether a cut was computed for this topic and its present limit, and would expire anything.
func (t *Topic) accepts(c Cut) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.retention.Shared && t.retention.Bytes == c.Limit && t.created == c.Created && t.firstRetained < c.Before
}
