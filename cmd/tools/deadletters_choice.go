package tools

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// letterQueue is a queue of one node in which dead letters wait.
type letterQueue struct {
	node, address, topic, channel string

	// origin is the channel to which they are sent back, if the choice is split by that.
	origin api.QueueName
}

// nodeAmong returns the address of the queue's node, or its name if another member has that address too.
func (q letterQueue) nodeAmong(members []api.Member) string {
	if slices.ContainsFunc(members, func(m api.Member) bool { return m.Name != q.node && cluster.HTTPOf(&m) == q.address }) {
		return q.node
	}
	return cmp.Or(q.address, q.node)
}

// letterKey identifies a dead letter on any node. Its id alone may be another's too.
type letterKey struct {
	topic, id string
	time      int64
}

func keyOfLetter(m *api.FoundMessage) letterKey {
	return letterKey{m.Topic, m.ID, m.Timestamp.UnixNano()}
}

// letterChoice holds the letters to send back or drop. They are chosen first and then taken by id, so that a user agrees to a number, and
// a letter that fails again meanwhile is not taken twice.
type letterChoice struct {
	sendBack bool
	ids      map[letterQueue][]string
	letters  map[letterKey]bool
	skipped  map[string]int64 // by reason
	origins  map[string]bool  // the topics that get letters back
	plan     api.Plan

	// splitsByOrigin gives each channel an action of its own, which is slower. Repeats need that: a node that fails
	// for one channel also keeps the letters that it has just sent to another, and would send them each time.
	splitsByOrigin bool
}

func newLetterChoice(sendBack bool) *letterChoice {
	return &letterChoice{
		sendBack: sendBack, ids: map[letterQueue][]string{}, letters: map[letterKey]bool{},
		skipped: map[string]int64{}, origins: map[string]bool{},
	}
}

func (ch *letterChoice) count() int64 { return int64(len(ch.letters)) }

func (ch *letterChoice) countSkipped() (n int64) {
	for _, some := range ch.skipped {
		n += some
	}
	return n
}

// add selects a letter or, if it cannot be sent back or dropped, counts the reason.
func (ch *letterChoice) add(m *api.FoundMessage) error {
	waiting := slices.DeleteFunc(m.Places, func(p api.Location) bool { return p.State != api.Waiting || names.Ephemeral(p.Channel) })
	inOtherChannel := func(p api.Location) bool { return p.Channel != waiting[0].Channel }
	switch other := slices.IndexFunc(waiting, inOtherChannel); {
	case other >= 0:
		return cli.WrongUsage("letters wait in several channels of %s: name that topic, and --channel=%s or --channel=%s", m.Topic, waiting[0].Channel, waiting[other].Channel)
	case len(waiting) == 0:
		ch.skipped["a consumer of the dead-letter topic has or has deferred them"]++
	case ch.sendBack && m.Letter == nil:
		ch.skipped["their origin is not known"]++
	case ch.sendBack && (names.Ephemeral(m.Letter.Topic) || names.Ephemeral(m.Letter.Channel)):
		ch.skipped["they come from an ephemeral channel"]++
	default:
		ch.letters[keyOfLetter(m)] = true
		var origin api.QueueName
		if ch.splitsByOrigin {
			origin = api.QueueName{Topic: m.Letter.Topic, Channel: m.Letter.Channel}
		}
		if ch.sendBack {
			ch.origins[m.Letter.Topic] = true
		} else {
			ch.plan.AddDrop(api.Drop{Topic: m.Topic, Channel: waiting[0].Channel, State: api.Dead, Messages: 1})
		}
		for _, p := range waiting {
			q := letterQueue{p.Node, p.Address, m.Topic, p.Channel, origin}
			ch.ids[q] = append(ch.ids[q], m.ID)
		}
	}
	return nil
}

// revivesJobs reports whether any letter returns to a topic with replace. A policy that cannot be read must not hold up
// a send-back.
func (ch *letterChoice) revivesJobs(ctx context.Context, c *cluster.Cluster) bool {
	for topic := range ch.origins {
		if !readableRules(ctx, c, topic).For(topic).Replace.IsZero() {
			return true
		}
	}
	return false
}

// approve asks for the user's consent. A script is warned too before it revives jobs, as in a replay.
func (ch *letterChoice) approve(ctx context.Context, review *cli.Review, std cli.Stdio) (bool, error) {
	if ch.sendBack {
		return review.Decide(ctx, std, "Send them back?", ch.plan)
	}
	return review.Approve(ctx, std, "Drop them?", func() (api.Plan, error) { return ch.plan, nil })
}

// The pause before letters are sought again doubles between these two. Together the pauses outlast an election.
const (
	firstLetterPause = 125 * time.Millisecond
	lastLetterPause  = 4 * time.Second
)

// apply takes the chosen letters out of their queues, and returns how many. If a journal changes its leader meanwhile,
// its letters fail or move to another node, so apply finds those again with search.
func (ch *letterChoice) apply(ctx context.Context, c *cluster.Cluster, search letterSearch) (n int64, _ error) {
	for pause := firstLetterPause; ; pause *= 2 {
		taken, mayRepeat, failed := ch.take(ctx, c)
		n += taken
		if taken >= ch.count() || !mayRepeat || pause > lastLetterPause || !sleep.For(ctx, pause) {
			return n, failed
		}
		rest, err := ch.remaining(search)
		if err != nil { // a letter that was not found may still be there
			return n, errors.Join(failed, err)
		}
		if failed != nil { // a node that fails does not say how many it had taken
			n += max(ch.count()-taken-rest.count()-rest.countSkipped(), 0)
		}
		ch = rest
	}
}

// letterSearch calls use with each of the chosen letters that are left, among others. It fails if it may have missed some.
type letterSearch func(use func(*api.FoundMessage) error) error

// remaining returns the chosen letters that search still finds, in their present queues.
func (ch *letterChoice) remaining(search letterSearch) (*letterChoice, error) {
	rest := newLetterChoice(ch.sendBack)
	rest.splitsByOrigin = ch.sendBack
	return rest, search(func(m *api.FoundMessage) error {
		if !ch.letters[keyOfLetter(m)] {
			return nil
		}
		return rest.add(m)
	})
}

// take asks each node once for its letters. A node that fails does not stop the others. mayRepeat is false if a
// failure is not one that a change of leader causes.
func (ch *letterChoice) take(ctx context.Context, c *cluster.Cluster) (n int64, mayRepeat bool, failed error) {
	mayRepeat = true
	members := c.Members(ctx)
	for q, ids := range ch.ids {
		act := admin.Action{Kind: admin.DropWaiting, Topic: q.topic, Channel: q.channel, Nodes: []string{q.nodeAmong(members)}, IDs: ids}
		if ch.sendBack {
			act.Kind = admin.SendBack
		}
		for _, part := range splitByIDs(act) {
			r, err := perform(ctx, c, part)
			n += countMessages(&r)
			if err != nil {
				failed = errors.Join(failed, err)
				mayRepeat = mayRepeat && slices.ContainsFunc(r.Nodes, isUnavailable)
				break
			}
		}
	}
	return n, mayRepeat, failed
}

// isUnavailable reports whether a node that has failed gave no answer, or says that it stops or has no quorum. Only the
// text of its result tells that.
func isUnavailable(r admin.NodeResult) bool {
	status, hasAnswered := strings.CutPrefix(r.Text, "answered ")
	return !hasAnswered || strings.HasPrefix(status, "503 ") || strings.HasPrefix(status, "409 BUSY")
}
