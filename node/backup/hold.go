package backup

import (
	"context"
	"crypto/rand"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// For each survey of a backup a node holds the state of its journals, with all their messages, whatever consumers do afterwards.
const (
	// HeldSurveys is how many of a backup's latest surveys a node holds: enough for all its rounds.
	HeldSurveys = longestChain + 3

	// HoldTime is how long a node waits for a backup that has gone silent, before it frees the space.
	HoldTime = 2 * time.Minute
)

const releaseTimeout = time.Second

// lease keeps the snapshots alive that nodes hold for one backup.
type lease struct {
	client Client

	// id is random, and begins the name of each snapshot.
	id string

	// surveys counts the surveys so far. Their numbers end the names of the snapshots.
	surveys int

	// nodes has the HTTP addresses of all surveyed nodes as its keys. The goroutine that renews the
	// snapshots reads it.
	nodes sync.Map
}

// newLease returns the lease that keeps the nodes' snapshots for one backup alive.
func newLease(c Client) *lease { return &lease{client: c, id: rand.Text()} }

// survey makes all nodes snapshot their journals under a new name, BACKUP.SURVEY, and returns their state. It remembers
// the nodes, so that the snapshots can be renewed and released.
func (l *lease) survey(ctx context.Context, m *Mesh) (*survey, error) {
	l.surveys++
	s, err := m.surveyWith(ctx, url.Values{"hold": {l.id + "." + strconv.Itoa(l.surveys)}})
	if err != nil {
		return nil, err
	}
	for _, node := range s.nodes {
		l.nodes.Store(node.HTTP, nil)
	}
	return s, nil
}

// keep renews the backup's snapshots on the nodes until release is called. It works in the background, because writing
// the backup may block for longer than they last.
func (l *lease) keep(ctx context.Context) (release func()) {
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for sleep.For(ctx, HoldTime/6) {
			l.postToAll(ctx, surveyTimeout, url.Values{"backup": {l.id}})
		}
	})
	return func() {
		cancel()
		renewing.Wait()
		l.postToAll(context.WithoutCancel(ctx), releaseTimeout, url.Values{"backup": {l.id}, "release": {"true"}})
	}
}

// postToAll renews or releases the backup's snapshots on all nodes. It ignores failures: a snapshot expires by itself,
// and reading it then fails.
func (l *lease) postToAll(ctx context.Context, timeout time.Duration, query url.Values) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var calls sync.WaitGroup
	for address := range l.nodes.Range {
		calls.Go(func() { _ = l.client.Post(ctx, address.(string), "/backup/hold", query, nil, nil) })
	}
	calls.Wait()
}
