package admin

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// aggregator adds up topics and channels, node by node.
type aggregator struct {
	topics   map[string]*TopicRow
	channels map[channelName]*ChannelRow
}

func newAggregator(expectedTopics int) *aggregator {
	return &aggregator{make(map[string]*TopicRow, expectedTopics), make(map[channelName]*ChannelRow, expectedTopics)}
}

type channelName struct{ topic, channel string }

// addNode adds the topics and channels of one node to the sums, and stores the node's totals in its row.
func (sums *aggregator) addNode(m *member, stats statsPair) {
	m.NodeRow.Topics = len(stats.now.Topics)
	m.NodeRow.Channels = 0
	for i := range stats.now.Topics {
		t := &stats.now.Topics[i]
		counts, perChannel := stats.countsOf(t)
		row := sums.topic(t.Name)
		row.add(m, counts, t.Paused, t.Latency)
		row.TopicDepth += t.Depth
		row.TopicOnDisk += t.BackendDepth
		row.Safety.LessSafe += t.LessSafe
		row.Safety.Move = row.Safety.Move.Plus(t.Move)
		row.restoring = row.restoring || t.Restoring
		row.addDuplicates(t)
		row.Replaced += t.ReplacedCount
		row.Cancelled += t.CancelledCount
		if m.Answers { // otherwise a new leader may have the same ids
			row.JobIDs += t.JobIDs
		}
		row.OldestMs = max(row.OldestMs, AgeMs(t.Oldest))
		if m.isTombstoned(t.Name) {
			row.Tombstoned = append(row.Tombstoned, m.Name)
		}
		for k := range t.Channels {
			sums.addChannel(m, t.Name, &t.Channels[k], perChannel[k])
			row.OldestMs = max(row.OldestMs, AgeMs(t.Channels[k].Oldest))
		}
		m.NodeRow.Channels += len(t.Channels)
		m.Counts.add(counts)
	}
	if stats.before != nil && len(stats.now.Topics) == 0 {
		m.Rates = Rates{} // no topic has added a rate, but after two answers the rates are zero rather than unknown
	}
}

// topic returns the row of a topic, creating it if necessary.
func (sums *aggregator) topic(name string) *TopicRow {
	row := sums.topics[name]
	if row == nil {
		row = &TopicRow{Name: name, Queue: newQueue(), Tombstoned: []string{}}
		sums.topics[name] = row
	}
	return row
}

// addChannel adds one node's numbers of a channel to its sums. Throttles, keys and running jobs count only if the node still answers.
func (sums *aggregator) addChannel(m *member, topic string, c *api.Channel, counts Counts) {
	name := channelName{topic, c.Name}
	row := sums.channels[name]
	if row == nil {
		row = &ChannelRow{Topic: topic, Name: c.Name, Queue: newQueue()}
		sums.channels[name] = row
	}
	row.add(m, counts, c.Paused, c.Latency)
	row.rdyUnknown = row.rdyUnknown || (c.ClientCount > 0 && !m.reportsRDY)
	row.Postponed += c.PostponeCount
	row.Replaced += c.ReplacedCount
	row.Cancelled += c.CancelledCount
	row.Unfiltered += c.Unfiltered
	row.hasFinished = row.hasFinished || c.Finished() != 0
	if m.Answers {
		row.reach.add(m, c)
		row.Throttled = cmp.Or(row.Throttled, c.Throttled)
		row.Withheld = cmp.Or(row.Withheld, c.Withheld)
		row.ThrottledOn += oneIf(c.Throttled != "")
		row.addKeys(c.Keys)
		row.OldestJobMs = max(row.OldestJobMs, AgeMs(c.OldestInFlight))
	}
	row.OldestMs = max(row.OldestMs, AgeMs(c.Oldest))
	row.Zones.Zone += c.ZoneLocalCount
	row.Zones.Region += c.RegionLocalCount
	row.Zones.Global += c.GlobalCount
}

// AgeMs returns the age of a message that was published at a time in Unix nanoseconds, or 0 for the time 0.
func AgeMs(published int64) int64 {
	if published == 0 {
		return 0
	}
	return max(0, time.Since(time.Unix(0, published)).Milliseconds())
}

func newQueue() Queue {
	return Queue{Safety: Safety{WeakerOn: []string{}}, Nodes: make([]string, 0, 4), Away: []string{}, Latency: latencyOf(api.Latency{})}
}

// add adds the numbers of one node, which are its last known ones if it does not answer.
func (q *Queue) add(m *member, counts Counts, paused bool, l api.Latency) {
	if len(q.Nodes)+len(q.Away) == 0 {
		q.Rates = unknownRates // otherwise a sum of unknown rates would be 0
	}
	q.Counts.add(counts)
	if m.Answers {
		q.Nodes = append(q.Nodes, m.Name)
		q.Paused += oneIf(paused)
	} else {
		q.Away = append(q.Away, m.Name)
	}
	q.Latency.add(latencyOf(l))
}

// rows returns the sorted topics and channels, with their safety and their alerts. refusals are by topic, and may be nil.
func (sums *aggregator) rows(durability *Safeties, refusals map[string][]PublishRefusal,
	detector *stuckDetector) ([]TopicRow, []ChannelRow) {
	for _, t := range sums.topics {
		t.setSafety(durability)
		t.Schedule = durability.schedules[t.Name]
		t.Waiting, t.Backlog = t.Depth, t.TopicDepth
		t.Refusals = append([]PublishRefusal{}, refusals[t.Name]...)
		if t.TopicDepth > 0 && isForResults(durability.limitsOf(t.Name)) {
			t.results = t.TopicDepth
		}
	}
	channels := make([]ChannelRow, 0, len(sums.channels))
	for _, c := range slices.SortedFunc(maps.Values(sums.channels), func(a, b *ChannelRow) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), strings.Compare(a.Name, b.Name))
	}) {
		detector.diagnoseChannel(c)
		t := sums.topics[c.Topic]
		c.Safety = t.Safety
		channels = append(channels, *c)
		t.Channels++
		if !names.Ephemeral(c.Name) { // the messages of a paused topic wait for this channel
			t.results = 0
		}
		t.Backlog = max(t.Backlog, t.TopicDepth+c.Depth) // the slowest channel decides
	}
	topics := make([]TopicRow, 0, len(sums.topics))
	for _, t := range slices.SortedFunc(maps.Values(sums.topics), func(a, b *TopicRow) int { return strings.Compare(a.Name, b.Name) }) {
		detector.diagnoseTopic(t)
		topics = append(topics, *t)
	}
	return topics, channels
}

// isForResults reports whether a policy says that the messages of a topic without channels wait for nobody.
func isForResults(l policy.Limits) bool { return !l.Replace.IsZero() && l.AlertDepth < 0 }

// setSafety sets a topic's durability and replica health, and keeps the two fields that were summed from the nodes'
// counters.
func (t *TopicRow) setSafety(by *Safeties) {
	counted := t.Safety
	t.Safety = by.of(t.Name, slices.Concat(t.Nodes, t.Away))
	t.Safety.LessSafe = counted.LessSafe
	t.Safety.Move = counted.Move
}

// addUp adds the topics and channels to the totals.
func (s *MeshState) addUp() {
	s.Totals.Rates = unknownRates
	for i := range s.Channels {
		s.Totals.Paused += oneIf(s.Channels[i].Paused > 0)
	}
	for i := range s.Topics {
		s.Totals.Channels += s.Topics[i].Channels
		s.Totals.Counts.add(s.Topics[i].Counts)
		if t := &s.Topics[i]; t.results > 0 {
			s.Totals.Results += t.results
			s.Totals.Depth -= t.results
			s.Totals.OnDisk -= t.TopicOnDisk
		}
		s.Totals.Paused += oneIf(s.Topics[i].Paused > 0)
	}
	s.Totals.Topics = len(s.Topics)
}

var unknownRates = Rates{UnknownRate, UnknownRate, UnknownRate, UnknownRate}

// countsOf returns the counters of a topic, which include those of its channels, and of each of its channels.
func (pair statsPair) countsOf(t *api.Topic) (all Counts, perChannel []Counts) {
	all = Counts{Depth: t.Depth, OnDisk: t.BackendDepth, Messages: t.MessageCount, Bytes: t.MessageBytes, Lost: t.Lost, Rates: unknownRates}
	var before *api.Topic
	var seconds float64
	if pair.before != nil {
		before = cmp.Or(pair.before.topic(t.Name), &api.Topic{}) // it may be new
		seconds = pair.now.at.Sub(pair.before.at).Seconds()
		var trend api.Trend // topics have none, but their channels get the same messages
		if len(t.Channels) > 0 {
			trend = pair.trends[channelName{t.Name, t.Channels[0].Name}]
		}
		in := tally{t.MessageCount - before.MessageCount, seconds}
		all.Rates = Rates{In: steadyRate(in, trend.InLastMinute, trend.In, spanSeconds(trend))}
	}
	perChannel = make([]Counts, len(t.Channels))
	for i := range t.Channels {
		c := &t.Channels[i]
		perChannel[i] = Counts{
			Depth: c.Depth, OnDisk: c.BackendDepth, InFlight: c.InFlight, Deferred: c.Deferred, Messages: c.MessageCount,
			Requeues: c.RequeueCount, Timeouts: c.TimeoutCount, Clients: c.ClientCount, Ready: c.ReadyCount, Lost: c.Lost, Rates: unknownRates,
		}
		if before != nil {
			earlier := cmp.Or(channelOf(before, c.Name), &api.Channel{})
			perChannel[i].Rates = channelRates(c, earlier, seconds, pair.trends[channelName{t.Name, c.Name}])
		}
		own := perChannel[i]
		own.Messages, own.Rates.In = 0, UnknownRate // the topic has counted these, and channels only get copies
		all.add(own)
	}
	return all, perChannel
}

// channelRates returns the rates of a channel on one node, from its counters now and some seconds
// earlier. The rates of failures are never steadied, because an alert depends on them.
func channelRates(now, earlier *api.Channel, seconds float64, t api.Trend) Rates {
	in := tally{now.MessageCount - earlier.MessageCount, seconds}
	out := tally{now.Finished() - earlier.Finished(), seconds}
	return Rates{
		In:       steadyRate(in, t.InLastMinute, t.In, spanSeconds(t)),
		Out:      steadyRate(out, t.OutLastMinute, t.Out, spanSeconds(t)),
		Requeues: perSecond(now.RequeueCount-earlier.RequeueCount, seconds),
		Timeouts: perSecond(now.TimeoutCount-earlier.TimeoutCount, seconds),
	}
}

// perSecond returns n/seconds, but never less than 0: a counter that fell belongs to a new topic or channel of the same name.
func perSecond(n int64, seconds float64) Rate { return Rate(float64(max(n, 0)) / seconds) }

// plus adds two rates. The sum is unknown only if both are.
func (r Rate) plus(s Rate) Rate {
	switch {
	case math.IsNaN(float64(r)):
		return s
	case math.IsNaN(float64(s)):
		return r
	}
	return r + s
}

// add adds counters and rates.
func (c *Counts) add(d Counts) {
	c.Depth += d.Depth
	c.OnDisk += d.OnDisk
	c.InFlight += d.InFlight
	c.Deferred += d.Deferred
	c.Messages += d.Messages
	c.Bytes += d.Bytes
	c.Requeues += d.Requeues
	c.Timeouts += d.Timeouts
	c.Clients += d.Clients
	c.Ready += d.Ready
	c.Lost.Add(d.Lost)
	c.Rates.In = c.Rates.In.plus(d.Rates.In)
	c.Rates.Out = c.Rates.Out.plus(d.Rates.Out)
	c.Rates.Requeues = c.Rates.Requeues.plus(d.Rates.Requeues)
	c.Rates.Timeouts = c.Rates.Timeouts.plus(d.Rates.Timeouts)
}

// latencyOf converts the latency that one node measured.
func latencyOf(l api.Latency) Latency {
	all := Latency{Count: int64(l.Count), Percentiles: make([]Percentile, len(l.Percentiles))}
	for i, p := range l.Percentiles {
		all.Percentiles[i] = Percentile{p.Quantile, p.Value, p.Value, p.Value, all.Count}
	}
	return all
}

// add merges the latency of other nodes. A node without samples only adds its quantiles.
func (l *Latency) add(m Latency) {
	l.Count += m.Count
	for _, p := range m.Percentiles {
		switch q := findOrAdd(&l.Percentiles, Percentile{}, func(q Percentile) bool { return q.Quantile == p.Quantile }); {
		case q.Count == 0:
			*q = p
		case p.Count > 0:
			q.Value = (q.Value*float64(q.Count) + p.Value*float64(p.Count)) / float64(q.Count+p.Count)
			q.Min = min(q.Min, p.Min)
			q.Max = max(q.Max, p.Max)
			q.Count += p.Count
		}
	}
}
