package queue

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// A topic owes a channel that it should have and has failed to create, as when its journal cannot write. Until it has that channel it refuses
// messages and keeps those that wait, because the channel would miss them.

// AddChannels creates those channels that are missing, as far as it can. Each gets all messages that wait in the topic, of which the first
// would otherwise take most. Calls for one topic must not overlap.
func (t *Topic) AddChannels(names []string) (failed error) {
	if len(names) > 1 && len(t.route.Load().takers) == 0 {
		t.set(func(r *route) { r.held.set(growing, true) })
		defer t.set(func(r *route) { r.held.set(growing, false) })
	}
	for _, name := range names {
		limit := t.options.MaxTopicChannels
		if t.route.Load().owed[name] != nil { // it has been admitted already
			limit = 0
		}
		_, err := t.addOrOwe(name, limit)
		failed = errors.Join(failed, err)
	}
	return failed
}

// addOrOwe is findOrAdd for a channel that must miss no message.
func (t *Topic) addOrOwe(name string, limit int) (*Channel, error) {
	c, err := t.findOrAdd(name, limit)
	if err != nil && !errors.Is(err, ErrExiting) && !errors.Is(err, ErrTooMany) { // a limit must not stop the other channels
		t.setOwed(name, err)
	}
	return c, err
}

// Owed returns the names of the channels that the topic owes. AddChannels tries again to create them.
func (t *Topic) Owed() []string { return t.route.Load().owedNames() }

// Waive makes the topic do without a channel that it owes.
func (t *Topic) Waive(channel string) { t.setOwed(channel, nil) }

// setOwed records why a channel is owed. Nil means that it is not.
func (t *Topic) setOwed(name string, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	was, is := t.route.Load().owed[name] != nil, why != nil && t.FindChannel(name) == nil
	if was != is {
		t.reroute(func(r *route) { r.setOwed(name, why) })
		t.changed(name, t.inMetadata(name))
	}
}

func (r *route) setOwed(name string, why error) {
	owed := map[string]error{name: why}
	maps.Copy(owed, r.owed)
	if why == nil {
		delete(owed, name)
	}
	r.owed = owed
}

func (r *route) owedNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.owed)), func(name string) bool { return name == "" })
}

// owedError returns the refusal of a topic that owes channels.
func (r *route) owedError() error {
	first := slices.Min(slices.Collect(maps.Keys(r.owed)))
	return fmt.Errorf("%w: %w", ErrNoJournal, r.owed[first])
}

// Shared reports whether the channel has had a local consumer that takes the messages of other nodes too.
func (c *Channel) Shared() bool { return c.shared.Load() }
