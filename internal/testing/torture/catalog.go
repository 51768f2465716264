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
	"github.com/nsqmesh/nsqmesh/internal/sleep"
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

// catalogRequest is the input of one call.
type catalogRequest struct {
	name    string // of the topic
	action  string // create, delete, read; pause, unpause, paused
	channel string // a channel, or "" for the topic itself
}

// catalogResult is the result of one call.
type catalogResult struct {
	unknown  bool
	notFound bool   // a delete found nothing
	yes      bool   // for a read: the topic exists, or is paused
	channels string // for a read of channels: their names, sorted
}

func (c *catalog) add(client int, in catalogRequest, call time.Duration, out catalogResult, end time.Duration) {
	if out.unknown {
		end = 1 << 62 // it may happen at any later time
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops = append(c.ops, porcupine.Operation{ClientId: client, Input: in, Call: int64(call), Output: out, Return: int64(end)})
}

// startCatalogClients starts clients that change and read the catalog until stop is called. It starts none without raft.
func (t *torture) startCatalogClients(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	if settings[t.cfg.setting].raft {
		for i := range catalogClients {
			all.Go(func() { t.runCatalogClient(ctx, i) })
		}
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// runCatalogClient sends random changes and reads to random nodes until ctx ends.
func (t *torture) runCatalogClient(ctx context.Context, client int) {
	for ctx.Err() == nil {
		at := t.anyNode()
		if rand.IntN(3) == 0 {
			t.pause(ctx, client, at)
			continue
		}
		name := fmt.Sprintf("catalog%d-%d", t.ledger.now()/catalogSpan, rand.IntN(catalogTopics))
		in := catalogRequest{name: name, action: []string{"create", "create", "delete", "read", "read"}[rand.IntN(5)]}
		if rand.IntN(2) == 0 {
			in.channel = []string{"a", "b"}[rand.IntN(2)]
		}
		if in.action == "read" {
			t.read(ctx, client, at, in)
		} else {
			t.change(ctx, client, at, in)
		}
		sleep.For(ctx, time.Duration(20+rand.IntN(60))*time.Millisecond)
	}
}

// readEverywhere reads the most recently used names on every node.
func (t *torture) readEverywhere(ctx context.Context) {
	last := t.ledger.now() / catalogSpan
	for _, n := range t.members() {
		for i := range catalogTopics {
			for _, on := range []string{"", "a"} {
				t.read(ctx, catalogClients, n, catalogRequest{name: fmt.Sprintf("catalog%d-%d", last, i), action: "read", channel: on})
			}
		}
	}
}

// change requests a change and records the result. It reports whether the node has certainly applied it.
func (t *torture) change(ctx context.Context, client int, at *node, in catalogRequest) bool {
	path := fmt.Sprintf("/topic/%s?topic=%s", in.action, in.name)
	if in.channel != "" {
		path = fmt.Sprintf("/channel/%s?topic=%s&channel=%s", in.action, in.name, in.channel)
	}
	base := "http://" + at.where().lookup
	if in.action == "pause" || in.action == "unpause" {
		base = "http://" + at.where().http
	}
	call := t.ledger.now()
	a, err := request(ctx, http.MethodPost, base+path, nil)
	end := t.ledger.now()
	out := catalogResult{}
	switch {
	case sentNothing(err) || (a.status == http.StatusNotFound && in.action != "delete"): // the topic is gone with its node's disk
		return false
	case err != nil || a.status == http.StatusServiceUnavailable || (a.status == http.StatusInternalServerError && t.disksFail()):
		out.unknown = true
	case a.status == http.StatusNotFound:
		out.notFound = true
	case a.status != http.StatusOK:
		t.fail(fmt.Errorf("%v answers %s with %d %s", at, path, a.status, a.text))
	}
	t.catalog.add(client, in, call, out, end)
	return !out.unknown && end-call < barrierPatience
}

// read reads a name on a node. A node has applied a change when it answers it, so read first creates another name as a barrier: then the
// node has everything that was committed before.
func (t *torture) read(ctx context.Context, client int, at *node, in catalogRequest) {
	call := t.ledger.now()
	if !t.change(ctx, client, at, catalogRequest{name: fmt.Sprintf("barrier%d-%d", t.ledger.now()/catalogSpan, client), action: "create"}) {
		return
	}
	out, err := at.readCatalog(ctx, in)
	if err == nil {
		t.catalog.add(client, in, call, out, t.ledger.now())
	}
}

// pause creates a topic on a node, pauses or resumes it, and reads the state back. The node has applied the change when it answers.
func (t *torture) pause(ctx context.Context, client int, at *node) {
	name := fmt.Sprint("paused", t.ledger.now()/catalogSpan)
	call := t.ledger.now()
	if at.post("/topic/create?topic="+name, nil) != nil ||
		!t.change(ctx, client, at, catalogRequest{name: name, action: []string{"pause", "unpause"}[rand.IntN(2)]}) {
		return
	}
	var stats api.Stats
	if err := get(ctx, "http://"+at.where().http+"/stats?format=json&topic="+name, &stats); err == nil && len(stats.Topics) == 1 {
		t.catalog.add(client, catalogRequest{name: name, action: "paused"}, call, catalogResult{yes: stats.Topics[0].Paused}, t.ledger.now())
	}
}

func (n *node) readCatalog(ctx context.Context, in catalogRequest) (out catalogResult, err error) {
	if in.channel != "" {
		var list api.Lookup
		err := get(ctx, "http://"+n.where().lookup+"/channels?topic="+in.name, &list)
		slices.Sort(list.Channels)
		return catalogResult{channels: strings.Join(list.Channels, "")}, err
	}
	a, err := requestOK(ctx, http.MethodGet, "http://"+n.where().lookup+"/lookup?topic="+in.name, nil)
	if a.status == http.StatusNotFound {
		err = nil
	}
	return catalogResult{yes: a.status == http.StatusOK}, err
}
