package watch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// pollWait is how long a long poll waits for updates. An empty answer then shows that the lookup
	// is alive.
	pollWait = 10 * time.Second

	// minAnswerTimeout is the time that a lookup gets to answer at first. It doubles while none does.
	minAnswerTimeout = 3 * time.Second

	// minPause is the pause before the next request. It doubles up to maxPause while no lookup answers.
	minPause = 50 * time.Millisecond
	maxPause = 5 * time.Second

	// stoppingPause is the time between two rounds while only the lookups of stopping nodes answer.
	stoppingPause = time.Second

	// maxReport limits the bytes that are read of an answer.
	maxReport = 16 << 20
)

var (
	errSilent   = errors.New("lookup did not answer in time")
	errNotFound = errors.New("not found")
)

// lookup is the state of one lookup address of a group.
type lookup struct {
	endpoint

	// failed is set if the last request has failed, and that was logged.
	failed bool

	// hasAnswered is set for good after the first answer, which is logged.
	hasAnswered bool

	// stock is set if the lookup has no /watch, and so must be polled.
	stock bool

	// stopping is set if the last request has brought a Report with Stopping, and there are other lookups to try.
	stopping bool
}

// run queries the lookups for a group of watchers until ctx ends. Each round fetches the state, and then long-polls or
// sleeps. A new watcher interrupts only that wait, never the fetch, so a hung lookup still reaches its timeout.
func (g *group) run(ctx context.Context) {
	g.adaptTimeout(0)
	for pause := minPause; ; {
		idle, requests := g.beginRound(ctx)
		if len(g.watching) == 0 {
			return
		}
		watched, answered := g.askLookups(ctx, requests)
		if ctx.Err() != nil {
			return
		}
		for _, r := range requests {
			r.watcher.markTried()
			r.answered <- answered
		}
		switch {
		case watched != nil:
			pause = minPause
			g.longPoll(idle, watched)
		case answered:
			pause = minPause
			sleep.For(idle, time.Until(g.nextPoll))
		default:
			sleep.For(idle, pause/2+rand.N(pause/2))
			pause = min(2*pause, maxPause)
		}
	}
}

// askLookups asks the lookups in turn, up to the first that has /watch and is not stopping, which it returns. Stock
// lookups are all asked, because each may know other nodes.
func (g *group) askLookups(ctx context.Context, requests []request) (watched *lookup, answered bool) {
	due := g.watching
	betweenPolls := time.Now().Before(g.nextPoll)
	if betweenPolls { // stock lookups are polled early only for the watchers that ask now
		due = nil
		for _, r := range requests {
			due = append(due, r.watcher)
		}
	}
	if len(requests) > 0 {
		g.token = "" // those watchers need the full state, not the changes since the last answer
	}
	silent := false
	for range g.lookups {
		l := g.lookups[g.current]
		if !betweenPolls || !l.failed { // or a hung lookup would delay every new watcher
			err := g.askLookup(ctx, l, due, betweenPolls)
			if ctx.Err() != nil {
				return nil, false
			}
			g.record(l, err)
			if err == nil && !l.stock && !l.stopping {
				g.nextPoll = time.Time{}
				return l, true
			}
			answered = answered || err == nil
			silent = silent || errors.Is(err, errSilent)
		}
		g.current = (g.current + 1) % len(g.lookups)
	}
	switch {
	case !answered:
		g.nextPoll = time.Time{}
		if silent {
			g.adaptTimeout(g.answerTimeout) // doubles the timeout, in case the lookups are only slow
		}
	case betweenPolls:
	case slices.ContainsFunc(g.lookups, func(l *lookup) bool { return l.stopping }):
		g.nextPoll = time.Now().Add(stoppingPause)
	default:
		jittered := float64(g.poll) * (1 + g.jitter*(rand.Float64()-0.5))
		g.nextPoll = time.Now().Add(max(minPause, time.Duration(jittered)))
	}
	return nil, answered
}

// askLookup asks for the present state. A stock lookup is tried for /watch at each poll, since a node may have replaced it.
func (g *group) askLookup(ctx context.Context, l *lookup, due []*Watcher, betweenPolls bool) error {
	if !l.stock || !betweenPolls {
		begin := time.Now()
		err := g.requestWatch(ctx, l, 0)
		if err == nil {
			g.adaptTimeout(time.Since(begin))
		}
		if l.stock = errors.Is(err, errNotFound); !l.stock {
			return err
		}
	}
	g.token = ""
	return g.pollStock(ctx, l, due)
}

// adaptTimeout sets the timeout to twice the last response time, within limits. A hung lookup is left soon, and slow ones
// still work.
func (g *group) adaptTimeout(took time.Duration) {
	g.answerTimeout = max(minAnswerTimeout, 2*took)
	if g.timeout > 0 {
		g.answerTimeout = min(g.answerTimeout, g.timeout)
	}
}

// longPoll asks one lookup for updates until a request fails, its node stops or ctx ends.
func (g *group) longPoll(ctx context.Context, l *lookup) {
	for sleep.For(ctx, minPause) { // changes often come together
		if err := g.requestWatch(ctx, l, pollWait); (err != nil || l.stopping) && ctx.Err() == nil {
			g.record(l, err)
			g.current = (g.current + 1) % len(g.lookups)
			return
		}
	}
}

// requestWatch long-polls GET /watch for changes of the group's topics, and passes the answer to the watchers.
func (g *group) requestWatch(ctx context.Context, l *lookup, wait time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, wait+g.answerTimeout, errSilent)
	defer cancel()
	q := url.Values{"wait": {wait.String()}}
	for _, w := range g.watching {
		if !slices.Contains(q["topic"], w.topic) {
			q.Add("topic", w.topic)
		}
	}
	if g.token != "" {
		q.Set("since", g.token)
	}
	l.stopping = false
	text, err := g.get(ctx, l, "watch", "application/json", q)
	if err != nil {
		return err
	}
	return g.handleReport(l, text)
}

// pollStock asks a lookup that has no /watch: which nsqds have the topic or, without one, which there are.
func (g *group) pollStock(ctx context.Context, l *lookup, due []*Watcher) (err error) {
	byTopic := map[string]*Report{}
	for _, w := range due {
		if byTopic[w.topic] == nil {
			if byTopic[w.topic], err = g.stockReport(ctx, l, w.topic); err != nil {
				return err
			}
		}
		w.deliver(byTopic[w.topic])
	}
	return nil
}

// stockReport asks a stock nsqlookupd for the nsqds that have a topic, or for all if topic is empty.
func (g *group) stockReport(ctx context.Context, l *lookup, topic string) (*Report, error) {
	begin := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, g.answerTimeout, errSilent)
	defer cancel()
	path := "lookup"
	if topic == "" {
		path = "nodes"
	}
	text, err := g.get(ctx, l, path, "application/vnd.nsq; version=1.0", url.Values{"topic": {topic}})
	if err != nil {
		return nil, err
	}
	var t Topic
	if err := json.Unmarshal(text, &t); err != nil {
		return nil, fmt.Errorf("read answer: %w", err)
	}
	g.adaptTimeout(time.Since(begin))
	t.Topic = topic
	r := &Report{Stock: true, Topics: []Topic{t}}
	if topic == "" {
		r.Publishers = append([]Node{}, t.Producers...)
	}
	return r, nil
}

// get sends a GET to a lookup. An unknown topic yields an empty answer, and any other 404 yields errNotFound.
func (g *group) get(ctx context.Context, l *lookup, path, accept string, query url.Values) ([]byte, error) {
	u := l.url.JoinPath(path)
	for key, values := range u.Query() {
		query[key] = append(query[key], values...)
	}
	u.RawQuery = query.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
	}
	req.Header.Set("Accept", accept)
	if g.secret != "" && l.getsSecret {
		req.Header.Set("Authorization", "Bearer "+g.secret)
	}
	resp, err := g.client.Do(req)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	defer resp.Body.Close()
	isDenied := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden
	if isDenied && g.secret != "" && !l.getsSecret {
		return nil, fmt.Errorf("%s: status %s; to send the secret, begin the address with https://, or with http:// to send it unencrypted",
			path, resp.Status)
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNotFound {
		return nil, fmt.Errorf("%s: status %s", path, resp.Status)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxReport))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read answer: %w", err)
	case resp.StatusCode == http.StatusOK:
		return text, nil
	case path == "lookup" && bytes.Contains(text, []byte("TOPIC_NOT_FOUND")):
		return []byte("{}"), nil
	}
	return nil, fmt.Errorf("%s: %w", path, errNotFound)
}

// handleReport passes an answer of /watch to the watchers, unless its version token shows that nothing has changed.
func (g *group) handleReport(l *lookup, text []byte) error {
	r, err := parseReport(text)
	if err != nil {
		return err
	}
	l.stopping = r.Stopping && len(g.lookups) > 1
	if r.Token == g.token {
		return nil
	}
	g.token = r.Token
	for _, w := range g.watching {
		w.deliver(r)
	}
	return nil
}

// record notes the result of a request, and logs it if it differs from the last one.
func (g *group) record(l *lookup, err error) {
	switch log := g.watching[0].mesh.Log; {
	case err != nil && !l.failed:
		log.Warn("failed to query lookup", "lookup", l.url.Host, "err", err)
	case err == nil && (l.failed || !l.hasAnswered):
		log.Info("watching", "lookup", l.url.Host)
	}
	l.failed = err != nil
	l.hasAnswered = l.hasAnswered || err == nil
}
