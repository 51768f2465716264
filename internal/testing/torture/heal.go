package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// until polls done, and reports whether it became true within patience.
func until(ctx context.Context, patience, pause time.Duration, done func() bool) bool {
	for end := time.Now().Add(patience); time.Now().Before(end) && ctx.Err() == nil; sleep.For(ctx, pause) {
		if done() {
			return true
		}
	}
	return false
}

// untilSteady is like until, for a condition that must hold several times in a row, 100 ms apart.
func untilSteady(ctx context.Context, limit time.Duration, times int, holds func() bool) {
	streak := 0
	until(ctx, limit, 100*time.Millisecond, func() bool {
		if streak++; !holds() {
			streak = 0
		}
		return streak == times
	})
}

// awaitEqual waits until all nodes report the same topics, channels and producers, and list every node. If they do not, it returns
// the first difference.
func (t *torture) awaitEqual(ctx context.Context, limit time.Duration) (equal bool, differ string) {
	equal = until(ctx, limit, 100*time.Millisecond, func() bool {
		for _, n := range t.members() { // an end may take its time
			t.revive(n)
		}
		differ = t.findDifference(ctx)
		return differ == ""
	})
	return equal, differ
}

// awaitReady waits until a node has heard from the mesh, or should have.
func (t *torture) awaitReady(ctx context.Context, n *node) {
	until(ctx, t.cfg.equal, 50*time.Millisecond, func() bool {
		a, _ := request(ctx, http.MethodGet, "http://"+n.where().http+"/health/ready", nil)
		return a.status == http.StatusOK
	})
}

func (t *torture) findDifference(ctx context.Context) string {
	nodes := t.members()
	views := make([][]string, len(nodes))
	var work sync.WaitGroup
	for i, n := range nodes {
		work.Go(func() { views[i] = n.view(ctx) })
	}
	work.Wait()
	for i, v := range views {
		if a, b := firstDifference(views[0], v); a != b {
			return fmt.Sprintf("%v says %q, %v says %q", nodes[0], a, nodes[i], b)
		}
	}
	if known := strings.Count(views[0][0], ":"); known != len(nodes) {
		return fmt.Sprintf("%d of %d nodes are known: %s", known, len(nodes), views[0][0])
	}
	return ""
}

// firstDifference returns two empty lines if there is none.
func firstDifference(a, b []string) (string, string) {
	i := 0
	for i < min(len(a), len(b)) && a[i] == b[i] {
		i++
	}
	return append(slices.Clone(a[i:]), "")[0], append(slices.Clone(b[i:]), "")[0]
}

// view returns a node's lookup answers: one line for the nodes, then one for each topic.
func (n *node) view(ctx context.Context) []string {
	var failed error
	read := func(path string) (a api.Lookup) {
		if failed == nil {
			failed = get(ctx, "http://"+n.where().lookup+path, &a)
		}
		slices.Sort(a.Topics)
		slices.Sort(a.Channels)
		return a
	}
	view := []string{producerNames(read("/nodes"))}
	for _, topic := range read("/topics").Topics {
		one, channels := read("/lookup?topic="+url.QueryEscape(topic)), read("/channels?topic="+url.QueryEscape(topic))
		view = append(view, fmt.Sprintf("%s: %s / %v, %v", topic, producerNames(one), one.Channels, channels.Channels))
	}
	if failed != nil {
		return []string{failed.Error()}
	}
	return view
}

// producerNames lists the addresses in an answer of the lookup side.
func producerNames(a api.Lookup) string {
	var all []string
	for _, p := range a.Producers {
		all = append(all, net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort)))
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// drain makes the consumers behave and waits until no message is left. If that takes too long, it returns the remaining queues, in words.
func (t *torture) drain(ctx context.Context) (left []string) {
	t.calm.Store(true)
	untilSteady(ctx, t.cfg.drain, 3, func() bool {
		left = t.leaderless(ctx)
		for _, n := range t.members() {
			left = append(left, n.waiting(ctx)...)
		}
		return len(left) == 0
	})
	return left
}

// journals returns each replicated journal once, as its leader sees it if it has one.
func (t *torture) journals(ctx context.Context) []api.Journal {
	var all []api.Journal
	for _, n := range t.members() {
		var a api.Journals
		if get(ctx, "http://"+n.where().http+"/journals", &a) == nil {
			all = append(all, a.Journals...)
		}
	}
	return api.MergeJournals(all)
}

// awaitReplicas waits until every journal would survive the loss of another node. Detecting a loss takes a moment, so that
// must hold for 3 s.
func (t *torture) awaitReplicas(ctx context.Context) {
	isAtRisk := func(j api.Journal) bool { return j.Role != "leader" || j.AtRisk }
	untilSteady(ctx, patience, 30, func() bool { return !slices.ContainsFunc(t.journals(ctx), isAtRisk) })
}

// leaderless names the replicated journals that no node leads. Their messages are in nobody's depth.
func (t *torture) leaderless(ctx context.Context) (names []string) {
	for _, j := range t.journals(ctx) {
		if j.Role != "leader" {
			names = append(names, "journal "+j.ID+" has no leader")
		}
	}
	return names
}

// waiting describes the queues of a node that have messages.
func (n *node) waiting(ctx context.Context) (all []string) {
	var stats api.Stats
	if err := get(ctx, "http://"+n.where().http+"/stats?format=json", &stats); err != nil {
		return []string{fmt.Sprintf("%v does not answer: %v", n, err)}
	}
	for _, topic := range stats.Topics {
		if topic.Depth > 0 {
			all = append(all, fmt.Sprintf("%v has %d in %s", n, topic.Depth, topic.Name))
		}
		for _, c := range topic.Channels {
			var ready []int64
			for _, consumer := range c.Clients {
				ready = append(ready, consumer.ReadyCount)
			}
			if c.Depth+c.InFlight+c.Deferred > 0 {
				all = append(all, fmt.Sprintf("%v has %d waiting, %d in flight and %d deferred in %s/%s, whose consumers have RDY %v", n, c.Depth,
					c.InFlight, c.Deferred, topic.Name, c.Name, ready))
			}
		}
	}
	return all
}
