package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// catalog records the clients' calls to the catalog group and their results, for names that nobody publishes to.
type catalog struct {
	mu  sync.Mutex
	ops []porcupine.Operation
}

const (
	catalogClients  = 4
	catalogTopics   = 2
	catalogSpan     = 2 * time.Second // how long a name is used, so that calls with unknown outcomes do not pile up
	barrierPatience = 3 * time.Second // a change that took longer may not be applied on the node that was asked
)

// asked is the input of one call.
type asked struct {
	name string // of the topic
	what string // create, delete, read; pause, unpause, paused
	on   string // a channel, or "" for the topic itself
}

// told is the result of one call.
type told struct {
	unknown  bool
	notFound bool   // a delete found nothing
	is       bool   // for a read: the topic exists, or is paused
	channels string // for a read of channels: their names, sorted
}

func (c *catalog) add(client int, in asked, call time.Duration, out told, end time.Duration) {
	if out.unknown {
		end = 1 << 62 // it may happen at any later time
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops = append(c.ops, porcupine.Operation{ClientId: client, Input: in, Call: int64(call), Output: out, Return: int64(end)})
}

// intend starts clients that change and read the catalog until stop is called. It starts none without raft.
func (t *torture) intend(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	if settings[t.cfg.setting].raft {
		for i := range catalogClients {
			all.Go(func() { t.ask(ctx, i) })
		}
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// ask sends random changes and reads to random nodes until ctx ends.
func (t *torture) ask(ctx context.Context, client int) {
	for ctx.Err() == nil {
		at := t.anyNode()
		if rand.IntN(3) == 0 {
			t.pause(ctx, client, at)
			continue
		}
		name := fmt.Sprintf("catalog%d-%d", t.ledger.now()/catalogSpan, rand.IntN(catalogTopics))
		in := asked{name: name, what: []string{"create", "create", "delete", "read", "read"}[rand.IntN(5)]}
		if rand.IntN(2) == 0 {
			in.on = []string{"a", "b"}[rand.IntN(2)]
		}
		if in.what == "read" {
			t.look(ctx, client, at, in)
		} else {
			t.change(ctx, client, at, in)
		}
		sleep(ctx, time.Duration(20+rand.IntN(60))*time.Millisecond)
	}
}

// lookEverywhere reads the most recently used names on every node.
func (t *torture) lookEverywhere(ctx context.Context) {
	last := t.ledger.now() / catalogSpan
	for _, n := range t.members() {
		for i := range catalogTopics {
			for _, on := range []string{"", "a"} {
				t.look(ctx, catalogClients, n, asked{name: fmt.Sprintf("catalog%d-%d", last, i), what: "read", on: on})
			}
		}
	}
}

// change requests a change and records the result. It reports whether the node has certainly applied it.
func (t *torture) change(ctx context.Context, client int, at *node, in asked) bool {
	path := fmt.Sprintf("/topic/%s?topic=%s", in.what, in.name)
	if in.on != "" {
		path = fmt.Sprintf("/channel/%s?topic=%s&channel=%s", in.what, in.name, in.on)
	}
	base := "http://" + at.where().lookup
	if in.what == "pause" || in.what == "unpause" {
		base = "http://" + at.where().http
	}
	call := t.ledger.now()
	a, err := ask(ctx, http.MethodPost, base+path, nil)
	end := t.ledger.now()
	out := told{}
	switch {
	case sentNothing(err) || a.status == http.StatusNotFound && in.what != "delete": // the topic is gone with its node's disk
		return false
	case err != nil || a.status == http.StatusServiceUnavailable || a.status == http.StatusInternalServerError && t.disksFail():
		out.unknown = true
	case a.status == http.StatusNotFound:
		out.notFound = true
	case a.status != http.StatusOK:
		t.fault(fmt.Errorf("%v answers %s with %d %s", at, path, a.status, a.text))
	}
	t.catalog.add(client, in, call, out, end)
	return !out.unknown && end-call < barrierPatience
}

// look reads a name on a node. A node has applied a change when it answers it, so look first creates another name as a barrier: then the
// node has everything that was committed before.
func (t *torture) look(ctx context.Context, client int, at *node, in asked) {
	call := t.ledger.now()
	if !t.change(ctx, client, at, asked{name: fmt.Sprintf("barrier%d-%d", t.ledger.now()/catalogSpan, client), what: "create"}) {
		return
	}
	out, err := at.told(ctx, in)
	if err == nil {
		t.catalog.add(client, in, call, out, t.ledger.now())
	}
}

// pause creates a topic on a node, pauses or resumes it, and reads the state back. The node has applied the change when it answers.
func (t *torture) pause(ctx context.Context, client int, at *node) {
	name := fmt.Sprint("paused", t.ledger.now()/catalogSpan)
	call := t.ledger.now()
	if at.post("/topic/create?topic="+name, nil) != nil || !t.change(ctx, client, at, asked{name: name, what: []string{"pause", "unpause"}[rand.IntN(2)]}) {
		return
	}
	var stats api.Stats
	if err := get(ctx, "http://"+at.where().http+"/stats?format=json&topic="+name, &stats); err == nil && len(stats.Topics) == 1 {
		t.catalog.add(client, asked{name: name, what: "paused"}, call, told{is: stats.Topics[0].Paused}, t.ledger.now())
	}
}

func (n *node) told(ctx context.Context, in asked) (out told, err error) {
	if in.on != "" {
		var list api.Lookup
		err := get(ctx, "http://"+n.where().lookup+"/channels?topic="+in.name, &list)
		slices.Sort(list.Channels)
		return told{channels: strings.Join(list.Channels, "")}, err
	}
	a, err := demand(ctx, http.MethodGet, "http://"+n.where().lookup+"/lookup?topic="+in.name, nil)
	if a.status == http.StatusNotFound {
		err = nil
	}
	return told{is: a.status == http.StatusOK}, err
}
