package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A topic without replace or unique has no index of its jobs, so finding or cancelling one takes a search. A search can
// miss a message that moves. So "none" counts only between two censuses that show that nothing has moved.

// ByField names the unfinished jobs of a topic that have a value in a JSON field.
type ByField struct {
	Topic, Field, Value string

	// Hides reports whether the user must not get a message, given its origin if it is a dead letter.
	Hides func(*api.Letter) bool
}

var (
	// ErrInvalidField means that a ByField names no JSON field, or has a value that does not fit it.
	ErrInvalidField = errors.New("name a JSON field, such as /id")

	// ErrIncomplete means that a job may exist, although it was not found or not removed.
	ErrIncomplete = errors.New("the job may be elsewhere")
)

const (
	// jobsPerDrop is the number of ids at which a search pauses for their removal.
	jobsPerDrop = 1000

	// unsettledPause is the time between two tries while messages move.
	unsettledPause = 200 * time.Millisecond
)

// DropCall makes a node drop messages from a topic and all its channels.
var DropCall = peers.Call[dropQuestion, dropAnswer]{
	Name: "drop-jobs", CallOptions: peers.CallOptions{Timeout: roundTimeout},
	Question: peers.JSON[dropQuestion](256 << 10), Answer: peers.JSON[dropAnswer](4 << 10),
}

type dropQuestion struct {
	Topic      string       `json:"topic"`
	IDs        []message.ID `json:"ids"`
	Timestamps []int64      `json:"timestamps"`
	Interrupt  bool         `json:"interrupt,omitempty"`
}

type dropAnswer struct {
	Result message.Cancellation `json:"result"`

	// Error says why some of the messages may be left. It continues a sentence that begins with the node's name.
	Error string `json:"error,omitempty"`
}

// FindByField returns the latest of the jobs, or nil if there is certainly none.
func (in *Inspector) FindByField(ctx context.Context, by ByField) (latest *search.Hit, _ error) {
	err := in.searchField(ctx, by, false, func(hits []search.Hit) (bool, error) {
		latest = &hits[len(hits)-1]
		return true, nil
	})
	return latest, err
}

// CancelByField removes the jobs from all channels, as a drop does. After an error, some may be gone.
func (in *Inspector) CancelByField(ctx context.Context, by ByField, interrupt bool) (result message.Cancellation, _ error) {
	if !in.o.Peers.AllDropJobs() {
		return result, fmt.Errorf("a cancel by a field %w", queue.ErrNeedsUpgrade)
	}
	err := in.searchField(ctx, by, true, func(hits []search.Hit) (bool, error) {
		q, nodes := dropQuestion{Topic: by.Topic, Interrupt: interrupt}, map[string]bool{}
		for _, h := range hits {
			q.IDs, q.Timestamps = append(q.IDs, h.ID), append(q.Timestamps, h.Timestamp)
			for _, at := range h.Places {
				nodes[at.Node] = true
			}
		}
		answers, missing := DropCall.AskAll(ctx, in.o.Peers, in.o.Peers.Members().Where(func(m peers.Member) bool { return nodes[m.Name] }), q)
		var gap string
		for _, m := range missing {
			gap = m.Name + " " + unsearched(m.Why)
		}
		for _, a := range answers {
			if result = max(result, a.Value.Result); a.Value.Error != "" {
				gap = a.From.Name + " " + a.Value.Error
			}
		}
		if gap != "" {
			return false, fmt.Errorf("%w: %s", ErrIncomplete, gap)
		}
		return result != message.NotFound, nil
	})
	return result, err
}

// searchField passes the jobs to use, a page at a time and the oldest first. use reports whether they were still there.
// If none was, searchField succeeds only if it is certain that there is no other.
func (in *Inspector) searchField(ctx context.Context, by ByField, noBodies bool, use func([]search.Hit) (bool, error)) error {
	f, err := field.Parse(by.Field)
	if err != nil || !strings.HasPrefix(by.Field, "/") {
		return ErrInvalidField
	}
	if _, err := f.ParseID(by.Value); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidField, err)
	}
	scope := search.Scope{Topic: by.Topic, States: unfinished, JobFields: []string{f.String()}}
	scope.Dead = slices.Contains(in.o.Policies().DeadLetterTopics(), by.Topic)
	query := search.Query{Scopes: []search.Scope{scope}, Job: []byte(by.Value), NoBodies: noBodies}
	for deadline := time.Now().Add(takeoverWait); ; {
		before := in.Census(ctx, by.Topic, "", time.Now())
		found, gap, err := in.searchOnce(ctx, query, by.Hides, use)
		if found || err != nil {
			return err
		}
		after := in.Census(ctx, by.Topic, "", deadline)
		if gap = cmp.Or(gap, after.Gap); gap == "" {
			if gap = cmp.Or(before.Gap, before.Unsettled, after.Unsettled, whyUnsettled(before.Shares, after.Shares, after.Shares)); gap == "" {
				return nil
			}
		}
		if after.Gap != "" || time.Now().After(deadline) || !sleep.For(ctx, unsettledPause) { // the census has waited for a leader
			return fmt.Errorf("%w: %s", ErrIncomplete, gap)
		}
	}
}

// searchOnce reads all pages of a search. gap says why it may have missed a job.
func (in *Inspector) searchOnce(ctx context.Context, query search.Query, hides func(*api.Letter) bool,
	use func([]search.Hit) (bool, error)) (found bool, gap string, _ error) {
	// What only a listener has is finished.
	isJob := func(at api.Location) bool { return !names.Ephemeral(at.Channel) }
	s := Search{Most: jobsPerDrop, Timeout: roundTimeout}
	for {
		rounds, err := in.newPageSearch(nil, false)
		if err != nil {
			return found, "", err
		}
		page, err := rounds.run(ctx, &s, []search.Query{query})
		if err != nil {
			return found, "", err
		}
		gap = cmp.Or(rounds.firstGap(), gap)
		hits := slices.DeleteFunc(page.Hits, func(h search.Hit) bool { return !slices.ContainsFunc(h.Places, isJob) || hides(h.Letter) })
		if len(hits) > 0 {
			wereThere, err := use(hits)
			if err != nil {
				return found, "", err
			}
			if found = found || wereThere; !wereThere {
				gap = "it has just moved or ended"
			}
		}
		if page.Next == nil {
			return found, gap, nil
		}
		s.Next = page.Next.String()
	}
}

func (in *Inspector) dropHere(_ context.Context, q dropQuestion) (a dropAnswer, _ error) {
	t := in.o.Broker.FindTopic(q.Topic)
	if t == nil || len(q.IDs) == 0 { // a withdrawal without ids would take all messages
		return a, nil
	}
	var err error
	if a.Result, err = in.o.Broker.DropJobs(t, queue.Withdrawal{IDs: q.IDs, Timestamps: q.Timestamps, Interrupt: q.Interrupt}); err != nil {
		in.o.Log.Info("failed to drop a cancelled job", "topic", q.Topic, "err", err)
		a.Error = "cannot drop it now" // the error's own text might reveal a path
	}
	return a, nil
}
