package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// The history of a topic is in the journals of several nodes. To read it, or to move a channel in it, a node asks all nodes that have
// the topic, itself included. Each answers for the journals that it leads. If no node answers for a replicated journal, a takeover is
// under way, so the nodes are asked again for that journal only.

// Reading asks for a part of a topic's history.
type Reading = durable.Reading

// ErrNotRetained means that a topic keeps no finished messages to read or deliver again.
var ErrNotRetained = durable.ErrNotRetained

// ErrWouldSkip means that a replay with KeepWaiting would drop waiting messages.
var ErrWouldSkip = durable.ErrWouldSkip

// Replay moves a channel to a point in the history of its topic.
type Replay struct {
	Topic, Channel string

	// From is the point to move to, in a form that journal.ParsePoint reads.
	From string

	// Preview reports the effect, and changes nothing.
	Preview bool

	// New restricts the replay to the nodes that lack the channel.
	New bool

	// KeepWaiting refuses to skip waiting messages, unless From is the end, which asks for just that.
	// A node of release 1.2 ignores it.
	KeepWaiting bool
}

// mode returns what the replay may change on its way to a point.
func (r *Replay) mode(to journal.Point) durable.ReplayMode {
	switch {
	case r.Preview:
		return durable.Preview
	case r.KeepWaiting && !to.End:
		return durable.KeepWaiting
	}
	return durable.SkipWaiting
}

const (
	// historyTimeout limits a replay or read. It leaves time to find the position on disk, and for
	// failovers.
	historyTimeout = 10 * time.Second

	// lastRound is the last part of historyTimeout, in which no further round begins.
	lastRound = time.Second

	// skipCheckTimeout limits the preview before a replay with KeepWaiting. A node that takes longer
	// still refuses its own part.
	skipCheckTimeout = 2 * time.Second
)

// answerHistory serves a node's request to replay a channel or to read a topic's retained messages, from the journals
// that this node leads. Errors travel inside the answer.
func (in *Inspector) answerHistory(_ context.Context, q question) (a answer, _ error) {
	// The asker retries journals that are in a.Copies but in nobody's a.Journals. The replicas are listed first, so that
	// this includes a journal whose leader changes during the call.
	began := time.Now()
	a.Copies = in.o.Copies(q.Topic)
	var skip []string
	for _, name := range q.Without {
		skip = append(skip, in.localName(name))
	}
	var err error
	switch t := in.o.Broker.FindTopic(q.Topic); {
	case t == nil:
		err = queue.ErrTopicNotFound
	case q.Replay != nil:
		err = durable.Of(t).OnAll(func() error { return in.replayHere(t, q, skip, &a) })
	case q.Reading != nil:
		r := *q.Reading
		r.Places = map[string]uint64{}
		for name, next := range q.Reading.Places {
			r.Places[in.localName(name)] = next
		}
		a.Pages, err = durable.Of(t).History(r, skip...)
		for i := range a.Pages {
			a.Journals = append(a.Journals, a.Pages[i].Journal)
			a.Pages[i].Journal = in.meshName(a.Pages[i].Journal)
		}
	}
	for i := range a.Journals {
		a.Journals[i] = in.meshName(a.Journals[i])
	}
	a.Others = in.listOtherJournals([]string{q.Topic}, a.Copies, began)
	a.Unknown, a.NotRetained = errors.Is(err, queue.ErrTopicNotFound), errors.Is(err, ErrNotRetained)
	if err != nil {
		a.Error = err.Error()
	}
	if err != nil && !a.Unknown && !a.NotRetained && !errors.Is(err, ErrWouldSkip) {
		in.o.Log.Error("failed to read or replay topic history", "topic", q.Topic, "err", err)
	}
	return a, nil
}

var (
	errNodeDown = errors.New("the node is away: replay again when it is back")
	errNoLeader = errors.New("no node has taken over its replicated messages yet: replay again")
)

// askHolders sends a replay or read request to all nodes that have the topic, or to this one alone, and calls take with
// each answer. It retries for journals in a failover. It returns an error for each node whose messages were left out.
func (in *Inspector) askHolders(ctx context.Context, q question, alone bool, take func(peers.Member, answer)) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	began, limits := time.Now(), in.o.Policies().For(q.Topic)
	someRetainNothing, someSucceeded := false, false
	hasNoHistory := func() bool { return someRetainNothing && !someSucceeded && !limits.Retains() }
	covered := peers.Cover(ctx, began.Add(historyTimeout-lastRound), func(c *peers.Coverage) (mayRetry bool) {
		q.Waited, q.Without = time.Since(began), c.Claims.Journals() // a replay must not move a journal twice
		holders := in.o.Peers.Holders(q.Topic).Where(func(m peers.Member) bool { return m.Self || !alone })
		lacksTopic := func(m peers.Member) bool {
			_, hasIt := holders.Find(m.ID)
			return !hasIt
		}
		// Only their replicas may tell of a journal that has got the topic beyond a partition.
		others := in.o.Peers.Members().Where(func(m peers.Member) bool { return !alone && limits.Replicas > 1 && !m.NoReplicas && lacksTopic(m) })
		answers, missing := in.historyCall.AskAll(ctx, in.o.Peers, slices.Concat(holders, others), q)
		lacksMembers := len(missing) > 0
		c.Missing = slices.DeleteFunc(missing, func(m peers.Absence) bool { return lacksTopic(m.Member) })
		for _, a := range answers {
			take(a.From, a.Value)
			journals, copies := in.withOtherJournals(a.Value.Journals, a.Value.Copies, a.Value.Others, lacksMembers)
			c.Add(a.From, slices.DeleteFunc(journals, c.Claims.Has), copies) // a journal is done with its first answer
			someRetainNothing = someRetainNothing || a.Value.NotRetained
			someSucceeded = someSucceeded || a.Value.Error == ""
		}
		return !alone && !hasNoHistory()
	})
	if alone || hasNoHistory() { // then no other node has anything to add
		return map[string]error{}
	}
	return in.uncovered(covered, q.Topic)
}

// uncovered returns, by node name, why a replay or read has missed retained messages of a topic. c says which nodes and
// journals gave no answer. A silent node is no error if other nodes have replicas of all its messages.
func (in *Inspector) uncovered(c *peers.Coverage, topic string) map[string]error {
	missing := map[string]error{}
	for _, m := range c.Missing {
		switch {
		case !in.lastKnown(m).mayHaveUnreplicated(topic, in.o.PolicyOf(topic), c): // its replicas stand in for it
		case errors.Is(m.Why, peers.ErrDown):
			missing[m.Name] = errNodeDown
		default:
			missing[m.Name] = fmt.Errorf("the node %w: replay again when it is back", m.Why)
		}
	}
	for _, name := range c.Unanswered() {
		missing[name] = errNoLeader
	}
	return missing
}

// Replay moves a channel to a point among its topic's retained messages, like an offset reset, and creates it where it
// is missing. It asks all nodes with the topic, or this one alone; each resolves the point by its own clock. Errors of
// single nodes are in the result. It returns ErrWouldSkip before any node has moved the channel.
func (in *Inspector) Replay(ctx context.Context, r Replay, alone bool) (*api.Replay, error) {
	point, err := journal.ParsePoint(r.From, time.Now())
	if err != nil {
		return nil, err
	}
	if isStart := point == (journal.Point{}); r.mode(point) == durable.KeepWaiting && !isStart {
		if skipped := in.countSkipped(ctx, r, alone); skipped > 0 {
			return nil, fmt.Errorf("%w (%s): begin earlier, or add skip=true", ErrWouldSkip, typed.Grouped(skipped))
		}
	}
	return in.replayOnHolders(ctx, r, alone)
}

// countSkipped returns how many waiting messages a replay would skip on the nodes that answer at once.
func (in *Inspector) countSkipped(ctx context.Context, r Replay, alone bool) int64 {
	ctx, cancel := context.WithTimeout(ctx, skipCheckTimeout)
	defer cancel()
	r.Preview = true
	preview, err := in.replayOnHolders(ctx, r, alone)
	if err != nil { // the replay itself reports it
		return 0
	}
	return preview.Skipped
}

// replayOnHolders sends a replay to the nodes of its topic, and adds up their answers.
func (in *Inspector) replayOnHolders(ctx context.Context, r Replay, alone bool) (*api.Replay, error) {
	all, err := map[string]*api.ReplayNode{}, queue.ErrTopicNotFound
	missing := in.askHolders(ctx, question{Topic: r.Topic, Replay: &r}, alone, func(h peers.Member, a answer) {
		one := all[h.Name]
		switch {
		case a.Unknown:
			return
		case a.NotRetained:
			err = ErrNotRetained
			return
		case one == nil:
			one = &api.ReplayNode{Node: h.Name}
			all[h.Name] = one
		}
		one.Again += a.Moved.Again
		one.Skipped += a.Moved.Skipped
		one.Created = one.Created || a.Created
		one.Error = a.Error
		if a.Created { // a retry for the remaining journals must not skip the channel that was just created
			r.New = false
		}
	})
	for name, failed := range missing {
		if all[name] == nil {
			all[name] = &api.ReplayNode{Node: name}
		}
		all[name].Error = failed.Error()
	}
	if len(all) == 0 {
		return nil, err
	}
	sum := &api.Replay{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		sum.Nodes = append(sum.Nodes, *all[name])
		sum.Again += all[name].Again
		sum.Skipped += all[name].Skipped
	}
	return sum, nil
}

// replayHere moves a channel to the replay's point in this node's journals, except those in skip, and reports the
// effect in a. It creates a missing channel. A relative point such as "1h" counts from the first attempt.
func (in *Inspector) replayHere(t *queue.Topic, q question, skip []string, a *answer) error {
	r := q.Replay
	point, err := journal.ParsePoint(r.From, t.Clock().Time().Add(-q.Waited))
	if err != nil {
		return err
	}
	c := t.FindChannel(r.Channel)
	if c != nil && r.New { // r.New leaves an existing channel alone, but the answer must still name its journals
		_, a.Journals, _ = durable.Of(t).Replay(c, point, durable.Preview, skip...)
		return nil
	}
	mode := r.mode(point)
	if c == nil {
		a.Created = true
		if a.Moved, a.Journals, err = durable.Of(t).PreviewNew(point, skip...); err != nil || r.Preview {
			return err
		}
		if mode == durable.KeepWaiting && a.Moved.Skipped > 0 {
			a.Created, a.Moved = false, journal.Moved{}
			return ErrWouldSkip
		}
		mode = durable.SkipWaiting // a policy may let the channel begin earlier, but nobody waits for those messages
		if c, err = t.Channel(r.Channel); err != nil {
			return err
		}
		in.o.Created(r.Topic)
	}
	moved, journals, err := durable.Of(t).Replay(c, point, mode, skip...)
	a.Journals = journals
	if !a.Created { // a new channel keeps the count from PreviewNew
		a.Moved = moved
	}
	if err == nil && !r.Preview {
		in.o.Log.Info("channel moved", "topic", r.Topic, "channel", r.Channel, "from", r.From, "again", a.Moved.Again, "skipped", a.Moved.Skipped)
	}
	return err
}

// RetainedMessage is a message of a topic's history.
type RetainedMessage struct {
	message.Message

	// Node is the TCP address of the node that has the message.
	Node string
}

// Page is a part of a topic's history, in the order of the timestamps.
type Page struct {
	Messages []RetainedMessage

	// Places holds, by journal, the position at which the next page begins. Pass it as Reading.Places.
	Places map[string]uint64

	// More is set if there are later messages.
	More bool

	// Missing names the nodes whose messages no answer has covered.
	Missing []string
}

// History reads a page of a topic's retained messages from all nodes, or from this one alone.
func (in *Inspector) History(ctx context.Context, topic string, r Reading, alone bool) (Page, error) {
	// For each journal, pages has its page and nodes has the address of the sender.
	pages, nodes := map[string]durable.Page{}, map[string]string{}
	answered := map[string]string{} // the error, or "", of each node that retains the topic
	whyNone := queue.ErrTopicNotFound
	missing := in.askHolders(ctx, question{Topic: topic, Reading: &r}, alone, func(h peers.Member, a answer) {
		switch {
		case a.NotRetained:
			whyNone = ErrNotRetained
		case !a.Unknown:
			answered[h.Name] = a.Error
		}
		for _, p := range a.Pages {
			// A stale leader may answer for the same journal, so keep the page that reaches further.
			if known, found := pages[p.Journal]; !found || known.Next < p.Next {
				pages[p.Journal] = p
				nodes[p.Journal] = h.Producer().RemoteAddress
			}
		}
	})
	for name, failed := range answered {
		if failed != "" {
			missing[name] = errors.New(failed)
		}
	}
	if len(answered)+len(missing) == 0 {
		return Page{}, whyNone
	}
	all := joinPages(pages, nodes, r.Most)
	for name, position := range r.Places { // journals that gave no page keep their position
		if _, found := all.Places[name]; !found {
			all.Places[name] = position
		}
	}
	all.Missing = slices.Sorted(maps.Keys(missing))
	return all, nil
}

// joinPages merges the pages of several journals by timestamp into one of at most limit messages, with the position to
// resume each journal at. It stops at the end of any page whose journal has more, because those unread messages may
// come next.
func joinPages(pages map[string]durable.Page, nodes map[string]string, limit int) Page {
	type candidate struct {
		// at is the highest timestamp in the journal's page up to this message, so that sorting by it
		// keeps the journal's order.
		at      int64
		journal string
		i       int
	}
	var all []candidate
	cutoff := int64(math.MaxInt64)
	joined := Page{Places: map[string]uint64{}}
	for name, p := range pages {
		at := int64(0)
		for i := range p.Messages {
			at = max(at, p.Messages[i].Timestamp)
			all = append(all, candidate{at, name, i})
		}
		if joined.Places[name] = p.Next; p.More {
			joined.More, cutoff = true, min(cutoff, at)
		}
	}
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.journal, b.journal), cmp.Compare(a.i, b.i))
	})
	for n, c := range all {
		if p := pages[c.journal]; n < limit && c.at <= cutoff {
			joined.Messages = append(joined.Messages, RetainedMessage{p.Messages[c.i], nodes[c.journal]})
		} else {
			joined.More = true
			joined.Places[c.journal] = min(joined.Places[c.journal], p.Numbers[c.i])
		}
	}
	slices.SortStableFunc(joined.Messages, func(a, b RetainedMessage) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	return joined
}
