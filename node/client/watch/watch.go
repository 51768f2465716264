package watch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	pollWait     = 10 * time.Second      // for updates; an empty answer shows that the lookup is alive
	answerGrace  = 3 * time.Second       // for a lookup to answer beyond that
	stockTimeout = 12 * time.Second      // for a lookup without /watch
	minPause     = 50 * time.Millisecond // before the next request; doubled while no lookup answers
	maxPause     = 5 * time.Second
	maxReport    = 16 << 20 // bounds what a lookup can make a client keep
)

var (
	errSilent   = errors.New("lookup did not answer in time")
	errNotFound = errors.New("not found")
	errPolled   = errors.New("polled") // nothing failed: the lookup has no /watch, and has answered
)

type lookup struct {
	url    *url.URL
	failed bool // its last request failed, and that was logged
	known  bool // it has answered
}

// longPoll long-polls one lookup for updates until a request fails.
func (g *group) longPoll(ctx context.Context, l *lookup) (answered bool, err error) {
	for ctx.Err() == nil {
		wait := pollWait
		if !answered {
			wait = 0 // so that a dead lookup is soon known
		}
		if err := g.requestWatch(ctx, l, wait); errors.Is(err, errNotFound) {
			return g.pollStock(ctx, l)
		} else if err != nil {
			return answered, err
		}
		if !answered {
			answered = true
			g.markReachable(l)
		}
		sleep.For(ctx, minPause) // changes often come together
	}
	return answered, context.Cause(ctx)
}

func (g *group) requestWatch(ctx context.Context, l *lookup, wait time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, wait+answerGrace, errSilent)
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
	resp, err := g.get(ctx, l, "watch", "application/json", q)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxReport))
	if err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	return g.handleReport(text)
}

// pollStock asks a lookup that has no /watch: which nsqds have the topic or, without one, which there are.
func (g *group) pollStock(ctx context.Context, l *lookup) (answered bool, err error) {
	byTopic := map[string]*Report{}
	for _, w := range g.watching {
		if !g.needsPoll(w) {
			continue
		}
		r := byTopic[w.topic]
		if r == nil {
			if r, err = g.stockReport(ctx, l, w.topic); err != nil {
				return false, err
			}
			byTopic[w.topic] = r
		}
		w.deliver(r)
		w.asked++
	}
	g.token = ""
	g.markReachable(l)
	return true, errPolled
}

func (g *group) stockReport(ctx context.Context, l *lookup, topic string) (*Report, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, stockTimeout, errSilent)
	defer cancel()
	path := "lookup"
	if topic == "" {
		path = "nodes"
	}
	resp, err := g.get(ctx, l, path, "application/vnd.nsq; version=1.0", url.Values{"topic": {topic}})
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	var t Topic
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxReport)).Decode(&t); err != nil {
		return nil, fmt.Errorf("read answer: %w", err)
	}
	t.Topic = topic
	r := &Report{Stock: true, Topics: []Topic{t}}
	if topic == "" {
		r.Publishers = append([]Node{}, t.Producers...)
	}
	return r, nil
}

func (g *group) get(ctx context.Context, l *lookup, path, accept string, query url.Values) (*http.Response, error) {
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
	if g.secret != "" {
		req.Header.Set("Authorization", "Bearer "+g.secret)
	}
	resp, err := g.client.Do(req)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	switch resp.StatusCode {
	case http.StatusOK:
		return resp, nil
	case http.StatusNotFound:
		if text, _ := io.ReadAll(io.LimitReader(resp.Body, 4096)); path == "lookup" && bytes.Contains(text, []byte("TOPIC_NOT_FOUND")) {
			resp.Body = io.NopCloser(strings.NewReader("{}"))
			return resp, nil
		}
		err = errNotFound
	default:
		err = fmt.Errorf("status %s", resp.Status)
	}
	_ = resp.Body.Close()
	return nil, fmt.Errorf("%s: %w", path, err)
}

// handleReport passes a report to the watchers, unless its token is unchanged.
func (g *group) handleReport(text []byte) error {
	r, err := parseReport(text)
	if err != nil || r.Token == g.token {
		return err
	}
	g.token = r.Token
	for _, w := range g.watching {
		w.deliver(r)
	}
	return nil
}

func (g *group) markReachable(l *lookup) {
	if l.failed || !l.known {
		g.log.Info("watching", "lookup", l.url.Host)
	}
	l.failed, l.known = false, true
}
