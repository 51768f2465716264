package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

const (
	// shownErrors is the number of errors that one channel shows.
	shownErrors = 10

	// comparedErrors is the number of distinct errors from which those are chosen.
	comparedErrors = 100

	// channelsWithErrors limits the channels with errors in one listing, because each costs a request
	// to each of its nodes.
	channelsWithErrors = 20
)

// latestErrors returns the latest failures of a channel's messages on all nodes, the newest first. An error may quote a body, so it returns
// none to a user who may not consume the channel. A command has no user here: the nodes check its token.
func (a *Admin) latestErrors(ctx context.Context, s *MeshState, c *ChannelRow) []api.Failure {
	v, hasUser := ctx.Value(visitorKey{}).(visitor)
	forbidden := hasUser && !v.user.May(access.Need{Rights: access.Consume, Topic: c.Topic, Channel: c.Name})
	if forbidden {
		return []api.Failure{}
	}
	var all []api.Failure
	holders := s.members.withQueue(&c.Queue).withoutStock()
	for _, answer := range askAll[api.Failures](ctx, a, holders, "/channel/errors"+Query("topic", c.Topic, "channel", c.Name)).answered() {
		all = append(all, answer.Errors...)
	}
	return mergeFailures(all)
}

// hasFailed spares a listing the requests for most channels. It misses the jobs that a stop has cut off,
// which raise no counter.
func (c *ChannelRow) hasFailed() bool { return c.Requeues+c.Timeouts > 0 }

// mergeFailures returns the newest failures, and sums up those that several nodes report about one worker.
func mergeFailures(all []api.Failure) []api.Failure {
	slices.SortStableFunc(all, func(x, y api.Failure) int { return cmp.Compare(x.AgoMs, y.AgoMs) })
	merged := []api.Failure{}
	for _, f := range all {
		f.Worker, f.Error = plaintext.OneLine(f.Worker), plaintext.OneLine(f.Error) // anybody may register with a lookup as a node
		f.Reason = plaintext.OneLine(f.Reason)
		f.ID = plaintext.OneLine(f.ID)
		same := func(g api.Failure) bool { return g.Worker == f.Worker && areAlike(f, g) }
		if i := slices.IndexFunc(merged, same); i >= 0 {
			merged[i].Count += f.Count
		} else if len(merged) < comparedErrors {
			merged = append(merged, f)
		}
	}
	// An error that many workers have must not push out a rare one.
	for i := len(merged) - 1; i > 0 && len(merged) > shownErrors; i-- {
		if slices.ContainsFunc(merged[:i], func(newer api.Failure) bool { return areAlike(newer, merged[i]) }) {
			merged = slices.Delete(merged, i, i+1)
		}
	}
	return merged[:min(len(merged), shownErrors)]
}

// areAlike reports whether two failures have the same reason and error, apart from ids in the text.
func areAlike(f, g api.Failure) bool {
	return f.Reason == g.Reason && plaintext.WithoutIDs(f.Error) == plaintext.WithoutIDs(g.Error)
}

// addErrors adds the latest errors of the channels that are worst off: the stuck ones, and then those with most unfinished messages.
func (a *Admin) addErrors(ctx context.Context, s *MeshState, l *Listing) {
	failed := slices.DeleteFunc(slices.Clone(l.Channels), func(c ChannelRow) bool { return !c.hasFailed() })
	slices.SortStableFunc(failed, func(x, y ChannelRow) int {
		if (x.Stuck == "") != (y.Stuck == "") {
			return cmp.Compare(y.Stuck, x.Stuck)
		}
		return cmp.Compare(y.Depth+y.Deferred, x.Depth+x.Deferred)
	})
	l.Errors = map[string][]api.Failure{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, c := range failed[:min(len(failed), channelsWithErrors)] {
		asking.Go(func() {
			if latest := a.latestErrors(ctx, s, &c); len(latest) > 0 {
				mu.Lock()
				defer mu.Unlock()
				l.Errors[c.Topic+"/"+c.Name] = latest
			}
		})
	}
	asking.Wait()
}
