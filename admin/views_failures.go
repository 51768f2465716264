package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/clientname"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
	"github.com/nsqmesh/nsqmesh/node/access"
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

// talliesOf returns the tallies of a node, each with the connection that stands out there. On one node,
// connections tell apart the processes that share a name. Over several, one process has many.
func talliesOf(answer *api.Failures) []api.FailureTally {
	all := slices.Clone(answer.Tallies)
	for i, t := range all {
		all[i].TopWorker, all[i].TopWorkerCount = outstanding(t.ByConnection)
	}
	return all
}

// sumByError sums up the tallies with the same reason and error, apart from ids in the text. The newest comes first.
func sumByError(all []api.FailureTally) (rows []api.FailureTally) {
	slices.SortStableFunc(all, func(x, y api.FailureTally) int { return cmp.Compare(x.AgoMs, y.AgoMs) })
	indexOf := map[string]int{}
	for _, t := range all {
		key := errtext.ErrorKey(t.Reason, t.Error)
		if _, has := indexOf[key]; !has {
			first := api.FailureTally{Failure: t.Failure, ByConnection: map[string]int64{}} // t's own map is cached
			first.Count = 0
			indexOf[key], rows = len(rows), append(rows, first)
		}
		row := &rows[indexOf[key]]
		row.Count += t.Count
		for name, count := range t.ByConnection {
			row.ByConnection[name] += count
		}
		row.Connections = max(row.Connections, t.Connections, len(row.ByConnection))
		row.MoreWorkers = row.MoreWorkers || t.MoreWorkers
		if t.TopWorkerCount > row.TopWorkerCount {
			row.TopWorker, row.TopWorkerCount = t.TopWorker, t.TopWorkerCount
		}
	}
	return rows
}

// mergeFailures returns the newest failures in the tallies of all nodes.
func mergeFailures(all []api.FailureTally) []api.Failure {
	rows, merged := sumByError(all), []api.Failure{}
	for _, row := range rows[:min(len(rows), shownErrors)] {
		byWorker := map[string]int64{}
		for name, count := range row.ByConnection {
			byWorker[clientname.WithoutPort(name)] += count
		}
		row.Workers, row.TopWorkerCount = len(byWorker), row.ByConnection[row.TopWorker]
		// A connection says more than its worker's name, unless most of that worker's failures were on others.
		name, count := outstanding(byWorker)
		if isMinor := row.TopWorkerCount*int64(row.Connections) <= row.Count; isMinor || count > 2*row.TopWorkerCount {
			row.TopWorker, row.TopWorkerCount = name, count
		}
		makeOneLine(&row.Reason, &row.Error, &row.ID, &row.Worker, &row.TopWorker)
		merged = append(merged, row.Failure)
	}
	return merged
}

// outstanding returns the name whose count is far above the others, or else zero values.
func outstanding(counts map[string]int64) (top string, most int64) {
	var sum int64
	for name, count := range counts {
		sum += count
		if count > most || (count == most && name < top) {
			top, most = name, count
		}
	}
	if others := int64(len(counts) - 1); others < 1 || most < outstandingCount || most*others < outstandingFactor*(sum-most) {
		return "", 0
	}
	return top, most
}

// makeOneLine escapes texts that a node has sent, because anybody may register with a lookup as one.
func makeOneLine(texts ...*string) {
	for _, text := range texts {
		*text = safetext.OneLine(*text)
	}
}

// DescribeOtherWorkers returns what follows the name of a failure's latest worker, such as " and 9 more". It
// names a worker that has failed far more often than the others. It is empty if there are no others.
func DescribeOtherWorkers(f api.Failure) string {
	var text string
	atLeast := keepIf(f.MoreWorkers, "at least ")
	switch {
	case f.Connections <= 1:
		return ""
	case f.Workers == 1:
		text = " and " + atLeast + Plural(int64(f.Connections-1), "more connection")
	case f.Workers == f.Connections || f.MoreWorkers:
		text = fmt.Sprintf(" and %s%d more", atLeast, f.Workers-1)
	default:
		text = fmt.Sprintf(" and %d more (%d connections)", f.Workers-1, f.Connections)
	}
	top := f.TopWorker
	switch top {
	case "":
		return text + keepIf(f.Workers == 1 && !f.MoreWorkers, " of that name")
	case clientname.ConnectionName(f.Worker):
		top = "this one"
	}
	return text + ", but " + atLeast + Plural(f.TopWorkerCount, "time") + " at " + top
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
