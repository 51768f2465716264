package keyed

import (
	"cmp"
	"encoding/hex"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Stats counts the keys and the messages that wait behind them, including keys that were evicted
// from memory.
func (ls *lanes) Stats(withoutKey uint64) *api.Keys {
	k := &api.Keys{Keys: int64(len(ls.byKey)), Behind: ls.Parked() - ls.NotDue(), Full: ls.full(), WithoutKey: int64(withoutKey)}
	k.Paced = ls.Paced()
	if ls.strict() { // each key delivers one message at a time, so each deferred message holds up one key
		k.Delayed = min(int64(ls.channel.State().Deferred), k.Keys)
	}
	if e := ls.evicted; e != nil {
		k.Keys += int64(len(e.asleep) + len(e.awake))
		k.Delayed += int64(len(e.asleep))
		k.Behind += e.behind()
	}
	return k
}

// behind counts the evicted messages that are due, but wait for an earlier one of their key. The
// first message of a key that is awake waits for none.
func (e *evicted) behind() (n int64) {
	for origin := range e.counts {
		if s := e.channel.Shelf(origin); s != nil {
			due, _ := s.DueAside(0)
			n += due
		}
	}
	return max(n-int64(len(e.awake)), 0)
}

// behind counts the messages that wait for their turn within a key, in memory or evicted to a journal.
func (ls *lanes) behind(l *lane) int {
	if ls.evicted == nil {
		return l.waiting()
	}
	return l.waiting() + int(ls.evicted.byKey[l.hash].length)
}

// Longest returns up to n keys with the longest backlogs. For a key that was evicted from memory it
// reads the name from the first message, and unlocks the channel meanwhile.
func (ls *lanes) Longest(n int) []api.Key {
	keys, heads := ls.longestLanes(n), ls.evicted.longest(n)
	ls.channel.Unlock()
	defer ls.channel.Lock()
	for _, h := range heads {
		read, _ := h.shelf.ReadAside([]uint64{h.number}, 1) // a delivery meets the same error, and logs it
		if len(read) > 0 && read[0].ID != 0 {               // a damaged message has no id
			m := &read[0]
			keys = append(keys, api.Key{
				Key: keyText(ls.keyOf(m.Body).name()), Waiting: h.behind, Attempts: int(m.Attempts), ID: m.ID.String(),
				DelayedMs: max(time.Duration(m.Due-ls.clock.Now()).Milliseconds(), 0),
			})
		}
	}
	slices.SortStableFunc(keys, func(a, b api.Key) int { return cmp.Compare(b.Waiting, a.Waiting) })
	return keys[:min(n, len(keys))]
}

// listHead is the first message of a list. Only its body has the name of the key.
type listHead struct {
	// shelf and number say where the message can be read.
	shelf  Shelf
	number uint64

	// behind counts the messages of the key that follow it.
	behind int64
}

// longest returns where the first message is for each of the n fully evicted keys with the most
// messages. e may be nil.
func (e *evicted) longest(n int) (some []listHead) {
	if e == nil || n == 0 || e.isOutdated() {
		return nil
	}
	for key, l := range e.byKey {
		behind := int64(l.length - 1)
		tooShort := behind == 0 || (len(some) == n && behind <= some[n-1].behind)
		if tooShort || e.lanes.byKey[key] != nil { // a key with a lane is partly in memory
			continue
		}
		first := e.positions[l.first]
		some = append(some[:min(len(some), n-1)], listHead{e.channel.Shelf(first.origin), first.number, behind})
		slices.SortFunc(some, func(a, b listHead) int { return cmp.Compare(b.behind, a.behind) })
	}
	return some
}

// longestLanes describes the n keys in memory behind which most messages wait. Each row shows what
// blocks the key: its messages in flight or deferred, and the one with the most attempts.
func (ls *lanes) longestLanes(n int) []api.Key {
	longest := ls.longest(n)
	keys := make([]api.Key, len(longest))
	now, _ := ls.channel.Clock()
	for i, l := range longest {
		keys[i] = api.Key{Key: keyText(l.name), Waiting: int64(ls.behind(l)), Paced: ls.pacer.holdsBack(l, now)}
	}
	rowOf := func(m *message.Message) *api.Key {
		i := slices.Index(longest, ls.permitted[idOf(m)])
		if i < 0 {
			return &api.Key{} // not among the longest, so the row is discarded
		}
		if int(m.Attempts) >= keys[i].Attempts {
			keys[i].Attempts, keys[i].ID = int(m.Attempts), m.ID.String()
		}
		return &keys[i]
	}
	inFlight, deferred := ls.channel.Busy()
	for _, m := range inFlight {
		rowOf(&m).InFlight++
	}
	wall := ls.clock.Now()
	for _, m := range deferred {
		k := rowOf(&m)
		k.DelayedMs = max(k.DelayedMs, time.Duration(m.Due-wall).Milliseconds())
	}
	return keys
}

// keyText returns the beginning of a key as text. JSON would spoil binary keys, so they are written
// in hexadecimal.
func keyText(name string) string {
	for cut := range utf8.UTFMax { // its last character may be incomplete
		if (cut == 0 || len(name) == maxKeyName) && utf8.ValidString(name[:len(name)-cut]) {
			return name[:len(name)-cut]
		}
	}
	return "0x" + hex.EncodeToString([]byte(name))
}
