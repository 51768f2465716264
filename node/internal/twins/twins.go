// Package twins notices queues whose names differ only in case. The files of a disk queue are named
// after it, as in a stock nsqd, so on the usual file systems of Windows and macOS such twins share
// their files, and destroy each other's messages.
//
// Only a client's new name is refused. A twin that is on disk or comes from another node or a backup
// may have messages already, so it gets a warning.
package twins

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// name names a channel, or a topic's own queue if channel is empty.
type name struct{ topic, channel string }

func (n name) String() string {
	if n.channel == "" {
		return "topic " + n.topic
	}
	return "channel " + n.topic + "/" + n.channel
}

// hasFiles reports whether the queue has a disk queue. An ordinary channel of an ephemeral topic does.
func (n name) hasFiles() bool {
	if n.channel == "" {
		return !names.Ephemeral(n.topic)
	}
	return !names.Ephemeral(n.channel)
}

func (n name) isTwinOf(other name) bool {
	return n != other && strings.EqualFold(n.topic, other.topic) && strings.EqualFold(n.channel, other.channel)
}

// Guard watches the names of one node. A nil Guard allows every name.
type Guard struct {
	broker   *queue.Broker
	registry *registry.Registry
	policyOf func(topic string) policy.Limits
	log      *slog.Logger

	// found is set for good by the first warning, because only a restart parts the files of twins.
	found atomic.Bool

	mu sync.Mutex

	// reserved holds the names that clients are creating, once for each client, so that two twins
	// cannot pass at the same time. mu guards it.
	reserved []name
}

// New returns a Guard for a broker that is loaded from dir, and warns of the twins that it has. It
// returns nil if the directory tells upper from lower case.
func New(disk files.Volume, dir string, b *queue.Broker, r *registry.Registry, policyOf func(string) policy.Limits, log *slog.Logger) *Guard {
	if !ignoresCase(disk, dir) {
		return nil
	}
	g := &Guard{broker: b, registry: r, policyOf: policyOf, log: log}
	seen := map[string]name{}
	visit := func(n name) {
		key := strings.ToLower(n.String())
		if twin, found := seen[key]; found && n.hasFiles() {
			g.warn(n, twin)
		}
		seen[key] = n
	}
	for _, t := range b.Topics() {
		visit(name{t.Name(), ""})
		for _, c := range t.Channels() {
			visit(name{t.Name(), c.Name()})
		}
	}
	return g
}

// ignoresCase reports whether nsqd.dat is found under a spelling that the directory does not list.
// It writes nothing, so it also works on a full disk.
func ignoresCase(disk files.Volume, dir string) bool {
	const misspelt = "NSQD.dat"
	if _, err := disk.Stat(filepath.Join(dir, misspelt)); err != nil {
		return false
	}
	listed, err := disk.Names(filepath.Clean(dir))
	return err == nil && !slices.Contains(listed, misspelt)
}

// Reserve returns queue.ErrNameConflict if a client's topic or channel is new to the mesh and has a
// twin. channel may be empty. Unless it fails, the caller creates them and then calls release. Only
// a refusal waits for the first sync.
func (g *Guard) Reserve(topic, channel string) (release func(), err error) {
	wanted := name{topic, channel}
	if g == nil || g.isHere(wanted) {
		return func() {}, nil
	}
	if release, err = g.reserve(wanted); err == nil {
		return release, nil
	}
	g.broker.AwaitSync() // other nodes may have the name already
	return g.reserve(wanted)
}

func (g *Guard) reserve(wanted name) (release func(), err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, n := range slices.Compact([]name{{wanted.topic, ""}, wanted}) {
		if err := g.check(n); err != nil {
			return nil, err
		}
	}
	g.reserved = append(g.reserved, wanted)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		at := slices.Index(g.reserved, wanted)
		g.reserved = slices.Delete(g.reserved, at, at+1)
	}, nil
}

// check returns an error if a queue is new and has a twin. A twin on another node counts, because
// it comes here with its next client. The caller holds g.mu.
func (g *Guard) check(n name) error {
	exists := g.isHere(n) || g.registry.Lookups.Known(n.topic, n.channel) || g.policyOf(n.topic).Restoring
	if exists || !n.hasFiles() {
		return nil
	}
	others := slices.Concat(g.twinsHere(n), g.twinsInMesh(n))
	for _, r := range g.reserved {
		others = append(others, name{r.topic, ""}, r)
	}
	if at := slices.IndexFunc(others, n.isTwinOf); at >= 0 {
		return fmt.Errorf("%w: %v would share its files with %v, because this node's disk ignores case", queue.ErrNameConflict, n, others[at])
	}
	return nil
}

// Creating warns if a queue that this node is about to create has a twin here.
func (g *Guard) Creating(topic, channel string) {
	if n := (name{topic, channel}); g != nil && n.hasFiles() {
		for _, twin := range g.twinsHere(n) {
			g.warn(n, twin)
		}
	}
}

// Found reports whether this node has had twins since its start.
func (g *Guard) Found() bool { return g != nil && g.found.Load() }

func (g *Guard) warn(n, twin name) {
	g.found.Store(true)
	g.log.Warn("two queues share their files and can lose messages, because the disk ignores case: let consumers empty both, delete one, and restart",
		"queue", n.String(), "other", twin.String())
}

func (g *Guard) isHere(n name) bool {
	t := g.broker.FindTopic(n.topic)
	return t != nil && (n.channel == "" || t.FindChannel(n.channel) != nil)
}

func (g *Guard) twinsHere(n name) (twins []name) {
	for topic, channels := range g.broker.Spellings(n.topic) {
		twins = append(twins, twinsAmong(n, topic, channels)...)
	}
	return twins
}

func (g *Guard) twinsInMesh(n name) (twins []name) {
	view := g.registry.Lookups.View()
	for _, topic := range view.Topics() {
		if strings.EqualFold(topic, n.topic) {
			twins = append(twins, twinsAmong(n, topic, view.Topic(topic).Channels())...)
		}
	}
	return twins
}

// twinsAmong returns the twins of n among the queues of one topic.
func twinsAmong(n name, topic string, channels []string) (twins []name) {
	for _, channel := range append([]string{""}, channels...) {
		if other := (name{topic, channel}); n.isTwinOf(other) {
			twins = append(twins, other)
		}
	}
	return twins
}
