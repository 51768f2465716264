package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

const (
	// eventInterval is the interval between checks for changes.
	eventInterval = 2 * time.Second

	// keepAliveInterval is the interval of keep-alive comments for proxies.
	keepAliveInterval = 15 * time.Second

	// eventWriteTimeout is the timeout for writing one event.
	eventWriteTimeout = 10 * time.Second
)

// Change is an event: the totals and the requested rows whose numbers changed.
type Change struct {
	Totals   *Totals      `json:"totals,omitempty"`
	Nodes    []NodeRow    `json:"nodes,omitempty"`
	Topics   []TopicRow   `json:"topics,omitempty"`
	Channels []ChannelRow `json:"channels,omitempty"`
	Missing  []Missing    `json:"missing"`
}

// eventStream remembers what one client received last.
type eventStream struct {
	a *Admin

	// wants holds the names that the client follows: TOPIC, TOPIC:CHANNEL, or "*" for all.
	wants map[string]bool

	// sent holds the last JSON of each row's counters, by its name. Keys that name no queue contain a
	// space, so they cannot collide.
	sent map[string]string
}

// stream sends Changes as server-sent events until the client leaves, its user may no longer see them, or the node stops:
// ?of=topic or topic:channel (repeatable), or ?of=* for all.
func (a *Admin) stream(w http.ResponseWriter, req *http.Request) {
	events := &eventStream{a: a, wants: map[string]bool{}, sent: map[string]string{}}
	for _, of := range req.URL.Query()["of"] {
		events.wants[of] = true
	}
	head := w.Header()
	head.Set("Content-Type", "text/event-stream")
	head.Set("Cache-Control", "no-store")
	head.Set("X-Accel-Buffering", "no")
	out := http.NewResponseController(w)
	tick := time.NewTicker(eventInterval)
	defer tick.Stop()
	for sent := time.Now(); ; {
		ctx := refreshed(req.Context())
		if a.Allow(ctx, ViewsSome(req)) != nil {
			return
		}
		message := events.next(ctx)
		if message == nil && time.Since(sent) >= keepAliveInterval {
			message = []byte(":\n\n")
		}
		if message != nil {
			sent = time.Now()
			_ = out.SetWriteDeadline(sent.Add(eventWriteTimeout)) // writers without deadlines, as in tests, do not block either
			if _, err := w.Write(message); err != nil || out.Flush() != nil {
				return
			}
		}
		select {
		case <-req.Context().Done():
			return
		case <-a.ended:
			return
		case <-tick.C:
		}
	}
}

// next returns the next event, or nil if nothing changed.
func (f *eventStream) next(ctx context.Context) []byte {
	s, err := f.a.State(ctx)
	if err != nil {
		return nil
	}
	c := Change{Missing: s.Missing}
	if f.changed("all topics", s.Totals) {
		c.Totals = &s.Totals
	}
	c.Nodes = filter(s.Nodes, func(n NodeRow) bool { return f.changed("node "+n.Name, n.Counts) })
	c.Topics = filter(s.Topics, func(t TopicRow) bool { return (f.wants["*"] || f.wants[t.Name]) && f.changed(t.Name, t.Counts) })
	c.Channels = filter(s.Channels, func(n ChannelRow) bool {
		name := n.Topic + ":" + n.Name
		return (f.wants["*"] || f.wants[n.Topic] || f.wants[name]) && f.changed(name, n.Counts)
	})
	if !f.changed("missing nodes", c.Missing) && c.Totals == nil && len(c.Nodes)+len(c.Topics)+len(c.Channels) == 0 {
		return nil
	}
	data, _ := json.Marshal(c) // plain data cannot fail
	return fmt.Appendf(nil, "event: change\ndata: %s\n\n", data)
}

// changed reports whether a value has changed since the client received it, and remembers it. Values are compared as JSON, where NaN equals NaN.
func (f *eventStream) changed(name string, value any) bool {
	b, err := json.Marshal(value)
	changed := err == nil && f.sent[name] != string(b)
	f.sent[name] = string(b)
	return changed
}
