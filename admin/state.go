package admin

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// MeshState is the merged state of all nodes at one moment. It never changes.
type MeshState struct {
	Coverage
	Totals   Totals
	Nodes    []NodeRow // sorted by name, as all lists here
	Topics   []TopicRow
	Channels []ChannelRow
	Alerts   func() []Alert // grave ones first; computed once

	members      memberList
	raft         *api.Raft             // nil without raft
	stats        map[*member]statsPair // current or last known counters
	safeties     *Safeties
	trends       map[channelName]api.Trend
	rebuildAfter time.Duration // minimum time until the next state is built
	changes      int64         // Admin.changes when this state was begun

	weaknesses []api.Weakness // left out for a user who sees only some topics
}

const vitalTarget = "/vitals"

// maxStateAge is the age up to which a state is served while the next one is built in the background.
const maxStateAge = 3 * time.Second

// With thousands of topics a state is expensive to build, so it is rebuilt less often: at most 1/stateShare of a core is spent on
// it, but the pause never exceeds maxPause.
const (
	stateShare = 60
	maxPause   = 15 * time.Second
)

// wholeState returns the state of the mesh, unfiltered by rights. A request for fresh data builds its own. Others get
// the latest state at once while it is rebuilt in the background, unless it is too old or predates an action. A state
// that was expensive to build has a longer pause before the next build, and may get that much older.
func (a *Admin) wholeState(ctx context.Context) (*MeshState, error) {
	build := func() (*MeshState, error) { return a.buildState(detached(ctx)) }
	if freshCacheOf(ctx) != nil {
		return cached(ctx, a.cacheOf(ctx), cacheKey{target: "state"}, cacheTTL, build)
	}
	rebuild := func(ctx context.Context) (*MeshState, error) {
		return cached(ctx, a.cache, cacheKey{target: "state"}, 0, build)
	}
	latest := a.latest.Load()
	hasAllChanges := latest != nil && latest.changes == a.changes.Load()
	if !hasAllChanges || time.Since(latest.At) >= maxStateAge+latest.rebuildAfter {
		return rebuild(ctx)
	}
	if time.Since(latest.At) >= max(cacheTTL, latest.rebuildAfter) {
		go func() { _, _ = rebuild(context.Background()) }() // an error shows once the state is too old to serve
	}
	return latest, nil
}

// stateWith returns the cached state of the mesh, rebuilt first if it predates the topic. It checks /topics, which
// states are built from; /lookup also knows some deleted topics, which would cause a rebuild on every call.
func (a *Admin) stateWith(ctx context.Context, topic string) (*MeshState, error) {
	if err := a.allowView(ctx, topic); err != nil {
		return nil, err
	}
	s, err := a.State(ctx)
	if err != nil || s.topic(topic) != nil {
		return s, err
	}
	var known api.Lookup
	if a.own.lookupd.get(ctx, "/topics", &known) != nil || !slices.Contains(known.Topics, topic) {
		return s, nil
	}
	a.invalidate(ctx)
	return a.State(ctx)
}

// invalidate drops all cached answers of nodes after a change, so that the next read shows it. There are two caches:
// the web UI shares one, and a command's request has its own because it must not get stale numbers.
func (a *Admin) invalidate(ctx context.Context) {
	a.changes.Add(1)
	a.cache.invalidate("")
	a.cacheOf(ctx).invalidate("")
}

// buildState queries all nodes, and merges their counters, health, policies and replicas into a snapshot of the mesh.
func (a *Admin) buildState(ctx context.Context) (*MeshState, error) {
	s := &MeshState{changes: a.changes.Load(), stats: map[*member]statsPair{}}
	var err error
	if a.Weaknesses != nil {
		s.weaknesses = a.Weaknesses()
	}
	if s.members, s.raft, err = a.membersAndCatalog(ctx); err != nil {
		return nil, err
	}
	var known api.Lookup
	if err := a.own.lookupd.get(ctx, "/topics", &known); err != nil {
		return nil, err
	}
	began := time.Now()
	counters, vitals := a.queryMembers(ctx, s)
	replied := time.Now()
	for m, v := range vitals.answered() {
		m.Vitals = v
	}
	for m, c := range counters.answered() {
		m.Answers, m.Health, m.StartTime, m.reportsRDY = true, c.Health, c.StartTime, c.Cursor != ""
	}
	s.members.noteFailedDials(counters)
	explainSilence(counters)
	sums := a.sumNodes(ctx, s, counters, known.Topics, began)
	vitals.noteUnchecked("health", false)
	s.safeties.policies.noteUnchecked("policies", false)
	s.safeties.replicas.noteUnchecked("replicas", len(s.safeties.rules.Replicas()) > 0)
	s.setCoverage(counters)
	addresses := s.members.addresses()
	a.dropCachedOf(func(address string) bool { return !addresses[address] })
	if err := a.addUnusedTopics(ctx, sums, known.Topics); err != nil {
		return nil, err
	}
	s.Topics, s.Channels = sums.rows(s.safeties, s.members.refusals(), s.newStuckDetector(a.Alerts))
	s.addUp()
	s.Alerts = sync.OnceValue(s.findAlerts)
	s.rebuildAfter = min(stateShare*time.Since(replied), maxPause) // limits the share of CPU time that rebuilding takes

	if freshCacheOf(ctx) == nil { // a command's state is not shared, because it was built with the command's own timeout
		a.latest.Store(s)
	}
	return s, nil
}

// queryMembers sends all requests for a state at once. It returns the members' counters and health,
// and stores their trends, policies and journals in s.
func (a *Admin) queryMembers(ctx context.Context, s *MeshState) (replies[statsAnswer], replies[api.Vitals]) {
	var vitals replies[api.Vitals]
	var asked sync.WaitGroup
	asked.Go(func() {
		s.trends, _ = cached(ctx, a.cacheOf(ctx), cacheKey{target: "trends"}, trendsTTL,
			func() (map[channelName]api.Trend, error) { return a.fetchTrends(ctx, s.members), nil })
	})
	asked.Go(func() { vitals = askAll[api.Vitals](ctx, a, s.members.withoutStock(), vitalTarget+"?refusals=true") })
	asked.Go(func() { s.safeties = a.fetchSafeties(ctx, s.members, "") })
	asked.Go(func() { a.fetchRateBase(ctx, s.members) })
	counters := a.fetchCounters(ctx, s.members, false)
	asked.Wait()

	return counters, vitals
}

// setCoverage records which nodes the state lacks, and how old their numbers are. Call sumNodes
// first, which finds that age.
func (s *MeshState) setCoverage(counters replies[statsAnswer]) {
	s.Coverage = counters.coverage("")
	s.Totals.Nodes, s.Totals.Answering = s.Asked, len(s.members.answering())
	s.Limited = s.safeties.rulesForbidden
	for i := range s.Missing {
		m := s.members.named(s.Missing[i].Node)
		s.Missing[i].SeenMs, s.Missing[i].IdleSidecar = max(m.SeenMs, 0), m.idleSidecar
	}
}

// sumNodes stores each node's row and counters in s, and returns their sums by topic and channel. A node that does not
// answer contributes its last known counters. began is when the nodes were asked.
func (a *Admin) sumNodes(ctx context.Context, s *MeshState, counters replies[statsAnswer],
	topics []string, began time.Time) *aggregator {
	sums := newAggregator(len(topics))
	for _, r := range counters {
		m := r.member
		m.Rates = unknownRates
		if r.err == nil {
			s.stats[m] = a.lastKnown.store(m.Address, r.value)
		} else {
			m.Why, m.SeenMs = r.err.Error(), -1
			if last := a.lastSeen(ctx, s.members.answering(), m, topics); last != nil {
				s.stats[m] = statsPair{now: last}
				m.idleSidecar = m.Sidecar && !m.reachable() && m.SeenMs >= 0 && s.riskOf(m).Total() == 0
			}
		}
		if stats, seen := s.stats[m]; seen {
			// The stale counters of a dead or hung node include replicated messages that their new leader counts too.
			stale := stats.now.at.Before(began.Add(-cacheTTL))
			if !m.reachable() || (stale && !s.safeties.leads(m.Name)) {
				stats = statsPair{now: withoutReplicated(stats.now), withReplicated: stats.now}
				s.stats[m] = stats
			}
			sums.addNode(m, stats)
		}
		s.Nodes = append(s.Nodes, m.NodeRow)
	}
	return sums
}

// addUnusedTopics adds the topics that no node has yet, with their channels. Until their first use only lookups know them.
func (a *Admin) addUnusedTopics(ctx context.Context, sums *aggregator, known []string) error {
	for _, topic := range known {
		if sums.topics[topic] != nil {
			continue
		}
		channels, err := a.channelsInLookups(ctx, topic)
		if err != nil {
			return err
		}
		row := sums.topic(topic)
		row.Channels, row.unusedChannels = len(channels), channels
	}
	return nil
}

// KnownChannels returns all channels that the totals count: those on nodes, and those of topics that no node has yet.
func (s *MeshState) KnownChannels() []ChannelRow {
	all := slices.Clip(s.Channels)
	for i := range s.Topics {
		t := &s.Topics[i]
		for _, name := range t.unusedChannels {
			all = append(all, ChannelRow{Topic: t.Name, Name: name, Queue: t.Queue})
		}
	}
	return all
}

// topic returns a topic, nil if there is none.
func (s *MeshState) topic(name string) *TopicRow {
	i, found := slices.BinarySearchFunc(s.Topics, name, func(t TopicRow, name string) int { return strings.Compare(t.Name, name) })
	if !found {
		return nil
	}
	return &s.Topics[i]
}

// channelsOf returns the channels of a topic.
func (s *MeshState) channelsOf(topic string) []ChannelRow {
	from, _ := slices.BinarySearchFunc(s.Channels, topic, func(c ChannelRow, topic string) int { return strings.Compare(c.Topic, topic) })
	to := from
	for to < len(s.Channels) && s.Channels[to].Topic == topic {
		to++
	}
	return s.Channels[from:to:to]
}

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
	m.NodeRow.Topics, m.NodeRow.Channels = len(stats.now.Topics), 0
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

// addChannel adds one node's numbers of a channel to its sums. Throttles and keys count only if the node still answers.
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
		q.Rates = unknownRates // or a sum of unknown rates would be 0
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
func (sums *aggregator) rows(safeties *Safeties, refusals map[string][]PublishRefusal,
	detector *stuckDetector) ([]TopicRow, []ChannelRow) {
	for _, t := range sums.topics {
		t.setSafety(safeties)
		t.Schedule = safeties.schedules[t.Name]
		t.Waiting, t.Backlog = t.Depth, t.TopicDepth
		t.Refusals = append([]PublishRefusal{}, refusals[t.Name]...)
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
		t.Backlog = max(t.Backlog, t.TopicDepth+c.Depth) // what the slowest channel has yet to deliver
	}
	topics := make([]TopicRow, 0, len(sums.topics))
	for _, t := range slices.SortedFunc(maps.Values(sums.topics), func(a, b *TopicRow) int { return strings.Compare(a.Name, b.Name) }) {
		detector.diagnoseTopic(t)
		topics = append(topics, *t)
	}
	return topics, channels
}

// setSafety sets a topic's durability and replica health, and keeps the two fields that were summed from the nodes'
// counters.
func (t *TopicRow) setSafety(by *Safeties) {
	counted := t.Safety
	t.Safety = by.of(t.Name, slices.Concat(t.Nodes, t.Away))
	t.Safety.LessSafe, t.Safety.Move = counted.LessSafe, counted.Move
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
		all.Rates = Rates{In: perSecond(t.MessageCount-before.MessageCount, seconds)}
	}
	perChannel = make([]Counts, len(t.Channels))
	for i := range t.Channels {
		c := &t.Channels[i]
		perChannel[i] = Counts{
			Depth: c.Depth, OnDisk: c.BackendDepth, InFlight: c.InFlight, Deferred: c.Deferred, Messages: c.MessageCount,
			Requeues: c.RequeueCount, Timeouts: c.TimeoutCount, Clients: c.ClientCount, Ready: c.ReadyCount, Lost: c.Lost, Rates: unknownRates,
		}
		if before != nil {
			b := cmp.Or(channelOf(before, c.Name), &api.Channel{})
			perChannel[i].Rates = Rates{
				In: perSecond(c.MessageCount-b.MessageCount, seconds), Out: perSecond(c.Finished()-b.Finished(), seconds),
				Requeues: perSecond(c.RequeueCount-b.RequeueCount, seconds), Timeouts: perSecond(c.TimeoutCount-b.TimeoutCount, seconds),
			}
		}
		own := perChannel[i]
		own.Messages, own.Rates.In = 0, UnknownRate // the topic has counted these, and channels only get copies
		all.add(own)
	}
	return all, perChannel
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

// statsAnswer is the answer of a node to /stats or, with AgeMs, to /history/base. Every nsqd sends topics and channels sorted by name.
type statsAnswer struct {
	api.Stats
	AgeMs int64 `json:"age_ms"` // of the counters

	Histories map[Span]api.History `json:"histories,omitempty"` // only from /remembered

	at       time.Time // of the counters
	partial  bool      // without the topics that hold no messages
	recalled time.Time // when the node was away, and no other node had newer counters of it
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
			q.Min, q.Max, q.Count = min(q.Min, p.Min), max(q.Max, p.Max), q.Count+p.Count
		}
	}
}
