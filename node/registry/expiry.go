package registry

import (
	"container/heap"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/minheap"
)

// expiry says when an entry expires, unless it is replaced before.
type expiry struct {
	doc *document
	key string

	// version is the entry's version when the expiry was scheduled. If the entry has another one by
	// now, it was replaced and this expiry is ignored.
	version uint64

	at instant
}

// replaced reports whether the entry has changed or gone since this expiry was scheduled.
func (y expiry) replaced() bool {
	e := y.doc.entries[y.key]
	return e.version != y.version || e.expires != y.at || e.deleted
}

// hasExpired reports whether an entry's life is over. Its last millisecond does not count, because an
// expired entry is sent with that much left.
func (e entry) hasExpired(now instant) bool {
	return e.expires != 0 && e.expires <= now+time.Millisecond
}

// expiring is a heap, the next expiry first.
type expiring = minheap.Of[expiry]

// Before orders the heap.
func (y expiry) Before(other expiry) bool { return y.at < other.at }

// minPurge is the smallest heap from which replaced items are purged. A lower value would rebuild
// small heaps often, and a higher one keeps more dead items.
const minPurge = 1024

// expireLater schedules the expiry of an entry. Whenever the heap has doubled, it first drops the items whose entries
// were replaced.
func (x *index) expireLater(d *document, k string, e entry) {
	if len(x.expiring) >= max(x.purgeAt, minPurge) {
		x.expiring = slices.DeleteFunc(x.expiring, expiry.replaced)
		heap.Init(&x.expiring)
		x.purgeAt = 2 * len(x.expiring)
	}
	heap.Push(&x.expiring, expiry{d, k, e.version, e.expires})
	x.clock.schedule(e.expires)
}

// expire takes the expired entries of other nodes out of the index, and schedules the next expiry.
// It returns the keys of this node's own expired entries, for the caller to remove.
func (x *index) expire(now instant) (own []string) {
	for len(x.expiring) > 0 {
		if next := x.expiring[0]; next.at > now {
			x.clock.schedule(next.at)
			break
		}
		expired := x.expiring[0]
		heap.Pop(&x.expiring)
		if expired.replaced() {
			continue
		}
		if expired.doc == x.own {
			own = append(own, expired.key)
		} else if s, ok := parseKey(expired.key); ok && s.topic != "" {
			x.set(expired.doc, s, entry{deleted: true})
		}
	}
	return own
}
