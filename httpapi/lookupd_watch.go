package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

const (
	// watchPause is the pause after each event, which batches a burst of changes into one.
	watchPause = 50 * time.Millisecond

	// watchKeepalive is the interval of empty events in an idle stream. They keep proxies from
	// closing it, and show the client that this node is up.
	watchKeepalive = 5 * time.Second

	// watchWriteTimeout limits the time for writing one event.
	watchWriteTimeout = 10 * time.Second

	// maxWait is the longest time that a long poll of /watch waits.
	maxWait = 5 * time.Minute
)

var errInvalidArgWait = &apiError{http.StatusBadRequest, "INVALID_ARG_WAIT"}

// watcher follows the registry for one request to /watch. Only that request's goroutine uses it.
type watcher struct {
	a   *lookupdAPI
	req *http.Request

	// purpose is the request's argument "for"; see routesFor.
	purpose string

	// topics names the watched topics, each once. If it is empty, all that the client may see are watched.
	topics []string

	// revision is the revision of the registry that the client has.
	revision uint64

	// routesVersion is the clientRoutes.version of the answers that the client has. When it changes,
	// all watched topics are sent again.
	routesVersion string

	// stopping is set if those routes lead to this node although it stops.
	stopping bool

	// needsSnapshot is set until a client without a valid token has got the full state.
	needsSnapshot bool

	// publishers is the JSON list of the nodes that accept publishes, as it was last sent.
	publishers []byte
}

// watch reports changes as a stream of server-sent events or, with wait=, as a long poll. since= and Last-Event-ID resume from a
// token; one from another process, or one that is too old, yields a snapshot.
func (a *lookupdAPI) watch(w http.ResponseWriter, req *http.Request) {
	q := paramsOf(req)
	if q.malformed {
		writeError(w, errInvalidRequest)
		return
	}
	if !a.awaitSync(req) {
		writeError(w, toAPIError(queue.ErrExiting))
		return
	}
	topics := q.all("topic")
	slices.Sort(topics)
	x := &watcher{a: a, req: req, purpose: q.Get("for"), topics: slices.Clone(slices.Compact(topics))}
	x.resume(cmp.Or(req.Header.Get("Last-Event-Id"), q.Get("since")))
	ctx, cancel := context.WithCancel(req.Context())
	defer cancel()
	go func() { // ends the watch when the node stops
		sleep.Until(ctx, a.Done)
		cancel()
	}()
	if text, ok := q.lookup("wait"); ok {
		wait, err := typed.Duration(text)
		if err != nil || wait < 0 {
			writeError(w, errInvalidArgWait)
			return
		}
		x.poll(ctx, w, min(wait, maxWait))
		return
	}
	x.stream(ctx, w)
}

// resume makes a /watch continue at the registry revision in the client's token. If the token is invalid or from
// another process, the client gets a full snapshot.
func (x *watcher) resume(token string) {
	instance, revision, _ := strings.Cut(token, "-")
	revision, x.routesVersion, _ = strings.Cut(revision, "-")
	at, err := strconv.ParseUint(revision, 10, 64)
	x.revision = at
	x.needsSnapshot = err != nil || instance != x.a.instance
}

// token returns the text with which a client resumes its watch. It names this process, to which the revision belongs.
func (x *watcher) token() string {
	return strings.TrimSuffix(fmt.Sprintf("%s-%d-%s", x.a.instance, x.revision, x.routesVersion), "-")
}

// poll answers a long poll of /watch with the next change, or with an empty report if there is none within wait.
func (x *watcher) poll(ctx context.Context, w http.ResponseWriter, wait time.Duration) {
	report := x.await(ctx, wait)
	if report == nil {
		report = x.report(false, []json.RawMessage{}, nil)
	}
	w.Header()[versionHeader] = versionValue
	write(w, http.StatusOK, jsonType, report)
}

// await returns the next report for the client, or nil if nothing changes within wait.
func (x *watcher) await(ctx context.Context, wait time.Duration) []byte {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		if report := x.next(); report != nil {
			return report
		}
		if v := x.a.Directory.Lookups.View(); v.Revision() == x.revision && !sleep.Until(ctx, v.Changed()) {
			return nil
		}
	}
}

// stream sends events until the client is gone.
func (x *watcher) stream(ctx context.Context, w http.ResponseWriter) {
	out := http.NewResponseController(w)
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no")
	w.WriteHeader(http.StatusOK)
	for wait := time.Duration(0); ctx.Err() == nil; wait = watchKeepalive {
		kind := "change"
		if x.needsSnapshot {
			kind = "snapshot"
		}
		event := []byte(":\n\n") // a comment, which keeps the connection alive
		if report := x.await(ctx, wait); report != nil {
			event = fmt.Appendf(nil, "id: %s\nevent: %s\ndata: %s\n\n", x.token(), kind, report)
		}
		_ = out.SetWriteDeadline(time.Now().Add(watchWriteTimeout))
		if _, err := w.Write(event); err != nil || out.Flush() != nil {
			return
		}
		sleep.For(ctx, watchPause) // pause to batch changes
	}
}

// next returns a report of the changes since the client's revision, or nil if none concerns the
// client, and advances that revision. It returns a snapshot if the registry no longer knows those
// changes.
func (x *watcher) next() []byte {
	if x.needsSnapshot {
		return x.snapshot()
	}
	c := x.a.Directory.Lookups.Since(x.revision)
	if c.All {
		return x.snapshot()
	}
	x.revision = c.View.Revision()
	routes := x.a.routesFor(x.req, x.purpose, c.View)
	x.stopping = routes.LeadsToStoppingNode()
	if version := routes.version(); version != x.routesVersion { // any answer may differ now
		x.routesVersion = version
		c.Nodes = true
		if x.stopping {
			x.publishers = nil // so that a publisher, which watches no topic, gets a report too
		}
		c.Topics = append(c.Topics, x.knownTopics(c.View)...)
	}
	var publishers []byte
	if c.Nodes && !bytes.Equal(x.publishers, routes.PublishersJSON()) {
		x.publishers = routes.PublishersJSON()
		publishers = x.publishers
	}
	changed := c.Topics
	if len(x.topics) > 0 {
		changed = slices.DeleteFunc(changed, func(t string) bool { return !slices.Contains(x.topics, t) })
	} else if hidden := x.a.routes.hiddenTopics(x.req); hidden != nil {
		changed = slices.DeleteFunc(changed, hidden)
	}
	if len(changed) == 0 && publishers == nil {
		return nil
	}
	slices.Sort(changed)
	return x.report(false, topicEntries(routes, slices.Compact(changed)), publishers)
}

// snapshot returns a report with the full state of the watched topics, and makes later changes count from its revision.
func (x *watcher) snapshot() []byte {
	v := x.a.Directory.Lookups.View()
	routes := x.a.routesFor(x.req, x.purpose, v)
	x.revision, x.routesVersion = v.Revision(), routes.version()
	x.needsSnapshot, x.stopping = false, routes.LeadsToStoppingNode()
	x.publishers = routes.PublishersJSON()
	return x.report(true, topicEntries(routes, x.knownTopics(v)), x.publishers)
}

// knownTopics returns the watched topics that exist. The caller must not change the list.
func (x *watcher) knownTopics(v *registry.View) []string {
	if len(x.topics) > 0 {
		return slices.DeleteFunc(slices.Clone(x.topics), func(name string) bool { return v.Topic(name) == nil })
	}
	if hidden := x.a.routes.hiddenTopics(x.req); hidden != nil {
		return visibleTopics(v, hidden)
	}
	return v.Topics()
}

// topicEntries encodes the current state of each topic as its lookup answer with the field "topic" added.
func topicEntries(routes clientRoutes, topics []string) []json.RawMessage {
	list := make([]json.RawMessage, 0, len(topics))
	for _, name := range topics {
		quoted, _ := json.Marshal(name)
		if answer := routes.LookupJSON(name); answer != nil {
			list = append(list, fmt.Appendf(nil, `{"topic":%s,%s`, quoted, answer[len("{"):]))
		} else {
			list = append(list, fmt.Appendf(nil, `{"topic":%s,"deleted":true}`, quoted))
		}
	}
	return list
}

// report encodes the body of an event or poll response. publishers lists the nodes that accept publishes; it is sent only in
// snapshots and when it changes.
func (x *watcher) report(snapshot bool, topics []json.RawMessage, publishers json.RawMessage) []byte {
	b, _ := json.Marshal(struct { // its parts are JSON already
		Token      string            `json:"token"`
		Snapshot   bool              `json:"snapshot"`
		Topics     []json.RawMessage `json:"topics"`
		Publishers json.RawMessage   `json:"publishers,omitempty"`
		Stopping   bool              `json:"stopping,omitempty"`
	}{x.token(), snapshot, topics, publishers, x.stopping})
	return b
}
