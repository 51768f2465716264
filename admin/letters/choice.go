package letters

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Queue is a queue of one node in which dead letters wait.
type Queue struct {
	node, address, topic, channel string

	// origin is the channel to which they are sent back, if the choice is split by that.
	origin api.QueueName
}

// NodeAmong returns the address of the queue's node, or its name if another node has that address too. addresses has the
// HTTP address for each name.
func (q Queue) NodeAmong(addresses map[string]string) string {
	for name, address := range addresses {
		if name != q.node && address == q.address {
			return q.node
		}
	}
	return cmp.Or(q.address, q.node)
}

// Identity identifies a dead letter on any node. It has the time too, because two letters may share an id.
type Identity struct {
	topic, id string
	time      int64
}

// IdentityOf returns the identity of a letter.
func IdentityOf(m *api.FoundMessage) Identity {
	return Identity{m.Topic, m.ID, m.Timestamp.UnixNano()}
}

// Choice holds the letters to send back or drop. They are chosen first and then taken by Identity, so that a user agrees to a number, and
// a letter that fails again meanwhile is not taken twice.
type Choice struct {
	// Skipped counts the letters that cannot be taken, by reason.
	Skipped map[string]int64

	// Origins holds the topics that get letters back.
	Origins map[string]bool

	// Plan says what a drop takes away.
	Plan api.Plan

	sendBack bool
	letters  map[Identity]bool

	// inQueue lists the letters of each queue, once for each copy there.
	inQueue map[Queue][]Identity

	// splitsByOrigin gives each channel an action of its own, which is slower. Repeats need that: a node that fails
	// for one channel also keeps the letters that it has just sent to another, and would send them each time.
	splitsByOrigin bool
}

// NewChoice returns an empty choice of letters to send back or, without sendBack, to drop.
func NewChoice(sendBack bool) *Choice {
	return &Choice{
		sendBack: sendBack, inQueue: map[Queue][]Identity{}, letters: map[Identity]bool{},
		Skipped: map[string]int64{}, Origins: map[string]bool{},
	}
}

// Count returns the number of chosen letters.
func (ch *Choice) Count() int64 { return int64(len(ch.letters)) }

func (ch *Choice) countSkipped() (n int64) {
	for _, some := range ch.Skipped {
		n += some
	}
	return n
}

// Add selects a letter or, if it cannot be sent back or dropped, counts the reason.
func (ch *Choice) Add(m *api.FoundMessage) error {
	waiting := slices.DeleteFunc(m.Places, func(p api.Location) bool { return p.State != api.Waiting || names.Ephemeral(p.Channel) })
	var channels []string
	for _, p := range waiting {
		if !slices.Contains(channels, p.Channel) {
			channels = append(channels, p.Channel)
		}
	}
	switch {
	case len(channels) > 1:
		return &SeveralChannelsError{m.Topic, channels}
	case len(waiting) == 0:
		ch.Skipped["a consumer of the dead-letter topic has or has deferred them"]++
	case ch.sendBack && m.Letter == nil:
		ch.Skipped["their origin is not known"]++
	case ch.sendBack && (names.Ephemeral(m.Letter.Topic) || names.Ephemeral(m.Letter.Channel)):
		ch.Skipped["they come from an ephemeral channel"]++
	default:
		ch.letters[IdentityOf(m)] = true
		var origin api.QueueName
		if ch.splitsByOrigin {
			origin = api.QueueName{Topic: m.Letter.Topic, Channel: m.Letter.Channel}
		}
		if ch.sendBack {
			ch.Origins[m.Letter.Topic] = true
		} else {
			ch.Plan.AddDrop(api.Drop{Topic: m.Topic, Channel: waiting[0].Channel, State: api.Dead, Messages: 1})
		}
		for _, p := range waiting {
			q := Queue{p.Node, p.Address, m.Topic, p.Channel, origin}
			ch.inQueue[q] = append(ch.inQueue[q], IdentityOf(m))
		}
	}
	return nil
}

// SeveralChannelsError means that a letter waits in several channels of its dead-letter topic. The user must choose one,
// or it would be sent back once for each.
type SeveralChannelsError struct {
	Topic    string
	Channels []string
}

func (e *SeveralChannelsError) Error() string {
	return "letters wait in several channels of " + e.Topic
}

func (ch *Choice) kind() admin.Kind {
	if ch.sendBack {
		return admin.SendBack
	}
	return admin.DropWaiting
}

// Needs returns the rights to the queues in which the chosen letters wait.
func (ch *Choice) Needs() (all []access.Need) {
	for q := range ch.inQueue {
		all = append(all, ch.kind().Need(q.topic, q.channel))
	}
	return all
}

// Done returns "sent back" or "dropped".
func (ch *Choice) Done() string {
	if ch.sendBack {
		return "sent back"
	}
	return "dropped"
}

// Obstacles says in words which letters are skipped.
func (ch *Choice) Obstacles() (all []string) {
	for _, why := range slices.Sorted(maps.Keys(ch.Skipped)) {
		all = append(all, admin.Plural(ch.Skipped[why], "letter")+" cannot be "+ch.Done()+": "+why)
	}
	return all
}

// The pause before letters are sought again doubles between these two. Together the pauses outlast an election.
const (
	firstPause = 125 * time.Millisecond
	lastPause  = 4 * time.Second
)

// Apply takes the chosen letters out of their queues, and returns how many. If a journal changes its leader meanwhile,
// its letters fail or move to another node, so Apply finds those again with search.
func (ch *Choice) Apply(ctx context.Context, perform Perform, search Search) (n int64, _ error) {
	for pause := firstPause; ; pause *= 2 {
		taken, mayRepeat, failed := ch.take(perform)
		n += taken
		if taken >= ch.Count() || !mayRepeat || pause > lastPause || !sleep.For(ctx, pause) {
			return n, failed
		}
		rest, err := ch.remaining(search)
		if err != nil { // a letter that was not found may still be there
			return n, errors.Join(failed, err)
		}
		if failed != nil { // a node that fails does not say how many it had taken
			n += max(ch.Count()-taken-rest.Count()-rest.countSkipped(), 0)
		}
		ch = rest
	}
}

// Perform runs an action on the node of a queue. It returns an error if that node fails.
type Perform func(Queue, admin.Action) (admin.Result, error)

// Search calls use with each chosen letter that is still in a queue, and may pass other letters too. It returns an error
// if it may have missed a letter.
type Search func(use func(*api.FoundMessage) error) error

// remaining returns the chosen letters that search still finds, in their present queues.
func (ch *Choice) remaining(search Search) (*Choice, error) {
	rest := NewChoice(ch.sendBack)
	rest.splitsByOrigin = ch.sendBack
	return rest, search(func(m *api.FoundMessage) error {
		if !ch.letters[IdentityOf(m)] {
			return nil
		}
		return rest.Add(m)
	})
}

// take asks each node once for its letters. A node that fails does not stop the others. mayRepeat is false if a
// failure is not one that a change of leader causes.
func (ch *Choice) take(perform Perform) (n int64, mayRepeat bool, failed error) {
	mayRepeat = true
	for q, letters := range ch.inQueue {
		act := admin.Action{Kind: ch.kind(), Topic: q.topic, Channel: q.channel}
		for _, l := range letters {
			act.IDs, act.Timestamps = append(act.IDs, l.id), append(act.Timestamps, time.Unix(0, l.time).UTC())
		}
		for _, part := range admin.SplitByIDs(act) {
			r, err := perform(q, part)
			n += r.Messages()
			if err != nil {
				failed = errors.Join(failed, err)
				mayRepeat = mayRepeat && slices.ContainsFunc(r.Nodes, isUnavailable)
				break
			}
		}
	}
	return n, mayRepeat, failed
}

// isUnavailable reports whether a node that has failed gave no answer, or says that it stops or has no quorum.
// The only conflict that a drop or send-back can meet is BUSY.
func isUnavailable(r admin.NodeResult) bool {
	return r.Status == 0 || r.Status == http.StatusServiceUnavailable || r.Status == http.StatusConflict
}
