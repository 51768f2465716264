package admin

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// A change of a queue is one action, so it is audited like any other, and never repeated. It goes only to nodes that
// have just answered, because one that hangs would apply it when it wakes up, after later calls.

// QueueChanged is the answer to a change of a queue.
type QueueChanged struct {
	// Count is the number of jobs that were dropped or sent back. It is 0 for a pause or a resume.
	Count int64 `json:"count"`
}

// act performs the call's action on some nodes, unless its caller has gone. After an error nothing has changed.
func (q *queueCall) act(ctx context.Context, kind Kind, on []standing.Share) (*Result, error) {
	if q.a.HasHungUp != nil && q.a.HasHungUp(q.req) { // a node that has just woken up has yet to notice that
		return nil, outOfReach("the caller has gone")
	}
	act := Action{Kind: kind, Topic: q.topic, Channel: q.channel, origin: q.origin}
	for _, s := range on {
		act.Nodes = append(act.Nodes, s.Node)
	}
	r, err := q.a.Do(ctx, act)
	if errors.Is(err, errInvalidNode) {
		return nil, outOfReach("a node has just left")
	}
	return r, asUnchanged(err)
}

// asUnchanged turns a failure that has no status of its own into outOfReach.
func asUnchanged(err error) error {
	if _, hasOwn := errors.AsType[*apiError](err); err == nil || hasOwn {
		return err
	}
	return outOfReach(err.Error())
}

// pause pauses or resumes the channel. It acts even if jobs are out of reach, because that is when it is needed most.
func (q *queueCall) pause(ctx context.Context, kind Kind) (none QueueChanged, _ error) {
	c, err := q.begin(ctx, 0)
	if err != nil {
		return none, err
	}
	switch sum := c.Sum(); {
	case !sum.HasChannel && !q.isKnown():
		return none, q.noChannel(c)
	case kind == UnpauseChannel && sum.TopicPaused:
		return none, errTopicPaused
	}
	r, err := q.act(ctx, kind, []standing.Share{{Node: q.a.Name}}) // this node tells all others
	if err != nil {
		return none, err
	}
	if !r.OK {
		return none, partlyDone(r.Summary)
	}
	doubtAfter := func(patience time.Duration) string {
		c := q.census(ctx, patience)
		i := slices.IndexFunc(c.Shares, func(s standing.Share) bool { return s.HasChannel && s.Paused != (kind == PauseChannel) })
		if i >= 0 {
			return c.Shares[i].Node + " has not applied it"
		}
		c.Unsettled = "" // a pause holds wherever the jobs go
		return doubtIn(c)
	}
	if doubtAfter(0) == "" {
		return none, nil
	}
	if why := doubtAfter(LeaderWait); why != "" {
		return none, partlyDone(actions[kind].done + ", but " + why)
	}
	return none, nil
}

func (q *queueCall) dropWaiting(ctx context.Context, kind Kind) (none QueueChanged, _ error) {
	before, err := q.begin(ctx, LeaderWait)
	if err != nil {
		return none, err
	}
	return q.take(ctx, kind, before, waitingIn(before))
}

func waitingIn(c *standing.Census) int64 {
	sum := c.Sum()
	return sum.InTopic + sum.Waiting
}

// take drops or sends back the waiting jobs that a census has counted. It begins only if all are in reach. If they are
// dead letters, chosen is how many of them it must take.
func (q *queueCall) take(ctx context.Context, kind Kind, before *standing.Census, chosen int64) (none QueueChanged, _ error) {
	if err := q.checkTake(ctx, kind, before); err != nil {
		return none, err
	}
	on := filter(before.Shares, func(s standing.Share) bool { return s.InTopic+s.Waiting > 0 })
	if i := slices.IndexFunc(on, func(s standing.Share) bool { return s.Suspended }); i >= 0 {
		return none, outOfReach(on[i].Node + " is draining or stopping, and still has jobs")
	}
	if len(on) == 0 { // the audit log gets the attempt all the same
		on = filter(before.Shares, func(s standing.Share) bool { return !s.Suspended && (s.HasChannel || q.channel == "") })
	}
	if len(on) == 0 {
		return none, nil
	}
	began := time.Now()
	r, err := q.act(ctx, kind, on)
	if err != nil {
		return none, err
	}
	if !r.OK {
		return none, partlyDone(r.Summary)
	}
	if why := doubtAboutTake(before, q.census(ctx, LeaderWait), began, r.Messages() < chosen); why != "" {
		return none, partlyDone(actions[kind].done + " " + Plural(r.Messages(), "job") + ", but " + why)
	}
	return QueueChanged{Count: r.Messages()}, nil
}

// checkTake returns why a drop or a send-back cannot take exactly the waiting jobs, or nil.
func (q *queueCall) checkTake(ctx context.Context, kind Kind, c *standing.Census) error {
	switch sum, why := c.Sum(), doubtIn(c); {
	case q.channel == "" && !c.HasLetters, q.channel != "" && !sum.HasChannel && !q.isKnown():
		return q.noChannel(c)
	case why != "":
		return outOfReach(why)
	case sum.InTopic == 0:
		return nil
	case q.channel != "" && sum.TopicPaused:
		return errTopicPaused
	case q.channel != "":
		return outOfReach("some jobs have not reached the channel yet")
	case kind == DropWaiting:
		return q.checkNoDelays(ctx)
	}
	return nil
}

// checkNoDelays refuses a drop in a dead-letter topic to which somebody has published a delayed job. Without a channel
// it would go with the letters.
func (q *queueCall) checkNoDelays(ctx context.Context) error {
	var found api.Found
	for {
		search := Query("topic", q.topic, "state", api.Deferred, "max", "1", "no_bodies", "true", "next", found.Next)
		found = api.Found{}
		switch err := q.a.own.lookupd.get(ctx, "/messages/find"+search, &found); {
		case err != nil:
			return outOfReach(err.Error())
		case len(found.Missing) > 0:
			return outOfReach(found.Missing[0].Node + " " + found.Missing[0].Reason)
		case len(found.Messages) > 0:
			return &apiError{http.StatusNotFound, "CHANNEL_NOT_FOUND: " + q.topic + " has delayed jobs, which only a channel keeps apart"}
		case found.Next == "":
			return nil
		}
	}
}

// doubtAboutTake says why jobs that waited before a drop or a send-back may still be there, or returns "". The nodes
// have taken what they had, so any job that waits now is newer, unless it has changed its store or its leader.
func doubtAboutTake(before, after *standing.Census, began time.Time, tookFewer bool) string {
	switch {
	case doubtIn(after) != "" || waitingIn(after) == 0:
		return doubtIn(after)
	case !standing.HaveStayed(before.Shares, after.Shares), after.LedSince.After(began):
		return "others have moved meanwhile, and may remain"
	case before.HasLetters && tookFewer:
		return "others remain, whose origin is unknown or not yours"
	}
	return ""
}
