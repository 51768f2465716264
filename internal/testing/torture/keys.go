package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const (
	messageKeys = 300 // of each topic: so few that messages wait for their key, and so many that the keys keep up with the producers
	mostTries   = 10  // of a publish
)

// addFields gives each body of a batch an id and a key, which are those of the earlier batch if it is a repeat. Runs of bodies share a key,
// so that the order inside a batch matters.
func addFields(bodies, earlier []string) {
	key := rand.IntN(messageKeys)
	for i, body := range bodies {
		f := model.Fields{ID: model.Name(body), Key: fmt.Sprint("k", (key+i/3)%messageKeys)}
		if earlier != nil {
			f = model.FieldsOf(earlier[i])
		}
		f.Name, f.Padding = model.Name(body), body
		bodies[i] = f.Body()
	}
}

// repeats reports whether a producer publishes the same messages again: after a failure, and now and then as if it had missed the OK.
func (t *torture) repeats(ok bool, tries int) bool {
	return settings[t.cfg.setting].policy["dedupe"] != "" && tries < mostTries && (!ok || rand.IntN(20) == 0)
}

func (t *torture) nodeAfter(n *node) *node {
	nodes := t.members()
	return nodes[(n.index+1)%len(nodes)]
}

// workTime returns how long a handler takes. Handlers that took no time would hardly ever have two messages of a key at once.
func (t *torture) workTime() time.Duration {
	if !settings[t.cfg.setting].keyed() {
		return 0
	}
	return rand.N(3 * time.Millisecond)
}

// weight returns how often a fault is chosen, compared with the others. With keys even a short run must move the home
// in every way.
func (t *torture) weight(f *fault) int {
	if settings[t.cfg.setting].keyed() && slices.Contains([]string{"home", "rolling", "raise", "drain"}, f.name) {
		return 4
	}
	return 1
}

// strikeHome makes a node's journal the home of all topics.
func strikeHome(t *torture, _ context.Context, n *node, _ time.Duration, _ *rand.Rand) error {
	return t.changeHome(n, "home", filepath.Base(n.dir)) // its name
}

// strikeRaise grows the mesh to five nodes, and gives all topics five replicas for a while.
func strikeRaise(t *torture, ctx context.Context, _ *node, d time.Duration, rng *rand.Rand) error {
	for len(t.members()) < 5 {
		if err := strikeJoin(t, ctx, nil, d, rng); err != nil {
			return err
		}
	}
	err := t.changeHome(t.anyNode(), "replicas", "5")
	sleep.For(ctx, 3*time.Second+d) // the new journals have to form first
	return errors.Join(err, t.changeHome(t.anyNode(), "replicas", "3"))
}

// changeHome sets the policy of the run with one difference. The model is not told, because its promises for three
// replicas hold in any home that has at least as many.
func (t *torture) changeHome(n *node, setting, value string) error {
	policy := maps.Clone(settings[t.cfg.setting].policy)
	policy[setting] = value
	body, err := json.Marshal(policy)
	if err != nil {
		return err
	}
	if err := n.post("/policy/set?pattern=torture*", body); err != nil { // as while another fault keeps that journal from a leader
		t.cfg.logf("the home was not changed: %v", err)
	}
	return nil
}
