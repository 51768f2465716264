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

// checkHistory reads the mesh-wide history of each topic through one node, and has the model check it.
func (t *torture) checkHistory(ctx context.Context) {
	if settings[t.cfg.setting].policy["retain"] == "" || slices.Contains(t.cfg.faults, "full") || slices.Contains(t.cfg.faults, "crumbs") {
		return // those faults need small disks, which keep less
	}
	for topic := range topics {
		bodies, err := t.readHistory(ctx, topicName(topic))
		if err != nil {
			t.fail(fmt.Errorf("read the history of %s: %w", topicName(topic), err))
			continue
		}
		t.ledger.model.History(topicName(topic))(bodies)
	}
}

func (t *torture) readHistory(ctx context.Context, topic string) (bodies []string, err error) {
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
			bodies = append(bodies, m.Body)
		}
		next := a.header.Get(api.NextHeader)
		if next == "" {
			return bodies, nil
		}
		query.Set("next", next)
	}
}
