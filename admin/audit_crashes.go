package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const (
	// crashMemory is how long status and the pages mention a crash.
	crashMemory = time.Hour

	// maxCrashes and maxCrashQueues limit the crashes that a node reports, and the queues of each.
	maxCrashes, maxCrashQueues = 20, 50
)

// recentCrashes holds the latest crashes from the log of events. It has a lock of its own, because that
// of the log is held during writes, and a node must report its vitals while its disk hangs.
type recentCrashes struct {
	mu sync.Mutex

	// events is in the order of their recording. Each has its field crash set.
	events []AuditEntry
}

// add keeps an event if it describes a crash. When the list is full, one without counted losses goes
// first, so that a crash loop does not hide the loss with which it began.
func (r *recentCrashes) add(e AuditEntry) {
	if e.crash == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.events) >= maxCrashes {
		i := max(0, slices.IndexFunc(r.events, func(old AuditEntry) bool {
			return old.crash.Messages == 0 || time.Since(old.When) >= crashMemory
		}))
		r.events = slices.Delete(r.events, i, i+1)
	}
	r.events = append(r.events, e)
}

// addAll keeps the crashes in a log that was just loaded.
func (r *recentCrashes) addAll(l auditLog) {
	for _, e := range l.All() {
		r.add(e)
	}
}

// RecentCrashes returns the crashes of the last hour for this node's vitals. The result is never nil.
func (a *Admin) RecentCrashes() []api.Crash {
	r := &a.crashes
	r.mu.Lock()
	defer r.mu.Unlock()
	list := []api.Crash{}
	for _, e := range r.events {
		if ago := time.Since(e.When); ago.Abs() < crashMemory { // the clock may have been set back
			c := *e.crash
			c.AgoMs = max(0, ago.Milliseconds())
			list = append(list, c)
		}
	}
	return list
}

// lossInCrash returns what a member loses if it crashes with these counters. s may be nil.
func (s *statsAnswer) lossInCrash() (loss api.Crash) {
	if s == nil {
		return loss
	}
	count := func(t *api.Topic, channel string) int64 {
		n := s.exposureOf(new(member), t).InMemory // with a blank member, no clean stop is assumed
		if n > 0 {
			loss.Queues = append(loss.Queues, api.Drop{Topic: t.Name, Channel: channel, Messages: n})
		}
		return n
	}
	for _, t := range s.Topics {
		loss.Messages += count(&t, "")
		for one := range slices.Chunk(t.Channels, 1) {
			t.Channels = one
			count(&t, one[0].Name)
		}
	}
	slices.SortStableFunc(loss.Queues, func(x, y api.Drop) int { return cmp.Compare(y.Messages, x.Messages) })
	loss.Queues = slices.Clone(loss.Queues[:min(len(loss.Queues), maxCrashQueues)])
	loss.StartTime = s.StartTime
	return loss
}

// ownTopics returns the names of this node's topics, or nil if they are unknown or too many for a crash's report.
func (a *Admin) ownTopics(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, memberInterval)
	defer cancel()
	var s api.Stats
	if a.own.nsqd.get(ctx, "/stats?format=json&include_clients=false", &s) != nil || len(s.Topics) > maxCrashQueues {
		return nil
	}
	topics := []string{}
	for _, t := range s.Topics {
		topics = append(topics, t.Name)
	}
	return topics
}
