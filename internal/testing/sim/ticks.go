package sim

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// tickTopic is the topic with a schedule. The model knows only its ticks.
const tickTopic = "ticks"

const scheduleArgs = "node=N schedule=D entries=S replace=yes unique=yes replicas=N home=S " + crashArgs

// entriesOf returns the schedule of a step as a user writes it, and the entries that are on. The argument schedule is
// the interval of an entry without a body. entries lists others, as in a:2s+b:5s:off, where a and b are jobs.
func entriesOf(s Step) (value string, on []model.Entry) {
	var lines []string
	if every := s.duration("schedule", 0); every > 0 {
		lines, on = append(lines, "@every "+every.String()), append(on, model.Entry{Every: every})
	}
	for entry := range strings.FieldsFuncSeq(s.text("entries", ""), func(r rune) bool { return r == '+' }) {
		entry, off := strings.CutSuffix(entry, ":off")
		job, interval, _ := strings.Cut(entry, ":")
		every, err := time.ParseDuration(interval)
		must(err)
		line := fmt.Sprintf(`@every %v {"job": %q}`, every, job)
		if off {
			line = "off " + line
		} else {
			on = append(on, model.Entry{Job: job, Every: every})
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n"), on
}

// setSchedule gives tickTopic a schedule or, without entries, none. From the first such step on, a
// consumer finishes each tick at once.
func (w *world) setSchedule(s Step) {
	value, entries := entriesOf(s)
	replicas := s.text("replicas", "1")
	storage := model.Storage{
		Replicated: replicas != "1", Home: s.text("home", ""), Replaces: s.text("replace", "") != "", Unique: s.text("unique", "") != "",
	}
	c := policy.Change{
		Set:   policy.Policy{"durability": "fsync", "replicas": replicas},
		Unset: []string{policy.ScheduleSetting, policy.HomeSetting, policy.ReplaceSetting, policy.UniqueSetting},
	}
	if value != "" {
		c.Set[policy.ScheduleSetting] = value
	}
	if storage.Home != "" {
		c.Set[policy.HomeSetting] = storage.Home
	}
	if storage.Replaces {
		c.Set[policy.ReplaceSetting] = "/job"
	}
	if storage.Unique {
		c.Set[policy.UniqueSetting] = "/job"
	}
	schedule := model.Schedule{Entries: entries, Storage: storage}
	w.ticking.Do(func() {
		w.closing.Go(w.consumeTicks)
		w.closing.Go(func() {
			for sleep.For(w.lasting, time.Second) {
				w.tell((*model.Model).ExpectTicks)
			}
		})
	})
	w.withCrash(s, func() {
		w.judged(func(m *model.Model) func(model.Outcome) { return m.SetSchedule(s.node(), schedule) },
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
		var tick struct {
			At  time.Time
			Job string
		}
		_ = json.Unmarshal(body, &tick) // the model objects to the zero time
		w.say("  the consumer of ticks gets %s, id %s", body, id)
		w.tell(func(m *model.Model) {
			m.Ticked(model.Tick{Job: tick.Job, At: tick.At.Sub(w.began)}, id, stamped.Sub(w.began))
		})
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
	if p.IntN(4) > 0 {
		storage = p.choose(storage) // so that most moves edit only the entries
		first = p.addEntryMoves(storage)
	}
	p.add("schedule node=NODE %s %s", first, storage)
	p.add("wait for=5s")
	p.moves = append(p.moves,
		one("schedule node=NODE {,schedule=1s,schedule=2s,schedule=20s} "+storage),
		one("schedule node=NODE home=nodeNODE "+first+" "+storage))
}

// addEntryMoves adds moves in which two entries stay, in any order, while others come, go, change, repeat them and share
// their jobs. It returns the arguments of a first schedule with those two.
func (p *planner) addEntryMoves(storage string) (first string) {
	a, b, ids := p.choose("a:{1s,3s,10s,1m}"), p.choose("b:{2s,20s,30s}"), p.choose("{,replace=yes,unique=yes}")
	others := "{c:1s,c:2s,c:2s:off,c:20s,a:4s,a:4s:off,b:5s+c:5s," + a + "}"
	for _, entries := range [][]string{{a, b, others + " {,schedule=2s}"}, {others, b, a}, {a, b + "{,:off}"}} {
		p.moves = append(p.moves, one(fmt.Sprintf("schedule node=NODE entries=%s %s %s", strings.Join(entries, "+"), ids, storage)))
	}
	return p.choose(fmt.Sprintf("entries=%s+%s+c:2s{,:off} %s", a, b, ids))
}
