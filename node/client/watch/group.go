package watch

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

// groupTopics limits the topics of a request. Each new member causes a snapshot for its group, so this bounds the cost of a start, and
// it keeps the URL short enough for any proxy.
const groupTopics = 50

// group holds the watchers that share a request. One goroutine asks the lookups for all of them.
type group struct {
	groupKey

	// stop ends run, when the last member has left.
	stop context.CancelFunc

	// ended is closed when run has returned.
	ended chan struct{}

	// members holds the running watchers. The lock of groups guards it, and the next three fields.
	members []*Watcher

	// topics counts the members that watch each topic.
	topics map[string]int

	// requests holds the requests for a complete report that the next round will answer.
	requests []request

	// interrupt ends run's wait for updates, so that a new round begins.
	interrupt context.CancelFunc

	// lookups holds the state of each lookup address. Only run uses it and the fields below.
	lookups []*lookup

	// current is the index of the lookup that is asked first.
	current int

	// watching is a copy of members from the beginning of the round.
	watching []*Watcher

	// token comes from the last report, and asks for the changes since then. If it is empty or a
	// lookup does not know it, the answer is a snapshot.
	token string

	// answerTimeout is how long a lookup may take to answer; see adaptTimeout.
	answerTimeout time.Duration

	// nextPoll is when stock lookups are polled next. It is zero while none answers, or a lookup with
	// /watch is in use.
	nextPoll time.Time
}

// groupKey holds the settings in which the members of a group agree.
type groupKey struct {
	// addresses is the list of lookup URLs as one string, because a key must be comparable.
	addresses string

	client        *http.Client
	secret        string
	poll, timeout time.Duration
	jitter        float64
}

// request asks for a complete report for a watcher.
type request struct {
	watcher *Watcher

	// answered gets whether any lookup has answered. It is buffered, so nobody has to receive.
	answered chan bool
}

// groups holds all running groups of the process, by their settings.
var groups = struct {
	sync.Mutex
	all map[groupKey][]*group
}{all: map[groupKey][]*group{}}

// Run reports updates until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	stop := w.Start()
	<-ctx.Done()
	stop()
}

// Start reports updates in the background until stop is called. The caller needs no goroutine of its own.
func (w *Watcher) Start() (stop func()) {
	groups.Lock()
	defer groups.Unlock()
	g := groupFor(w)
	w.group = g
	g.members = append(g.members, w)
	g.topics[w.topic]++
	g.ask(w)
	return sync.OnceFunc(func() {
		if g.remove(w) {
			g.stop()
			<-g.ended
		}
	})
}

// Refresh asks the lookups now, and returns when the watcher has got their answer as a complete report. It returns false if no
// lookup answers, if ctx ends first, or if the watcher is not running. The function that gets the reports must not call it.
func (w *Watcher) Refresh(ctx context.Context) bool {
	groups.Lock()
	g := w.group
	if g == nil {
		groups.Unlock()
		return false
	}
	answered := g.ask(w)
	groups.Unlock()
	select {
	case ok := <-answered:
		return ok
	case <-g.ended:
	case <-ctx.Done():
	}
	return false
}

// groupFor returns a group of watchers with the same settings, whose lookup requests w can share. It starts one if none
// has room. groups is locked.
func groupFor(w *Watcher) *group {
	key := groupKey{fmt.Sprint(w.lookups), w.mesh.HTTP, w.Secret, w.Poll, w.Timeout, w.Jitter}
	for _, g := range groups.all[key] {
		if g.topics[w.topic] > 0 || len(g.topics) < groupTopics {
			return g
		}
	}
	g := &group{groupKey: key, ended: make(chan struct{}), topics: map[string]int{}, interrupt: func() {}, current: rand.IntN(len(w.lookups))}
	for _, e := range w.lookups {
		g.lookups = append(g.lookups, &lookup{endpoint: e})
	}
	groups.all[key] = append(groups.all[key], g)
	ctx, stop := context.WithCancel(context.Background())
	g.stop = stop
	go func() {
		defer close(g.ended)
		g.run(ctx)
	}()
	return g
}

// ask makes the group fetch a full report for w now. answered says whether any lookup replied. groups is locked.
func (g *group) ask(w *Watcher) (answered <-chan bool) {
	r := request{w, make(chan bool, 1)}
	g.requests = append(g.requests, r)
	g.interrupt()
	return r.answered
}

// remove takes a watcher out of the group, and reports whether it was the last one.
func (g *group) remove(w *Watcher) (last bool) {
	groups.Lock()
	defer groups.Unlock()
	w.group = nil
	g.members = slices.DeleteFunc(g.members, func(o *Watcher) bool { return o == w })
	if g.topics[w.topic]--; g.topics[w.topic] == 0 {
		delete(g.topics, w.topic)
	}
	if len(g.members) > 0 {
		return false
	}
	groups.all[g.groupKey] = slices.DeleteFunc(groups.all[g.groupKey], func(o *group) bool { return o == g })
	if len(groups.all[g.groupKey]) == 0 {
		delete(groups.all, g.groupKey)
	}
	return true
}

// beginRound fixes the watchers that the next query serves, and takes their pending requests for a full report. idle
// ends when another such request arrives, to cut the wait for updates short.
func (g *group) beginRound(ctx context.Context) (idle context.Context, requests []request) {
	groups.Lock()
	defer groups.Unlock()
	g.interrupt()
	idle, g.interrupt = context.WithCancel(ctx)
	g.watching = slices.Clone(g.members)
	requests, g.requests = g.requests, nil
	return idle, requests
}

// deliver passes a report on, unless the watcher has been stopped.
func (w *Watcher) deliver(r *Report) {
	groups.Lock()
	running := w.group != nil
	groups.Unlock()
	if running {
		w.onReport(r)
		w.markTried()
	}
}
