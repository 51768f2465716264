package registry

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// id makes an owner id that is easy to read in a failure.
func id(n int) string { return fmt.Sprintf("%032x", n+1) }

// fakeMembership is a Membership that records broadcasts. All nodes are alive but those that were killed.
type fakeMembership struct {
	mu        sync.Mutex
	dead      map[string]bool
	since     map[string]time.Time
	forgotten []string
	chunks    [][]byte
}

func (c *fakeMembership) Missing() map[string]time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	missing := map[string]time.Time{}
	for owner, dead := range c.dead {
		if dead && !slices.Contains(c.forgotten, owner) {
			missing[owner] = c.since[owner]
		}
	}
	return missing
}

func (c *fakeMembership) Names() map[string]string { return nil }

func (c *fakeMembership) Expect(owner string, since time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.since[owner]; !known {
		c.since[owner] = since
	}
}

func (c *fakeMembership) forget(owner string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgotten = append(c.forgotten, owner)
}

func (c *fakeMembership) Forgotten(owner string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.forgotten, owner)
}

func (c *fakeMembership) Broadcast(chunk []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.chunks = append(c.chunks, chunk)
}

func (c *fakeMembership) Alive(owner string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.dead[owner]
}

func (c *fakeMembership) setDead(owner string, dead bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead == nil {
		c.dead, c.since = map[string]bool{}, map[string]time.Time{}
	}
	c.dead[owner] = dead
	delete(c.since, owner)
}

// takeBroadcasts returns the chunks broadcast since the last call.
func (c *fakeMembership) takeBroadcasts() [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	chunks := c.chunks
	c.chunks = nil
	return chunks
}

func newTest(n int) *Registry {
	r := New(Options{ID: id(n), Generation: 1}, &fakeMembership{})
	r.SetNode(Node{
		Name: fmt.Sprintf("node-%d", n), Hostname: fmt.Sprintf("host-%d", n), BroadcastAddress: fmt.Sprintf("10.0.0.%d", n),
		TCPPort: 4150, HTTPPort: 4151, Version: "1.0.0",
	})
	return r
}

// pull copies the documents of from to to, as gossip does.
func pull(t *testing.T, to, from *Registry) {
	t.Helper()
	for range 10 {
		want := to.Missing(from.Digest())
		if want == nil {
			return
		}
		for _, chunk := range from.Answer(want) {
			if _, err := to.Merge(chunk); err != nil {
				t.Fatalf("merge: %v", err)
			}
		}
	}
	t.Fatal("documents are still missing after 10 pulls")
}

func lookup(r *Registry, topic string) string {
	t := r.Lookups.View().Topic(topic)
	if t == nil {
		return "unknown"
	}
	var producers []string
	for _, p := range t.Producers() {
		producers = append(producers, p.BroadcastAddress)
	}
	return strings.Join(t.Channels(), ",") + " | " + strings.Join(producers, ",")
}

func wantLookup(t *testing.T, r *Registry, topic, want string) {
	t.Helper()
	if got := lookup(r, topic); got != want {
		t.Errorf("%s is %q, want %q", topic, got, want)
	}
}

func with(channels ...string) Topic {
	t := Topic{}
	for _, c := range channels {
		t.Channels = append(t.Channels, Channel{Name: c})
	}
	return t
}

func TestOwnTopics(t *testing.T) {
	r := newTest(1)
	r.SetTopic("orders", with("billing", "archive"))
	wantLookup(t, r, "orders", "archive,billing | 10.0.0.1")
	r.SetTopic("orders", with("billing", "tail#ephemeral"))
	wantLookup(t, r, "orders", "billing,tail#ephemeral | 10.0.0.1")
	if got := r.Lookups.Channels("orders"); !slices.Equal(got, []string{"billing"}) {
		t.Errorf("channels for a new topic are %v", got)
	}
	before := r.own.version
	r.SetTopic("orders", with("tail#ephemeral", "billing"))
	if r.own.version != before {
		t.Error("setting the same topic again made a new version")
	}
	r.RemoveTopic("orders")
	wantLookup(t, r, "orders", "unknown")
	if len(r.index.topics) != 0 {
		t.Errorf("an index is left: %v", r.index.topics)
	}
}

func TestOthersSeeTopics(t *testing.T) {
	a, b := newTest(1), newTest(2)
	a.SetTopic("orders", with("billing"))
	b.SetTopic("orders", with("archive"))
	b.SetTopic("audit", with())
	pull(t, a, b)
	pull(t, b, a)
	for _, r := range []*Registry{a, b} {
		wantLookup(t, r, "orders", "archive,billing | 10.0.0.1,10.0.0.2")
		wantLookup(t, r, "audit", " | 10.0.0.2")
	}
	if a.Hash() != b.Hash() || a.Hash() == 0 {
		t.Errorf("hashes are %x and %x", a.Hash(), b.Hash())
	}
	b.RemoveTopic("orders")
	pull(t, a, b)
	wantLookup(t, a, "orders", "billing | 10.0.0.1")
}

func TestNodeWithoutNsqdIsNoProducer(t *testing.T) {
	r := New(Options{ID: id(1)}, nil)
	r.SetNode(Node{Name: "n", BroadcastAddress: "a"})
	if got := string(r.Lookups.View().NodesJSON()); got != `{"producers":[]}` {
		t.Errorf("nodes are %s", got)
	}
	if got := string(r.Lookups.View().TopicsJSON()); got != `{"topics":[]}` {
		t.Errorf("topics are %s", got)
	}
}

func TestHeldDocumentIsHiddenUntilAdvertise(t *testing.T) {
	a, b := newTest(1), newTest(2)
	held := New(Options{ID: id(3), Generation: 5, Hold: true}, &fakeMembership{})
	held.SetNode(Node{BroadcastAddress: "10.0.0.3", TCPPort: 1})
	held.SetTopic("late", with())
	wantLookup(t, held, "late", " | 10.0.0.3")
	pull(t, a, held)
	wantLookup(t, a, "late", "unknown")
	held.Advertise()
	pull(t, b, held)
	wantLookup(t, b, "late", " | 10.0.0.3")
}

func TestBadOwnNamesAreLeftOut(t *testing.T) {
	r := newTest(1)
	r.SetTopic("a/b", with())
	r.SetTopic("ok", with("fine", "not/fine"))
	wantLookup(t, r, "ok", "fine | 10.0.0.1")
	if got := r.Lookups.View().Topics(); !slices.Equal(got, []string{"ok"}) {
		t.Errorf("topics are %v", got)
	}
}

func createTopic(r *Registry, topic string) Stamp { return createChannel(r, topic, "") }

func createChannel(r *Registry, topic, channel string) Stamp {
	return r.Intents.Intend(Intent{Kind: Create, Topic: topic, Channel: channel})
}

func deleteTopic(r *Registry, topic string) Stamp { return deleteChannel(r, topic, "") }

func deleteChannel(r *Registry, topic, channel string) Stamp {
	return r.Intents.Intend(Intent{Kind: Delete, Topic: topic, Channel: channel})
}

func pauseTopic(r *Registry, topic string, paused bool) { pauseChannel(r, topic, "", paused) }

func pauseChannel(r *Registry, topic, channel string, paused bool) {
	r.Intents.Intend(Intent{Kind: Pause, Topic: topic, Channel: channel, Paused: paused})
}

func propose(r *Registry, kind IntentKind, topic, channel string, paused bool) []byte {
	return r.Intents.Proposal(Intent{Kind: kind, Topic: topic, Channel: channel, Paused: paused})
}
