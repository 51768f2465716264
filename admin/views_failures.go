package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

const (
	// shownErrors is the number of errors that one channel shows.
	shownErrors = 10

	// A worker stands out if it has had an error outstandingCount times, and outstandingFactor times as
	// often as the others on average.
	outstandingCount  = 10
	outstandingFactor = 4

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
	var all []api.FailureTally
	holders := s.members.withQueue(&c.Queue).withoutStock()
	for _, answer := range askAll[api.Failures](ctx, a, holders, "/channel/errors"+Query("topic", c.Topic, "channel", c.Name)).answered() {
		all = append(all, talliesOf(answer)...)
	}
	return mergeFailures(all)
}

// hasFailed spares a listing the requests for most channels. It misses the jobs that a stop has cut off,
// which raise no counter.
func (c *ChannelRow) hasFailed() bool { return c.Requeues+c.Timeouts > 0 }

// talliesOf returns the tallies of a node. One of release 0.14.0 has an entry for each worker instead.
func talliesOf(answer *api.Failures) (all []api.FailureTally) {
	if answer.Tallies != nil {
		return answer.Tallies
	}
	for _, f := range answer.Errors {
		all = append(all, api.FailureTally{Failure: f, ByWorker: map[string]int64{plaintext.WithoutPort(f.Worker): f.Count}})
	}
	return all
}

// mergeFailures returns the newest failures. It sums up those with the same reason and error, apart from ids in the text.
func mergeFailures(all []api.FailureTally) []api.Failure {
	slices.SortStableFunc(all, func(x, y api.FailureTally) int { return cmp.Compare(x.AgoMs, y.AgoMs) })
	var rows []*api.FailureTally
	byError := map[string]*api.FailureTally{}
	for _, t := range all {
		key := t.Reason + ": " + plaintext.WithoutIDs(t.Error)
		row := byError[key]
		if row == nil {
			row = &api.FailureTally{Failure: t.Failure, ByWorker: map[string]int64{}} // t's own map is cached
			byError[key], rows = row, append(rows, row)
		} else {
			row.Count += t.Count
			row.Workers, row.MoreWorkers = max(row.Workers, t.Workers), row.MoreWorkers || t.MoreWorkers
		}
		for name, count := range t.ByWorker {
			row.ByWorker[name] += count
		}
	}
	merged := []api.Failure{}
	for _, row := range rows[:min(len(rows), shownErrors)] {
		row.SumUp()
		makeOneLine(&row.Reason, &row.Error, &row.ID, &row.Worker, &row.TopWorker)
		merged = append(merged, row.Failure)
	}
	return merged
}

// makeOneLine escapes texts that a node has sent, because anybody may register with a lookup as one.
func makeOneLine(texts ...*string) {
	for _, text := range texts {
		*text = plaintext.OneLine(*text)
	}
}

// DescribeOtherWorkers returns what follows the name of a failure's latest worker, such as " and 9 more". It
// names a worker that has failed far more often than the others. It is empty if there are no others.
func DescribeOtherWorkers(f api.Failure) string {
	others := int64(f.Workers - 1)
	if others < 1 {
		return ""
	}
	text := fmt.Sprintf(" and %d more", others)
	if f.MoreWorkers {
		text = fmt.Sprintf(" and at least %d more", others)
	}
	if !HasOutstandingWorker(f) {
		return text
	}
	top := f.TopWorker
	if top == plaintext.WithoutPort(f.Worker) {
		top = "this one"
	}
	return text + ", but " + Plural(f.TopWorkerCount, "time") + " at " + top
}

// HasOutstandingWorker reports whether one of several workers has had a failure far more often than the others.
func HasOutstandingWorker(f api.Failure) bool {
	others, atOthers := int64(f.Workers-1), f.Count-f.TopWorkerCount
	return others > 0 && f.TopWorkerCount >= outstandingCount && f.TopWorkerCount*others >= outstandingFactor*atOthers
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
