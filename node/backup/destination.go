package backup

import (
	"cmp"
	"hash/crc32"
	"net/url"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// destination says where restored messages go. If only node is set, they are stored as if they were published there.
type destination struct {
	// node is an index into the permanent nodes of the mesh, which are sorted by id.
	node int

	// log stores each message once in a durable topic's journal, for the channels that its record names.
	log bool

	// channel, unless it is empty, is the only channel that gets the messages.
	channel string

	// history only retains the messages for replay, and gives them to no channel.
	history bool
}

// query returns the arguments of POST /restore.
func (p destination) query() url.Values {
	query := url.Values{"history": {strconv.FormatBool(p.history)}}
	if p.channel != "" {
		query.Set("channel", p.channel)
	}
	if p.log {
		query.Set("log", "true")
	}
	return query
}

// oldestFirst orders destinations by the age of their messages: single channels, the log, the history, the topic queue.
func oldestFirst(a, b destination) int {
	channelsFirst := cmp.Compare(b.channel, a.channel) // descending, so that the empty name comes last
	return cmp.Or(channelsFirst, cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.node, b.node))
}

func (p destination) rank() int {
	switch {
	case p.log:
		return 0
	case p.history:
		return 1
	}
	return 2
}

// router finds the destinations of one topic's records, which it gets in the order of the file.
type router struct {
	topic Topic

	// limits is the topic's policy after the restore.
	limits policy.Limits

	// nodes is the number of nodes over which the records are spread.
	nodes int

	// exists holds the topic's channels. A record's state in any other channel is ignored.
	exists map[string]bool

	// usesLog is set while records go to the shared log of a durable topic. It ends with the first
	// record for the topic queue, which later ones must not overtake.
	usesLog bool

	// outlived holds the channels that have got a message through the log although its retention had
	// ended; see bypassesLog.
	outlived map[string]bool
}

func newRouter(t Topic, limits policy.Limits, nodes int) *router {
	p := &router{topic: t, limits: limits, nodes: nodes, exists: map[string]bool{}, outlived: map[string]bool{}}
	p.usesLog = limits.Durable()
	for _, c := range t.Channels {
		p.exists[c.Name] = true
	}
	return p
}

// split groups a topic's next records by the node and queue that will store them. A topic with a home goes to a single
// node. The caller must store the groups in the order of oldestFirst.
func (p *router) split(records []Record) map[destination][]Record {
	parts := map[destination][]Record{}
	for _, r := range records {
		r.Channels = slices.DeleteFunc(r.Channels, func(c Pending) bool { return !p.exists[c.Channel] })
		if p.limits.Homed() {
			r.Source = 0
		}
		p.add(parts, nodeOf(p.topic.Name, r.Source, p.nodes), r)
	}
	return parts
}

// nodeOf returns the index of the node that gets a topic's records from one source journal, so that they stay in order.
func nodeOf(topic string, source uint32, nodes int) int {
	return int((uint64(crc32.ChecksumIEEE([]byte(topic))) + uint64(source)) % uint64(nodes))
}

// add files a record under the destinations that restore it. It is stored once if the log of a durable topic, or a
// plain publish, can reproduce its state in all channels. Otherwise each channel that needs it gets a copy.
func (p *router) add(parts map[destination][]Record, node int, r Record) {
	addCopy := func(to destination, progress Progress) { parts[to] = append(parts[to], r.copyWith(progress)) }
	retained := r.Retained && p.limits.Retains()
	topicHoldsBack := p.topic.Paused || len(p.topic.Channels) == 0
	switch {
	case r.Waiting && (!p.usesLog || topicHoldsBack): // it goes back into the topic queue
		p.usesLog = false // later records in the log would overtake this waiting message
		addCopy(destination{node: node}, r.Progress)
	case !r.Waiting && !retained && len(r.Channels) == 0: // nobody needs it any more
	case p.usesLog && !p.bypassesLog(&r):
		p.noteOutlived(&r)
		to := destination{node: node, log: true}
		parts[to] = append(parts[to], r)
	case p.isAsPublished(&r):
		addCopy(destination{node: node}, r.Channels[0].Progress)
	default:
		for _, c := range r.Channels {
			addCopy(destination{node: node, channel: c.Channel}, c.Progress)
		}
		if retained {
			addCopy(destination{node: node, history: true}, r.Progress)
		}
	}
}

// bypassesLog reports whether a message that is no longer retained is restored straight into its only channel, because
// the topic's log would retain it again. It would overtake older messages in the log, so a topic with a key stops
// bypassing once the log has such a message for that channel.
func (p *router) bypassesLog(r *Record) bool {
	return p.limits.Retains() && !r.Retained && len(r.Channels) == 1 && (p.limits.Key.IsZero() || !p.outlived[r.Channels[0].Channel])
}

// noteOutlived records the channels that get a message through the log although it is no longer retained. On a topic
// with a key, their later messages must not bypass the log and overtake it.
func (p *router) noteOutlived(r *Record) {
	if !r.Retained && p.limits.Retains() {
		for _, c := range r.Channels {
			p.outlived[c.Channel] = true
		}
	}
}

// isAsPublished reports whether one plain publish restores a record into a memory topic: all channels still need it,
// with the same attempts and due time, and the topic is not paused, which would hold it back.
func (p *router) isAsPublished(r *Record) bool {
	byAll := len(r.Channels) > 0 && len(r.Channels) == len(p.topic.Channels) && sameProgress(r.Channels)
	return byAll && !p.topic.Paused && !p.limits.Durable()
}

func sameProgress(all []Pending) bool {
	return !slices.ContainsFunc(all, func(p Pending) bool { return p.Progress != all[0].Progress })
}

// copyWith returns only the message of a record, with the attempts and due time of p, for storing it in one queue.
func (r *Record) copyWith(p Progress) Record {
	return Record{ID: r.ID, Timestamp: r.Timestamp, Body: r.Body, Progress: p, Letter: r.Letter}
}
