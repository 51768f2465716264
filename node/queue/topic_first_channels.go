package queue

// A topic keeps its messages until it has a channel, so the first ones must come together. Among them may be
// provisional ones, which the mesh had before this node's restart. Those collect messages only beside another
// channel, because otherwise the topic can keep them also for channels that this node does not know yet.

// ChannelCache knows the channels that the mesh had before this node's restart, while it is unknown whether they
// still exist. Its methods do not block.
type ChannelCache interface {
	// Use returns those channels of a topic. The caller creates them, and they are provisional.
	Use(topic string) []string

	IsProvisional(topic, channel string) bool

	// Adopt makes a channel an ordinary one, and reports whether it was in the cache.
	Adopt(topic, channel string) bool
}

type noChannelCache struct{}

func (noChannelCache) Use(string) []string               { return nil }
func (noChannelCache) IsProvisional(string, string) bool { return false }
func (noChannelCache) Adopt(string, string) bool         { return false }

// beginGrowth prepares for count new channels. If they are the topic's first, end adds the provisional ones. The topic
// pauses until then, or the first new channel would take most of its backlog alone.
func (t *Topic) beginGrowth(count int) (end func()) {
	if count == 0 || t.route.Load().hasOrdinaryChannel {
		return func() {}
	}
	cached := t.options.ChannelCache.Use(t.name)
	if count+len(cached) == 1 {
		return func() {}
	}
	resume := t.AwaitFirstChannels()
	return func() {
		defer resume()
		// Even a provisional channel counts, because the mesh may be about to confirm it.
		if r := t.route.Load(); len(r.consuming) > 0 || len(r.listeners) > 0 {
			_ = t.addEach(cached) // after a failure, the topic refuses messages until it has the channel
		}
	}
}

// AwaitFirstChannels makes a topic keep its messages until end is called, unless it has an ordinary channel already.
func (t *Topic) AwaitFirstChannels() (end func()) {
	if t.route.Load().hasOrdinaryChannel {
		return func() {}
	}
	t.updateRoute(func(r *route) { r.countGrowths(+1) })
	return func() { t.updateRoute(func(r *route) { r.countGrowths(-1) }) }
}

func (r *route) countGrowths(change int) {
	r.growths += change
	r.pausedBy.set(growing, r.growths > 0)
}

// Growing reports whether the topic is getting its first channels.
func (t *Topic) Growing() bool { return t.route.Load().growths > 0 }

// NoteOrdinary tells a topic and the broker's watchers that a channel is no longer provisional.
func (t *Topic) NoteOrdinary(channel string) {
	if !t.route.Load().hasOrdinaryChannel {
		t.updateRoute(func(*route) {}) // derives that again
	}
	t.changed(channel, false)
}

// IsProvisional reports whether the channel exists only because Options.ChannelCache has named it.
func (c *Channel) IsProvisional() bool { return c.options.ChannelCache.IsProvisional(c.topic, c.name) }
