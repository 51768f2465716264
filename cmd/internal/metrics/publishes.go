package metrics

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

// Publishes says how publishers fare at a node.
type Publishes struct {
	Refusals []api.TopicRefusal
	Refused  map[api.Reason]uint64
	Times    map[string]Histogram // by durability
	Syncs    Histogram

	Schedules map[string]api.Schedule // by topic
}

// publishes sends the refusals and durations of publishes. At most limit topics get a series of their own.
func (s *scrape) publishes(p Publishes, limit int, excludeEphemeral bool) {
	s.schedules(p.Schedules, limit)
	for _, r := range p.Refusals {
		excluded := excludeEphemeral && names.Ephemeral(r.Topic)
		if !r.Now || limit <= 0 || excluded {
			continue
		}
		limit--
		gauge(s, "topic_refusing", "1 while this node would refuse any publish to the topic, whether or not somebody tries. Absent otherwise.",
			1, "topic", r.Topic, "reason", string(r.Reason))
	}
	for _, reason := range slices.Sorted(maps.Keys(p.Refused)) {
		counter(s, "refused_publishes_total", "Publishes that got an error, on any port. The runbook explains the reasons.",
			p.Refused[reason], "reason", string(reason))
	}
	for _, durability := range slices.Sorted(maps.Keys(p.Times)) {
		histogram(s, "publish_duration_seconds", "Time to store or forward a batch of publishes that succeeds. Of those into memory, one in 64 is timed.",
			p.Times[durability], "durability", durability)
	}
	histogram(s, "fsync_duration_seconds", "Time of each fsync of a journal or a state file.", p.Syncs)
}

// schedules sends the state of at most limit schedules, the latest first.
func (s *scrape) schedules(all map[string]api.Schedule, limit int) {
	topics := slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(cmp.Compare(all[b].LateMs, all[a].LateMs), cmp.Compare(a, b))
	})
	for _, topic := range topics[:min(len(topics), max(limit, 0))] {
		gauge(s, "topic_tick_late_seconds", "For how long a tick of the topic's schedule could not be published, or 0. Take the maximum over all nodes.",
			float64(all[topic].LateMs)/1000, "topic", topic)
		if next := all[topic].NextTick; !next.IsZero() {
			gauge(s, "topic_next_tick_timestamp_seconds", "Unix time of the next tick of the topic's schedule.", next.Unix(), "topic", topic)
		}
	}
}
