package watch

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// group holds the watchers that share a request. Whenever one joins or leaves, the request is restarted for the new members.
type group struct {
	groupKey
	lookups      []*lookup
	log          *slog.Logger
	pollInterval time.Duration

	// Guarded by groups.
	members []*Watcher
	end     context.CancelFunc // of the present run
	ended   chan struct{}      // closed when that has ended

	// Only run uses these, and one run waits for the end of the last one.
	watching []*Watcher
	at       int    // number of the lookup that is asked
	token    string // of the last report. A lookup that does not know it sends a snapshot
}

type groupKey struct {
	addresses string
	client    *http.Client
	secret    string
}

var groups = struct {
	sync.Mutex
	all map[groupKey]*group
}{all: map[groupKey]*group{}}

// Run reports updates until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	stop := w.Start()
	<-ctx.Done()
	stop()
}

// Start reports updates in the background until stop is called. The caller needs no goroutine of its own.
func (w *Watcher) Start() (stop func()) {
	key := groupKey{strings.Join(w.mesh.Lookups, " "), w.mesh.HTTP, w.Secret}
	groups.Lock()
	defer groups.Unlock()
	g := groups.all[key]
	if g == nil {
		g = &group{groupKey: key, lookups: w.lookups, log: w.mesh.Log, pollInterval: w.Poll, at: rand.IntN(len(w.lookups))}
		groups.all[key] = g
	}
	g.restart(append(slices.Clip(g.members), w))
	return func() {
		groups.Lock()
		g.restart(slices.DeleteFunc(slices.Clone(g.members), func(o *Watcher) bool { return o == w }))
		last, ended := len(g.members) == 0, g.ended
		if last {
			delete(groups.all, key)
		}
		groups.Unlock()
		if last {
			<-ended
		}
	}
}

// restart ends the present run and begins one for the new members. groups is locked.
func (g *group) restart(members []*Watcher) {
	if g.end != nil {
		g.end()
	}
	last, ended := g.ended, make(chan struct{})
	ctx, end := context.WithCancel(context.Background())
	g.members, g.end, g.ended = members, end, ended
	go func() {
		defer close(ended)
		defer end()
		if last != nil {
			<-last
		}
		if len(members) > 0 {
			g.watching, g.token = members, ""
			g.run(ctx)
		}
	}()
}

// run follows the lookups until ctx ends.
func (g *group) run(ctx context.Context) {
	pause := minPause
	for attempts := 1; ; attempts++ {
		l := g.lookups[g.at%len(g.lookups)]
		answered, err := g.longPoll(ctx, l)
		if ctx.Err() != nil {
			return // the next run asks the same lookup
		}
		g.at++
		if answered {
			pause = minPause
		}
		if attempts == len(g.lookups) {
			for _, w := range g.watching {
				w.markTried()
			}
		}
		switch {
		case !errors.Is(err, errPolled):
			if !l.failed {
				g.log.Warn("failed to query lookup", "lookup", l.url.Host, "err", err)
			}
			l.failed = true
			sleep.For(ctx, pause/2+rand.N(pause/2))
			pause = min(2*pause, maxPause)
		case !slices.ContainsFunc(g.watching, g.needsPoll):
			sleep.For(ctx, g.pollInterval-g.pollInterval/4+rand.N(g.pollInterval/4+1))
			if ctx.Err() == nil {
				for _, w := range g.watching {
					w.asked = 0
				}
			}
		}
	}
}

// needsPoll reports whether lookups without /watch have yet to answer a watcher in this round.
func (g *group) needsPoll(w *Watcher) bool { return w.asked < len(g.lookups) }

func (w *Watcher) deliver(r *Report) {
	w.onReport(r)
	w.markTried()
}
