package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// A calendar is a set of topics with replace or schedule, and one kind of storage. Each release that runs the mesh
// changes it in one round. Each topic has the channel "workers".
//
//	PREFIX.jobs    has jobs that are moved and cancelled
//	PREFIX.steady  has a tick each second
//	PREFIX.once.N  has had one tick, in round N
//
// After an outage only the latest tick comes, so only a rare tick can show that a release has forgotten it.
type calendar struct {
	t              *testing.T
	node           *node
	prefix         string
	storage, value string // a setting

	began time.Time         // of the present round
	jobs  map[string]string // by id, the entry that each unfinished job must have in the list
	ticks []time.Time       // of PREFIX.once.N
}

func newCalendars(t *testing.T, n *node) []*calendar {
	all := []*calendar{{storage: "durability", value: "fsync"}, {storage: "replicas", value: "3"}}
	for _, c := range all {
		c.t, c.node, c.prefix, c.jobs = t, n, "calendar."+c.storage, map[string]string{}
		testkit.Retry(t, func() error { return c.create("jobs", "replace", "/id") })
		testkit.Retry(t, func() error { return c.create("steady", "schedule", "@every 1s") })
	}
	return all
}

func (c *calendar) create(topic, setting, value string) error {
	topic = c.prefix + "." + topic
	settings, _ := json.Marshal(map[string]string{c.storage: c.value, setting: value})
	if err := c.node.post("/policy/set?pattern="+topic, settings); err != nil {
		return err
	}
	return c.node.create(topic, "workers")
}

// change begins a round. It moves and cancels new jobs, and those that the other release has stored in the round before.
func (c *calendar) change() {
	c.began = time.Now()
	round := len(c.ticks)
	c.scheduleOneTick(fmt.Sprint("once.", round))
	id := func(name string, round int) string { return fmt.Sprint(name, round) }
	for _, name := range []string{"moved", "cancelled", "moved-later", "cancelled-later"} {
		c.publish(id(name, round), "new", 0)
	}
	c.publish(id("moved", round), "moved", longDelay)
	c.cancel(id("cancelled", round), "cancelled")
	if round > 0 {
		c.publish(id("moved-later", round-1), "moved", longDelay)
		c.cancel(id("cancelled-later", round-1), "cancelled")
		c.cancel(id("cancelled", round-1), "unknown")
	}
	if round > 1 {
		c.publish(id("moved", round-2), "moved again", longDelay)
	}
}

// scheduleOneTick gives a topic a tick in a few seconds, and no other for more than an hour.
func (c *calendar) scheduleOneTick(topic string) {
	testkit.Retry(c.t, func() error {
		lead := 2*time.Second + time.Since(c.began) // longer after a slow try
		tick, seconds := rareTick(time.Now().Add(lead))
		if err := c.create(topic, "schedule", fmt.Sprintf("@every %ds", seconds)); err != nil {
			return err
		}
		if !time.Now().Before(tick) {
			return fmt.Errorf("the schedule of %s.%s was set too late for its tick", c.prefix, topic)
		}
		c.ticks = append(c.ticks, tick)
		return nil
	})
}

// rareTick returns a tick near a time, and its long interval. Intervals count from 1970, so it divides the Unix time.
func rareTick(near time.Time) (tick time.Time, seconds int64) {
	const shortest, longest = 60 * 60, 366 * 24 * 60 * 60
	for at := near.Unix(); ; at++ {
		for count := at/longest + 1; count < at/shortest; count++ {
			if at%count == 0 {
				return time.Unix(at, 0), at / count
			}
		}
	}
}

func (c *calendar) publish(id, note string, delay time.Duration) {
	body := fmt.Sprintf(`{"id":%q,"note":%q}`, id, note)
	path := fmt.Sprintf("/pub?topic=%s.jobs&defer=%d", c.prefix, delay.Milliseconds())
	testkit.Retry(c.t, func() error { return c.node.post(path, []byte(body)) })
	c.jobs[id] = "waiting " + body
	if delay > 0 {
		c.jobs[id] = "deferred " + body
	}
}

func (c *calendar) cancel(id, want string) {
	c.t.Helper()
	url := fmt.Sprintf("http://%s/cancel?topic=%s.jobs&id=%s", c.node.where().http, c.prefix, id)
	var got api.Cancellation
	tries := 0
	testkit.Retry(c.t, func() error {
		tries++
		a, err := requestOK(c.t.Context(), http.MethodPost, url, nil)
		if err != nil {
			return err
		}
		return json.Unmarshal(a.text, &got)
	})
	byEarlierTry := tries > 1 && got.Result == "unknown"
	if got.Result != want && !byEarlierTry {
		c.t.Errorf("the cancel of %s in %s.jobs says %q, want %q", id, c.prefix, got.Result, want)
	}
	delete(c.jobs, id)
}

// check ends a round. It finds each job in its last version, no cancelled one, and each tick once.
func (c *calendar) check() {
	c.t.Helper()
	testkit.Retry(c.t, func() error {
		found, err := c.list("jobs")
		var got []string
		for _, m := range found {
			for _, place := range m.Places {
				got = append(got, fmt.Sprintf("%s %s", place.State, m.Bytes()))
			}
		}
		slices.Sort(got)
		if want := slices.Sorted(maps.Values(c.jobs)); err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("%s.jobs has %s, want %s", c.prefix, got, want)
		}
		return err
	})
	time.Sleep(time.Until(c.ticks[len(c.ticks)-1]))
	c.awaitTick("steady", c.began)
	for round, tick := range slices.Backward(c.ticks) { // the new tick shows that the others have had the time to repeat
		c.awaitTick(fmt.Sprint("once.", round), tick)
	}
}

// awaitTick waits until a topic has a tick that is not before a time, and fails the test if it has any tick twice.
func (c *calendar) awaitTick(topic string, from time.Time) {
	c.t.Helper()
	testkit.Retry(c.t, func() error {
		found, err := c.list(topic)
		seen, hasCome := map[int64]bool{}, false
		for _, m := range found {
			var tick struct{ At time.Time }
			if err := json.Unmarshal(m.Bytes(), &tick); err != nil {
				return err
			}
			if seen[tick.At.Unix()] {
				c.t.Fatalf("%s.%s has the tick %s twice", c.prefix, topic, m.Bytes())
			}
			seen[tick.At.Unix()] = true
			hasCome = hasCome || !tick.At.Before(from)
		}
		if err == nil && !hasCome {
			return fmt.Errorf("%s.%s has no tick since %v", c.prefix, topic, from)
		}
		return err
	})
}

// list returns the unfinished messages of a topic's channel in the whole mesh.
func (c *calendar) list(topic string) ([]api.FoundMessage, error) {
	var found api.Found
	url := fmt.Sprintf("http://%s/api/v1/messages?topic=%s.%s&channel=workers&max=1000", c.node.where().http, c.prefix, topic)
	if err := get(c.t.Context(), url, &found); err != nil {
		return nil, err
	}
	if found.Next != "" || len(found.Missing) > 0 {
		return nil, fmt.Errorf("the list of %s.%s is incomplete", c.prefix, topic)
	}
	return found.Messages, nil
}
