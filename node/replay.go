package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// The history of a topic is in the journals of several nodes. To read it, or to move a channel in it, a node asks all nodes that have
// the topic, itself included. Each answers for the journals that it leads. If no node answers for a replicated journal, a takeover is
// under way, so the nodes are asked again for that journal only.

// Reading asks for a part of a topic's history.
type Reading = durable.Reading

// ErrNotRetained means that a topic keeps no finished messages to read or deliver again.
var ErrNotRetained = durable.ErrNotRetained

// Replay moves a channel to a point in the history of its topic.
type Replay struct {
	Topic, Channel string
	From           string // as journal.ParsePoint reads it
	Preview        bool   // only report the effect
	New            bool   // only where the channel is missing
}

// Copy is a replicated journal of which a node has a copy. It travels in a roundAnswer.
type Copy struct {
	Journal string `json:"Journal"`
	Owner   string `json:"Owner"` // name of a node; empty if it is gone for good
	Led     bool   `json:"Led"`   // it has a leader, or soon will, because most of its copies are on live nodes
}

const (
	historyPurpose   = "history"
	historyTimeout   = 10 * time.Second // for nodes to find the place on their disks, and for takeovers
	historyRetry     = 50 * time.Millisecond
	livenessInterval = 100 * time.Millisecond
)

// question is a request to other nodes: to move a channel, or to read a page. replay_wire.go has its format.
type question struct {
	Topic   string
	Replay  *Replay
	Reading *Reading
	Without []string      // journals to skip, because they were already answered for
	Waited  time.Duration // since the first attempt
}

type answer struct {
	Journals []string // that this answer covers
	Copies   []Copy   // with messages of the topic

	Moved   journal.Moved
	Created bool
	Pages   []durable.Page

	Unknown, NotRetained bool
	Error                string
}

func (a *answer) err() error {
	switch {
	case a.Unknown:
		return queue.ErrTopicNotFound
	case a.NotRetained:
		return ErrNotRetained
	case a.Error != "":
		return errors.New(a.Error)
	}
	return nil
}

// RunHistory answers other nodes until ctx is done.
func (n *Node) RunHistory(ctx context.Context) error {
	if n.o.Streams == nil {
		return nil
	}
	serveStreams(ctx, n.o.Streams.StreamListener(historyPurpose), func(conn net.Conn) {
		if q, err := readQuestion(conn); err == nil {
			a := n.answerHistory(q)
			_ = a.write(conn) // fails only if the other node is gone
		}
	})
	return nil
}

// answerHistory answers for the journals that this node leads.
func (n *Node) answerHistory(q question) (a answer) {
	if n.o.Copies != nil {
		a.Copies = n.o.Copies(q.Topic) // first, so that a journal whose leader changes now is asked for again
	}
	var without []string
	for _, name := range q.Without {
		without = append(without, n.localName(name))
	}
	var err error
	switch t := n.broker.FindTopic(q.Topic); {
	case t == nil:
		err = queue.ErrTopicNotFound
	case q.Replay != nil:
		err = n.replayHere(t, q, without, &a)
	case q.Reading != nil:
		r := *q.Reading
		r.Places = map[string]uint64{}
		for name, next := range q.Reading.Places {
			r.Places[n.localName(name)] = next
		}
		a.Pages, err = durable.Of(t).History(r, without...)
		for i := range a.Pages {
			a.Journals = append(a.Journals, a.Pages[i].Journal)
			a.Pages[i].Journal = n.meshName(a.Pages[i].Journal)
		}
	}
	for i := range a.Journals {
		a.Journals[i] = n.meshName(a.Journals[i])
	}
	a.Unknown, a.NotRetained = errors.Is(err, queue.ErrTopicNotFound), errors.Is(err, ErrNotRetained)
	if err != nil {
		a.Error = err.Error()
	}
	if err != nil && !a.Unknown && !a.NotRetained {
		n.o.Log.Error("failed to read or replay topic history", "topic", q.Topic, "err", err)
	}
	return a
}

// meshName returns a name for a journal that is unique in the mesh. localName reverses it.
func (n *Node) meshName(name string) string {
	if durable.OnlyHere(name) {
		return name + "@" + n.registry.ID()
	}
	return name
}

func (n *Node) localName(name string) string {
	return strings.TrimSuffix(name, "@"+n.registry.ID())
}

var (
	errNodeDown = errors.New("the node is away: replay again when it is back")
	errNoLeader = errors.New("no node has taken over its replicated messages yet: replay again")
)

// askAll sends q to all nodes that have the topic and calls take with each answer. It returns the errors, by node name, for messages that
// no answer covered.
func (n *Node) askAll(ctx context.Context, q question, take func(registry.DocumentStatus, answer)) (missing map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	began, copies := time.Now(), map[string]Copy{}
	for {
		q.Waited = time.Since(began)
		holders := n.registry.Holders(q.Topic)
		if isAlone(ctx) {
			holders = slices.DeleteFunc(holders, func(h registry.DocumentStatus) bool { return h.Owner != n.registry.ID() })
		}
		answers, errs := make([]answer, len(holders)), make([]error, len(holders))
		var calls sync.WaitGroup
		for i, h := range holders {
			calls.Go(func() { answers[i], errs[i] = n.askNode(ctx, h, q) })
		}
		calls.Wait()
		missing = map[string]error{}
		refused, others := false, false
		for i, h := range holders {
			if errs[i] != nil {
				missing[h.Node.Name] = errs[i]
				continue
			}
			take(h, answers[i])
			refused, others = refused || answers[i].NotRetained, others || answers[i].err() == nil
			q.Without = append(q.Without, answers[i].Journals...)
			for _, c := range answers[i].Copies {
				copies[c.Journal] = c
			}
		}
		if isAlone(ctx) {
			return missing
		}
		if refused && !others { // no node retains the topic, so there is nothing to wait for
			return map[string]error{}
		}
		answered := func(c Copy) bool { return slices.Contains(q.Without, c.Journal) }
		for _, c := range copies {
			if answered(c) && n.Policies().For(q.Topic).Replicas > 1 { // its owner may be away, but the answer covers all its messages
				delete(missing, c.Owner)
			}
		}
		wait := false
		for _, c := range copies {
			if !answered(c) {
				wait = wait || c.Led
				missing[cmp.Or(c.Owner, "a removed node")] = errNoLeader
			}
		}
		if !wait || ctx.Err() != nil {
			return missing
		}
		sleep.For(ctx, historyRetry)
	}
}

// askNode sends q to one node. It gives up when the node counts as dead, so that a hung node does not block the request.
func (n *Node) askNode(ctx context.Context, h registry.DocumentStatus, q question) (a answer, err error) {
	switch {
	case h.Owner == n.registry.ID():
		return n.answerHistory(q), nil
	case !h.Alive || n.o.Streams == nil:
		return a, errNodeDown
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for slices.ContainsFunc(n.registry.Holders(q.Topic), func(now registry.DocumentStatus) bool { return now.Owner == h.Owner && now.Alive }) {
			if !sleep.For(ctx, livenessInterval) {
				return
			}
		}
	}()
	conn, err := n.o.Streams.DialStream(ctx, h.Owner, historyPurpose)
	if err == nil {
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		defer func() { _ = conn.Close() }()
		err = q.write(conn)
	}
	if err == nil {
		a, err = readAnswer(conn, maxHistoryAnswer+n.o.MaxMsgSize)
	}
	if err != nil {
		return a, fmt.Errorf("the node does not answer: replay again when it is back (%w)", err)
	}
	return a, nil
}

// Replay moves a channel on all nodes that have its topic, at the same time, and creates it where it is missing. Each node resolves
// the point by its own clock. Errors of single nodes are in the result.
func (n *Node) Replay(ctx context.Context, r Replay) (*api.Replay, error) {
	if _, err := journal.ParsePoint(r.From, time.Now()); err != nil {
		return nil, err
	}
	all, err := map[string]*api.ReplayNode{}, queue.ErrTopicNotFound
	missing := n.askAll(ctx, question{Topic: r.Topic, Replay: &r}, func(h registry.DocumentStatus, a answer) {
		one := all[h.Node.Name]
		if failed := a.err(); errors.Is(failed, queue.ErrTopicNotFound) {
			return
		} else if errors.Is(failed, ErrNotRetained) {
			err = failed
			return
		} else if one == nil {
			one = &api.ReplayNode{Node: h.Node.Name}
			all[h.Node.Name] = one
		}
		one.Again += a.Moved.Again
		one.Skipped += a.Moved.Skipped
		one.Created = one.Created || a.Created
		one.Error = a.Error
		if a.Created { // so it is new in the other journals, too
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

// replayHere moves the channel on this node, in all journals except those in without.
func (n *Node) replayHere(t *queue.Topic, q question, without []string, a *answer) error {
	r := q.Replay
	point, err := journal.ParsePoint(r.From, time.Now().Add(-q.Waited))
	if err != nil {
		return err
	}
	c := t.FindChannel(r.Channel)
	if c != nil && r.New {
		_, a.Journals, _ = durable.Of(t).Replay(c, point, true, without...)
		return nil
	}
	if c == nil {
		a.Created = true
		if a.Moved, a.Journals, err = durable.Of(t).PreviewNew(point, without...); err != nil || r.Preview {
			return err
		}
		if c, err = t.Channel(r.Channel); err != nil {
			return err
		}
		n.register(r.Topic)
	}
	moved, journals, err := durable.Of(t).Replay(c, point, r.Preview, without...)
	if a.Journals = journals; !a.Created {
		a.Moved = moved
	}
	if err == nil && !r.Preview {
		n.o.Log.Info("channel moved", "topic", r.Topic, "channel", r.Channel, "from", r.From, "again", a.Moved.Again, "skipped", a.Moved.Skipped)
	}
	return err
}

// RetainedMessage is a message of a topic's history.
type RetainedMessage struct {
	message.Message
	Node string // TCP address of the node that has it
}

// Page is a part of a topic's history, in the order of the timestamps.
type Page struct {
	Messages []RetainedMessage
	Places   map[string]uint64 // next position in each journal
	More     bool              // there are later messages
	Missing  []string          // nodes whose messages no answer covered
}

// History reads a page of a topic's retained messages from all nodes.
func (n *Node) History(ctx context.Context, topic string, r Reading) (Page, error) {
	pages, nodes := map[string]durable.Page{}, map[string]string{}
	err, answered := queue.ErrTopicNotFound, map[string]error{}
	missing := n.askAll(ctx, question{Topic: topic, Reading: &r}, func(h registry.DocumentStatus, a answer) {
		switch failed := a.err(); {
		case errors.Is(failed, ErrNotRetained):
			err = failed
		case !errors.Is(failed, queue.ErrTopicNotFound):
			answered[h.Node.Name] = failed
		}
		for _, p := range a.Pages {
			if known, found := pages[p.Journal]; !found || known.Next < p.Next { // a node that was cut off may not know yet that another one leads
				pages[p.Journal] = p
				nodes[p.Journal] = h.Node.Producer().RemoteAddress
			}
		}
	})
	for name, failed := range answered {
		if failed != nil {
			missing[name] = failed
		}
	}
	if len(answered)+len(missing) == 0 {
		return Page{}, err
	}
	all := joinPages(pages, nodes, r.Most)
	for name, place := range r.Places { // of journals that are missing
		if _, found := all.Places[name]; !found {
			all.Places[name] = place
		}
	}
	all.Missing = slices.Sorted(maps.Keys(missing))
	return all, nil
}

// joinPages merges the pages of several journals by timestamp. If a journal has more messages, the result ends with its page, to keep
// the order.
func joinPages(pages map[string]durable.Page, nodes map[string]string, most int) Page {
	type candidate struct {
		at      int64 // timestamp, or that of an earlier message in the journal if it is higher: the journal's order stays
		journal string
		i       int
	}
	var all []candidate
	last := int64(math.MaxInt64)
	joined := Page{Places: map[string]uint64{}}
	for name, p := range pages {
		at := int64(0)
		for i := range p.Messages {
			at = max(at, p.Messages[i].Timestamp)
			all = append(all, candidate{at, name, i})
		}
		if joined.Places[name] = p.Next; p.More {
			joined.More, last = true, min(last, at)
		}
	}
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.journal, b.journal), cmp.Compare(a.i, b.i))
	})
	for n, c := range all {
		if p := pages[c.journal]; n < most && c.at <= last {
			joined.Messages = append(joined.Messages, RetainedMessage{p.Messages[c.i], nodes[c.journal]})
		} else {
			joined.More = true
			joined.Places[c.journal] = min(joined.Places[c.journal], p.Numbers[c.i])
		}
	}
	slices.SortStableFunc(joined.Messages, func(a, b RetainedMessage) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	return joined
}
