package sim

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// tickTopic is the topic with a schedule. The model knows only its ticks.
const tickTopic = "ticks"

const scheduleArgs = "node=N schedule=D replicas=N home=S " + crashArgs

// setSchedule gives tickTopic a tick at each multiple of an interval or, without one, none. From
// the first such step on, a consumer finishes each tick at once.
func (w *world) setSchedule(s Step) {
	every, replicas := s.duration("schedule", 0), s.text("replicas", "1")
	c := policy.Change{
		Set:   policy.Policy{"durability": "fsync", "replicas": replicas},
		Unset: []string{policy.ScheduleSetting, policy.HomeSetting},
	}
	if every > 0 {
		c.Set[policy.ScheduleSetting] = "@every " + every.String()
	}
	if home := s.text("home", ""); home != "" {
		c.Set[policy.HomeSetting] = home
	}
	w.ticking.Do(func() {
		w.closing.Go(w.consumeTicks)
		w.closing.Go(func() {
			for sleep.For(w.lasting, time.Second) {
				w.tell((*model.Model).ExpectTicks)
			}
		})
	})
	w.withCrash(s, func() {
		w.judged(func(m *model.Model) func(model.Outcome) { return m.SetSchedule(s.node(), every, replicas != "1") },
			func() model.Outcome {
				return w.call(s.node(), nsqdPort, "POST /policy/change", string(c.Body()), "pattern", tickTopic).outcome
			})
	})
}

// endSchedule stops the ticks, so that the journals become idle.
func (w *world) endSchedule() {
	for _, s := range slices.Backward(w.script) {
		if s.Verb == "schedule" {
			time.Sleep(2 * model.Settle) // so that the model expects the latest one
			w.setSchedule(stepf("schedule node=%d replicas=%s", w.running()[0].number, s.text("replicas", "1")))
			return
		}
	}
}

// consumeTicks consumes on one node after another, until the run ends.
func (w *world) consumeTicks() {
	for turn := 0; sleep.For(w.lasting, 300*time.Millisecond); turn++ {
		var members []int
		w.tell(func(m *model.Model) { members = m.Members() })
		if conn, err := w.connect(w.lasting, members[turn%len(members)]); err == nil {
			w.takeTicks(conn)
		}
	}
}

// takeTicks consumes over one connection, for a limited time: its node may be cut off.
func (w *world) takeTicks(conn *wire) {
	ctx, hangUp := context.WithTimeout(w.lasting, 2*msgTimeout)
	defer hangUp()
	context.AfterFunc(ctx, func() { conn.Close() })
	conn.send(nil, "SUB", tickTopic, "billing")
	conn.send(nil, "RDY", 10)
	for {
		kind, frame, err := conn.read()
		if err != nil {
			return
		}
		if kind != messageFrame {
			continue
		}
		stamped, id, body := time.Unix(0, int64(binary.BigEndian.Uint64(frame))), string(frame[10:26]), frame[26:]
		var tick struct{ At time.Time }
		_ = json.Unmarshal(body, &tick) // the model objects to the zero time
		w.say("  the consumer of ticks gets %s, id %s", body, id)
		w.tell(func(m *model.Model) { m.Ticked(tick.At.Sub(w.began), id, stamped.Sub(w.began)) })
		conn.send(nil, "FIN", id)
	}
}

func isTick(body string) bool { return strings.HasPrefix(body, `{"at":`) }

// addSchedule gives a plan a schedule, and moves that change it, its storage and its home.
func (p *planner) addSchedule() {
	storage := ""
	if p.safest() == "replicas=3" {
		storage = "{,replicas=3,replicas=3,replicas=3}"
	}
	first := p.choose("schedule={1s,1s,3s,10s,1m}")
	p.add("schedule node=NODE %s %s", first, storage)
	p.add("wait for=5s")
	p.moves = append(p.moves,
		one("schedule node=NODE {,schedule=1s,schedule=2s,schedule=20s} "+storage),
		one("schedule node=NODE home=nodeNODE "+first+" "+storage))
}
