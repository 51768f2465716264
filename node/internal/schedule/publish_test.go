package schedule

import (
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestEachEntryGetsItsOwnTick(t *testing.T) {
	const a, b = `{"job":"a"}`, `{"job":"b"}`
	const aAt110, aAt120 = `{"at":"1970-01-01T00:01:50Z","job":"a"}`, `{"at":"1970-01-01T00:02:00Z","job":"a"}`
	const bAt120, fullAt120 = `{"at":"1970-01-01T00:02:00Z","job":"b"}`, `{"at":"1970-01-01T00:02:00Z","job":"a","full":true}`
	for name, c := range map[string]struct {
		schedule, replace string
		want              []string
	}{
		"the same times":         {"@every 10s " + a + "; @every 10s " + b, "", []string{aAt120, bAt120}},
		"other times":            {"@every 10s " + a + "; @every 1m " + b, "", []string{aAt120, bAt120}},
		"other ids":              {"@every 10s " + a + "; @every 1m " + b, "/job", []string{aAt120, bAt120}},
		"one body in one second": {"@every 10s " + a + "; @every 1m " + a, "", []string{aAt120}},
		"one body in two":        {"@every 55s " + a + "; @every 1m " + a, "", []string{aAt110, aAt120}},
		"one id":                 {"@every 10s " + a + `; @every 1m {"job":"a","full":true}`, "/job", []string{fullAt120}},
		"one id in two seconds":  {`@every 1m {"job":"a","full":true}; @every 55s ` + a, "/job", []string{fullAt120}},
		"off":                    {"off @every 10s " + a + "; @every 1m " + b, "", []string{bAt120}},
	} {
		testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
			n := m.Add(registry.Node{})
			n.Limits.Durability = policy.OnDisk
			if c.replace != "" {
				var err error
				n.Limits.Replace, err = field.Parse(c.replace)
				m.Check(err)
			}
			consumer := n.Subscribe("reports", "c", queue.Terms{})
			sink, _ := durable.Of(n.Topic("reports")).Sink()
			home, err := n.Journals.Part(sink, "reports")
			m.Check(err)
			j := jobOf(t, c.schedule, nil, 100)
			o := Options{IsDoomed: func(string, string) bool { return false }}
			for range 2 { // the second visit must add nothing
				v := visit{o: &o, plan: j.plan, now: time.Unix(121, 0), queue: n.Topic("reports"), home: home}
				m.Check(v.publish())
			}
			var got []string
			consumer.SetReady(10)
			for range 10 {
				time.Sleep(time.Second)
				for _, tick := range consumer.Take(make([]message.Message, 0, 10)) {
					got = append(got, tick.Body)
				}
			}
			if slices.Sort(got); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
