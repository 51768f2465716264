package backup

import (
	"cmp"
	"hash/crc32"
	"net/url"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// place says where on a node restored messages go. If it says no more, they are stored as if they were published.
type place struct {
	node    int
	log     bool   // each is stored once, for the channels that its record names
	channel string // gets them alone
	history bool   // they are only retained
}

// query returns the arguments of POST /restore.
func (p place) query() url.Values {
	query := url.Values{"history": {strconv.FormatBool(p.history)}}
	if p.channel != "" {
		query.Set("channel", p.channel)
	}
	if p.log {
		query.Set("log", "true")
	}
	return query
}

// ownFirst sorts the places of a batch by the age of their messages: those of single channels, the log, and those that wait in the topic.
func ownFirst(a, b place) int {
	return cmp.Or(cmp.Compare(b.channel, a.channel), cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.node, b.node))
}

func (p place) rank() int {
	switch {
	case p.log:
		return 0
	case p.history:
		return 1
	}
	return 2
}

// placer finds the places of one topic's records, which it gets in the order of the file.
type placer struct {
	topic  Topic
	limits policy.Limits
	nodes  int
	exists map[string]bool // the channels

	logs     bool            // the log takes the next record
	outlived map[string]bool // channels with a message in the log that has outlived the retention
}

func newPlacer(t Topic, limits policy.Limits, nodes int) *placer {
	p := &placer{topic: t, limits: limits, nodes: nodes, exists: map[string]bool{}, outlived: map[string]bool{}}
	p.logs = limits.Durable()
	for _, c := range t.Channels {
		p.exists[c.Name] = true
	}
	return p
}

// split returns the next records by their places, which are to be stored in the order of ownFirst.
func (p *placer) split(records []Record) map[place][]Record {
	parts := map[place][]Record{}
	for _, r := range records {
		r.Channels = slices.DeleteFunc(r.Channels, func(c Pending) bool { return !p.exists[c.Channel] })
		if p.limits.Homed() {
			r.Source = 0
		}
		p.add(parts, nodeOf(p.topic.Name, r.Source, p.nodes), r)
	}
	return parts
}

// nodeOf returns the node for the records of one source.
func nodeOf(topic string, source uint32, nodes int) int {
	return int((uint64(crc32.ChecksumIEEE([]byte(topic))) + uint64(source)) % uint64(nodes))
}

func (p *placer) add(parts map[place][]Record, node int, r Record) {
	addCopy := func(to place, progress Progress) { parts[to] = append(parts[to], r.copyWith(progress)) }
	retained := r.Retained && p.limits.Retains()
	switch {
	case r.Waiting && (!p.logs || p.topic.Paused || len(p.topic.Channels) == 0):
		p.logs = false // nothing in a log can pass a message that waits
		addCopy(place{node: node}, r.Progress)
	case !r.Waiting && !retained && len(r.Channels) == 0: // nobody needs it any more
	case p.logs && !p.isOwn(&r):
		p.noteOutlived(&r)
		to := place{node: node, log: true}
		parts[to] = append(parts[to], r)
	case p.isAsPublished(&r):
		addCopy(place{node: node}, r.Channels[0].Progress)
	default:
		for _, c := range r.Channels {
			addCopy(place{node: node, channel: c.Channel}, c.Progress)
		}
		if retained {
			addCopy(place{node: node, history: true}, r.Progress)
		}
	}
}

// isOwn reports whether a record is to stay out of the history, which may have another copy of it, as after a drain. A channel delivers its
// own messages first, so with keys none may follow an older one in the log.
func (p *placer) isOwn(r *Record) bool {
	return p.limits.Retains() && !r.Retained && len(r.Channels) == 1 && (p.limits.Key.IsZero() || !p.outlived[r.Channels[0].Channel])
}

func (p *placer) noteOutlived(r *Record) {
	if !r.Retained && p.limits.Retains() {
		for _, c := range r.Channels {
			p.outlived[c.Channel] = true
		}
	}
}

// isAsPublished reports whether a plain publish restores a record of a memory topic. A paused topic would hold it back.
func (p *placer) isAsPublished(r *Record) bool {
	byAll := len(r.Channels) > 0 && len(r.Channels) == len(p.topic.Channels) && alike(r.Channels)
	return byAll && !p.topic.Paused && !p.limits.Durable()
}

func alike(all []Pending) bool {
	return !slices.ContainsFunc(all, func(p Pending) bool { return p.Progress != all[0].Progress })
}

// copyWith returns the message of a record alone.
func (r *Record) copyWith(p Progress) Record {
	return Record{ID: r.ID, Timestamp: r.Timestamp, Body: r.Body, Progress: p, Letter: r.Letter}
}
