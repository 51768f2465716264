package admin

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// History returns a series for each subject, for one node or summed over all. A series has at most points values; 0 means all that
// the nodes keep. Stock nsqds keep no history and are skipped.
func (a *Admin) History(ctx context.Context, span Span, points int, of ...Of) (*History, error) {
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	h := &History{Series: make([]Series, len(of))}
	names := map[*member][]string{} // each node is asked for these series
	indexes := map[*member][]int{}  // each name belongs to the subject with this index
	for i, subject := range of {
		if subject.Topic != "" {
			if err := a.allowView(ctx, subject.Topic); err != nil {
				return nil, err
			}
		}
		h.Series[i] = Series{Of: subject, Gaps: []Gap{}, Latency: []LatencySeries{}, Without: []string{}}
		nodes := s.members.withoutStock()
		if subject.Node != "" {
			m := s.members.named(subject.Node)
			if m == nil {
				return nil, errNoNode
			}
			nodes = memberList{m}
		}
		for _, name := range s.seriesNames(ctx, subject) {
			for _, m := range nodes {
				names[m] = append(names[m], name)
				indexes[m] = append(indexes[m], i)
			}
		}
	}
	target := func(m *member) string { return historyTarget(span, points, names[m]...) }
	asked := filter(s.members, func(m *member) bool { return indexes[m] != nil })
	replies := ask(asked, func(m *member) (*api.History, error) { return fetch[api.History](ctx, a, m, a.nsqd(m), target(m)) })
	var events []AuditEntry
	if log, err := a.Audit(ctx); err == nil { // without it, no crash is known
		events = log.Events
	}
	for _, r := range replies {
		past := a.lastKnown.storeHistory(r, target(r.member))
		crashed := crashedRuns(events, r.member.Name)
		for i, index := range indexes[r.member] {
			if series := &h.Series[index]; past != nil {
				series.add(past, i, r.member.Name, crashed...)
			} else if s.hasSubject(r.member, series.Of) && !slices.Contains(series.Without, r.member.Name) {
				series.Without = append(series.Without, r.member.Name)
			}
		}
	}
	for i := range h.Series {
		h.Series[i].hideIncompleteRates()
	}
	h.Coverage = replies.coverage("keeps no history because its web UI is off")
	return h, nil
}

// hasSubject reports whether a member has, or was last known to have, the queues that a history is about.
func (s *MeshState) hasSubject(m *member, of Of) bool {
	counters := s.stats[m].now
	if of.Topic == "" {
		return counters != nil && len(counters.Topics) > 0
	}
	t := counters.topic(of.Topic)
	return t != nil && (of.Channel == "" || channelOf(t, of.Channel) != nil)
}

// name returns "topic:channel", "topic" or "", as /history and the patterns of rights write it.
func (o Of) name() string { return strings.TrimSuffix(o.Topic+":"+o.Channel, ":") }

func historyTarget(span Span, points int, names ...string) string {
	q := url.Values{"span": {string(span)}, "of": names}
	if points > 0 {
		q.Set("points", strconv.Itoa(points))
	}
	return "/history?" + q.Encode()
}

// GraphPoints is the number of values in a large graph. Run regularly fetches that many from each neighbour, to show while that is
// unreachable.
const GraphPoints = 180

// storedHistory is the last history that a node sent.
type storedHistory struct {
	*api.History

	// end is the time of its last values, by this node's clock.
	end time.Time
}

// bytes estimates the history's memory.
func (h *storedHistory) bytes() (sum int) {
	const lists, valueBytes, sliceBytes = 9, 8, 24 // a series has that many lists besides its latencies
	for i := range h.Series {
		s := &h.Series[i]
		sum += len(s.Of) + (lists+len(s.Latency))*(sliceBytes+valueBytes*cap(s.Depth))
	}
	return sum
}

// The limits of all stored histories. One series takes up to 30 kB, and a request may name a thousand.
const maxHistories, maxHistoryBytes = 300, 16 << 20

// storeHistory stores and returns the history in r. If the request failed, it returns the last stored one, or nil.
func (c *lastKnown) storeHistory(r reply[api.History], target string) *storedHistory {
	key := cacheKey{r.member.identity(), target}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.err != nil {
		return c.histories[key]
	}
	h := &storedHistory{r.value, time.Now().Add(-time.Duration(r.value.AgeMs) * time.Millisecond)}
	if len(target) > maxCachedTarget {
		return h
	}
	if len(c.histories) >= maxHistories {
		clear(c.histories)
	}
	c.histories[key] = h
	c.dropLargestHistories()
	return h
}

// dropLargestHistories keeps the histories within maxHistoryBytes. c.mu is held.
func (c *lastKnown) dropLargestHistories() {
	total := 0
	for _, h := range c.histories {
		total += h.bytes()
	}
	bySize := func(a, b cacheKey) int { return c.histories[a].bytes() - c.histories[b].bytes() }
	for total > maxHistoryBytes {
		largest := slices.MaxFunc(slices.Collect(maps.Keys(c.histories)), bySize)
		total -= c.histories[largest].bytes()
		delete(c.histories, largest)
	}
}

// add merges the i-th series of a node's answer into s, if it exists. Nodes sample independently, so merged values are up to one
// step apart. crashed lists the runs of the node that ended in a crash.
func (s *Series) add(stored *storedHistory, i int, node string, crashed ...period) {
	if i >= len(stored.Series) {
		return
	}
	past := stored.Series[i]
	s.Step = time.Duration(stored.StepMs) * time.Millisecond
	if s.End.IsZero() {
		s.End = time.Now().Truncate(s.Step)
	}
	ageInSteps := int((s.End.Sub(stored.end) + s.Step/2) / max(s.Step, 1))
	if ageInSteps > 1 { // this is an old answer of an unreachable node
		past = shiftSeries(past, ageInSteps)
	}
	s.findLostSamples(past.In, crashed)
	waiting, inFlight := slices.Clone(past.Depth), slices.Clone(past.InFlight) // answers are shared
	for _, gap := range s.fillGaps(waiting, node, past) {
		if !slices.Contains(s.Gaps, gap) { // the topics of a sum have the same gaps
			s.Gaps = append(s.Gaps, gap)
		}
	}
	s.fillGaps(inFlight, node, past)
	sum := func(x, y float64) float64 { return x + y }
	s.Depth.merge(waiting, 1, sum)
	s.InFlight.merge(inFlight, 1, sum)
	stepSeconds := max(s.Step.Seconds(), 1e-9) // it turns counts per step into rates
	s.In.merge(past.In, stepSeconds, sum)
	s.Out.merge(past.Out, stepSeconds, sum)
	s.Requeues.merge(past.Requeues, stepSeconds, sum)
	s.Timeouts.merge(past.Timeouts, stepSeconds, sum)
	s.Lost.merge(past.Lost, stepSeconds, sum)
	if s.Topic == "" {
		return
	}
	for k := range min(len(stored.Quantiles), len(past.Latency)) {
		q := stored.Quantiles[k]
		latency := findOrAdd(&s.Latency, LatencySeries{Quantile: q}, func(l LatencySeries) bool { return l.Quantile == q })
		latency.Values.merge(past.Latency[k], 1e-3, math.Max) // nodes report microseconds
	}
}

// shiftSeries returns s shifted forward by steps, with the new values unknown.
func shiftSeries(s api.Series, steps int) api.Series {
	s.Latency = slices.Clone(s.Latency)
	lists := []*[]int64{&s.Depth, &s.InFlight, &s.In, &s.Out, &s.Requeues, &s.Timeouts, &s.Lost, &s.Replicated}
	for i := range s.Latency {
		lists = append(lists, &s.Latency[i])
	}
	for _, list := range lists {
		n := min(steps, max(len(*list)-1, 0)) // the last one stays, however old
		*list = append(slices.Clone((*list)[n:]), slices.Repeat([]int64{-1}, n)...)
	}
	return s
}

// fillGaps replaces unknown (negative) values with the unreplicated part of the last known one, because an unreachable node
// still has those messages. It returns the periods that it filled.
func (s *Series) fillGaps(values []int64, node string, past api.Series) (gaps []Gap) {
	last, fraction := int64(-1), 1.0
	for i, v := range values {
		if v >= 0 || last < 0 { // values before the first known one stay unknown
			last, fraction = v, unreplicatedShare(past, i)
			continue
		}
		values[i] = int64(math.Round(float64(last) * fraction))
		end := s.End.Add(-time.Duration(len(values)-1-i) * s.Step)
		if n := len(gaps); n > 0 && !gaps[n-1].To.Before(end.Add(-s.Step)) {
			gaps[n-1].To = end
		} else {
			gaps = append(gaps, Gap{node, end.Add(-s.Step), end})
		}
	}
	return gaps
}

// unreplicatedShare returns the fraction of a node's messages that had no replicas at a point of its history.
func unreplicatedShare(s api.Series, point int) float64 {
	if point >= min(len(s.Replicated), len(s.Depth), len(s.InFlight)) || s.Replicated[point] <= 0 {
		return 1
	}
	return max(1-float64(s.Replicated[point])/float64(s.Depth[point]+s.InFlight[point]), 0)
}

// merge combines another node's values, divided by divisor, with those of v, aligned at the newest. Negative values are
// unknown and skipped. If past is longer, v is first padded with NaN at the front.
func (v *Values) merge(past []int64, divisor float64, combine func(x, y float64) float64) {
	if missing := len(past) - len(*v); missing > 0 {
		*v = append(slices.Repeat(Values{math.NaN()}, missing), *v...)
	}
	tail := (*v)[len(*v)-len(past):]
	for i, n := range past {
		switch value := float64(n) / divisor; {
		case n < 0:
		case math.IsNaN(tail[i]):
			tail[i] = value
		default:
			tail[i] = combine(tail[i], value)
		}
	}
}

// showHistory serves ?of=topic:channel (repeatable; also a topic alone, or empty for all topics), ?node=, ?span=hour or day,
// ?points=.
func (a *Admin) showHistory(req *http.Request) (any, error) {
	q := req.URL.Query()
	span := cmp.Or(Span(q.Get("span")), Hour)
	if span != Hour && span != Day {
		return nil, &apiError{http.StatusBadRequest, "INVALID_SPAN"}
	}
	points, err := positiveArg(q, "points", 0, 1000)
	if err != nil {
		return nil, err
	}
	names := q["of"]
	if len(names) == 0 {
		names = []string{""}
	}
	if len(names) > maxRows {
		return nil, &apiError{http.StatusBadRequest, "INVALID_OF"}
	}
	of := make([]Of, len(names))
	for i, name := range names {
		of[i].Node = q.Get("node")
		of[i].Topic, of[i].Channel, _ = strings.Cut(name, ":")
	}
	return a.History(req.Context(), span, points, of...)
}
