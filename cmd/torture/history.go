package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// checkHistory reads the mesh-wide history of each topic through one node, and fails the run for acknowledged messages that are missing
// although the policy retains them.
func (t *torture) checkHistory(ctx context.Context) {
	if settings[t.cfg.setting].policy["retain"] == "" || slices.Contains(t.cfg.faults, "full") || slices.Contains(t.cfg.faults, "crumbs") {
		return // a disk that is nearly full keeps less
	}
	for topic := range topics {
		there, err := t.readHistory(ctx, topicName(topic))
		if err != nil {
			t.fail(fmt.Errorf("read the history of %s: %w", topicName(topic), err))
			continue
		}
		missing, example := 0, ""
		for producer, b := range t.ledger.messages {
			for counter, m := range b {
				name := [2]int{producer, counter}
				gone := t.events.moved(int(m.node), m.start) >= 0 || t.events.between(int(m.node), m.start, forever, wiped, damaged) // with its disk or node
				if int(m.topic) != topic || m.outcome != acked || there[name] || gone {
					continue
				}
				missing++
				example = fmt.Sprintf("%d-%d, acknowledged at %v by node %d", producer, counter, m.end, m.node)
			}
		}
		if missing > 0 {
			t.fail(fmt.Errorf("%d messages are not in the history of %s, e.g. %s", missing, topicName(topic), example))
		}
	}
}

// readHistory returns which messages, by producer and counter, a topic has.
func (t *torture) readHistory(ctx context.Context, topic string) (map[[2]int]bool, error) {
	there := map[[2]int]bool{}
	query := url.Values{"topic": {topic}, "from": {"start"}, "until": {"0s"}, "max": {"10000"}}
	for {
		a, err := requestOK(ctx, http.MethodGet, "http://"+t.members()[0].where().http+"/messages?"+query.Encode(), nil)
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(a.text) {
			var m struct{ Body string }
			if err := json.Unmarshal(line, &m); err != nil {
				return nil, err
			}
			producer, counter, ok := decode([]byte(m.Body))
			if !ok {
				return nil, fmt.Errorf("found a body that no producer sent: %.80q", m.Body)
			}
			there[[2]int{producer, counter}] = true
		}
		next := a.header.Get(api.NextHeader)
		if next == "" {
			return there, nil
		}
		query.Set("next", next)
	}
}
