package registry

import (
	"context"
	"maps"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// The echo of a delete may end while this node's catalog still lags. The catalog's old create would then bring
// the queue back under its old stamp, and the late delete would drop it with its new messages. So a node keeps
// the deletes that are ahead of its catalog in force. They are neither gossiped nor saved, and end when
//
//   - the catalog has them,
//   - it is replaced, as after a recovery, or the node joins another mesh, or
//   - it turns out that they will never come, as after raft off, raft discard or a restore of the voters' disks.

// aheadReview is the time between two questions whether the catalog still lags. In a healthy mesh it has a
// delete long before the first.
const aheadReview = 5 * time.Second

// keepIfAhead keeps an echoed delete in force if the catalog lacks it. r.mu is held.
func (in *Intents) keepIfAhead(from *document, k string, s subject, e entry) {
	v := decodeStamped(e.value, from.owner)
	isAhead := v.isEcho() && later(in.r.index.catalog.latest, stampOfKept(in.ahead.entries[k])).Less(v.stamp)
	if !isAhead || len(in.ahead.entries) >= maxCatalogDeletes {
		return
	}
	e.value = v.encode(catalogOwner)
	in.ahead.entries[k] = e
	in.r.index.set(in.ahead, s, e)
	sleep.Signal(in.fellBehind)
}

// dropAhead ends the kept delete with a key, unless it is later than a stamp. r.mu is held.
func (in *Intents) dropAhead(k string, upTo Stamp) {
	if e, isKept := in.ahead.entries[k]; isKept && !upTo.Less(stampOfKept(e)) {
		s, _ := parseKey(k)
		delete(in.ahead.entries, k)
		in.r.index.set(in.ahead, s, entry{deleted: true})
	}
}

// dropAllAhead ends some entries of r.ahead, but not the later deletes that have replaced them. r.mu is held.
func (in *Intents) dropAllAhead(entries map[string]entry) {
	for k, e := range entries {
		in.dropAhead(k, stampOfKept(e))
	}
}

func stampOfKept(e entry) Stamp { return decodeStamped(e.value, catalogOwner).stamp }

// DropStrayDeletes ends the deletes that this node keeps for a catalog that will never get them, until ctx
// is done. mayLag reports whether the catalog may still lack a change that was committed before the call.
func (c Catalog) DropStrayDeletes(ctx context.Context, mayLag func(context.Context) bool) error {
	r := c.r
	for sleep.Until(ctx, r.Intents.fellBehind) && sleep.For(ctx, aheadReview) {
		r.mu.Lock()
		before := maps.Clone(r.Intents.ahead.entries)
		r.mu.Unlock()
		if len(before) > 0 && mayLag(ctx) {
			sleep.Signal(r.Intents.fellBehind)
			continue
		}
		r.mu.Lock()
		r.Intents.dropAllAhead(before)
		r.commitAndUnlock()
	}
	return nil
}
