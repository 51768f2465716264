package journal

import (
	"strings"
	"testing"
)

func TestMovingLogCountsOnceForTheByteLimit(t *testing.T) {
	const limit = 1500
	withHistory := func(stage Stage) *Replica {
		j := openOn(t, newDisk(1), Options{})
		topic := j.topic("orders")
		topic.Retain(Retention{Bytes: limit, Shared: true})
		publish(t, topic, strings.Repeat("x", 1000))
		topic.Pass()
		topic.SetStage(stage, "")
		must(t, j.Sync())
		return j.replica
	}
	for _, c := range []struct {
		source, target Stage
		cuts           int
	}{{Leaving, Arriving, 0}, {Leaving, Arrived, 0}, {AtRest, Arriving, 0}, {AtRest, Arrived, 1}, {AtRest, AtRest, 1}} {
		replicas := map[string]*Replica{"source": withHistory(c.source), "target": withHistory(c.target)}
		if cuts := Excess(replicas, func(string, Retention) int64 { return limit }); len(cuts) != c.cuts {
			t.Errorf("stages %d and %d: got the cuts %v, want %d", c.source, c.target, cuts, c.cuts)
		}
	}
}
