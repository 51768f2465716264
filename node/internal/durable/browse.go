package durable

import (
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Stores returns the topic's streams for a search, and the names of their journals. meshName makes the name of a journal unique in the mesh.
func (t *Topic) Stores(scope *search.Scope, period search.Period, meshName func(string) string) (stores []search.Store, journals []string) {
	add := func(s *stream) {
		journals = append(journals, s.journal.name)
		if b := (&browser{stream: s, scope: scope, period: period}); scope.Wants(api.Waiting, api.Deferred, api.Retained) {
			stores = append(stores, search.Store{Name: s.stored.Name().String() + "/" + meshName(s.journal.name), Browse: b.browse, Places: b.locationsOf})
		}
	}
	for _, s := range t.streams() {
		add(s)
	}
	for _, c := range t.queue.Channels() {
		for _, cur := range cursorsOf(c) {
			if cur.stream.kind == oneChannel {
				add(cur.stream)
			}
		}
	}
	return stores, journals
}

// browser reads a stream for one round of a search. Each message is there once, whichever channels need it.
type browser struct {
	*stream
	scope  *search.Scope
	period search.Period

	// positions says how far each channel had come at the first call of browse.
	positions journal.Places
}

// browse yields the wanted messages from sequence number next on, where 0 is the start of the period, and returns where to
// go on. It reads past the end of the period, because a drain stores old messages behind newer ones.
func (b *browser) browse(next uint64, yield func(uint64, *message.Message) bool) (_ uint64, err error) {
	if next == 0 && b.period.From > 0 {
		if next, err = b.stored.Find(journal.Point{Time: b.period.From}); err != nil {
			return 0, err
		}
	}
	if b.positions.Channels == nil {
		b.positions = b.stored.CompactPlaces()
	}
	withRetained := b.scope.Channel == "" && b.scope.Wants(api.Retained)
	for {
		next = b.nextWanted(next, withRetained)
		first, batch, _, err := b.stored.ReadFrom(next)
		if err != nil || len(batch) == 0 || first > b.positions.Last {
			return b.positions.Last + 1, err
		}
		for next = first; next-first < uint64(len(batch)) && next <= b.positions.Last; next++ {
			if !yield(next, &batch[next-first]) {
				return next, nil
			}
		}
	}
}

// nextWanted returns the first sequence number at or after from that is unfinished or, with withRetained, retained.
func (b *browser) nextWanted(from uint64, withRetained bool) uint64 {
	next := max(from, b.positions.Released+1)
	if withRetained {
		next = min(next, max(from, b.positions.Retained))
	}
	for channel, p := range b.positions.Channels {
		if b.scope.Covers(channel) {
			next = min(next, p.FirstFrom(from))
		}
	}
	return next
}

// locationsOf returns where the message with a sequence number is: in the topic, in the channels that have yet to finish
// it, or only in the history.
func (b *browser) locationsOf(number uint64, m *message.Message) (all []api.Location) {
	if number > b.positions.Released && b.kind == shared {
		return []api.Location{search.Stored("", m)}
	}
	for channel, p := range b.positions.Channels {
		switch u, delivered := p.Lookup(number); {
		case delivered && u.Lent && b.isInFlight(channel, m.ID):
			// The search of the channel's memory gives more detail, but misses a message that is finished by then.
			all = append(all, api.Location{Channel: channel, State: api.InFlight, Attempts: int(u.Attempts)})
		case delivered: // it waits in the journal, in memory or behind its key
			all = append(all, search.Stored(channel, &message.Message{Attempts: u.Attempts, Due: u.Due}))
		case number >= p.Next:
			all = append(all, search.Stored(channel, m))
		}
	}
	if all == nil && number >= b.positions.Retained {
		return []api.Location{{State: api.Retained}}
	}
	return all
}

func (b *browser) isInFlight(channel string, id message.ID) bool {
	c := b.topic.queue.FindChannel(channel)
	return c != nil && c.IsInFlight(id)
}
