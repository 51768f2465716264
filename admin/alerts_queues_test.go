package admin

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestStuckChannels(t *testing.T) {
	const minute = 60_000
	working := api.Trend{SpanMs: 5 * minute, In: 300, Out: 300}
	waiting := func(change func(*ChannelRow)) ChannelRow {
		c := ChannelRow{Topic: "t", Name: "c", Queue: Queue{Nodes: []string{"n1"}, Counts: Counts{Depth: 500, Clients: 3, Ready: 3}}}
		change(&c)
		return c
	}
	behindKeys := func(c *ChannelRow) { c.InFlight, c.Keys = 2, &api.Keys{Keys: 2, Behind: 500} }
	postponing := func(ready int64) ChannelRow {
		return waiting(func(c *ChannelRow) { c.Ready, c.Postponed = ready, 40 })
	}
	deferred := waiting(func(c *ChannelRow) { c.Depth, c.Deferred = 0, 200 })
	empty := func(lost Lost) ChannelRow { return waiting(func(c *ChannelRow) { c.Depth, c.Lost = 0, lost }) }
	failed := func(lately, finished, inARow int64) api.Trend {
		return api.Trend{SpanMs: 5 * minute, Out: 9000, Requeues: max(lately, inARow), FailedLately: lately, FinishedLately: finished, FailedInARow: inARow}
	}
	for name, tc := range map[string]struct {
		row   ChannelRow
		trend api.Trend
		want  string // kind and part of the text
	}{
		"consumers that keep up":             {waiting(func(*ChannelRow) {}), working, ""},
		"nothing waits":                      {ChannelRow{Topic: "t", Name: "c", Queue: Queue{Nodes: []string{"n1"}}}, api.Trend{}, ""},
		"all consumers back off":             {waiting(func(c *ChannelRow) { c.Ready = 0 }), api.Trend{SpanMs: minute, IdleMs: 20_000, In: 9, Requeues: 4}, "ready: 3 consumers connected"},
		"one of them is turned away":         {postponing(2), api.Trend{SpanMs: minute}, "ready: 3 consumers backing off: messages were postponed"},
		"they postpone at full speed":        {postponing(3), api.Trend{SpanMs: minute}, ""},
		"they postpone only some":            {postponing(0), api.Trend{SpanMs: minute, Out: 1, FinishedLately: 1}, ""},
		"a consumer moves its RDY":           {waiting(func(c *ChannelRow) { c.Ready = 0 }), api.Trend{SpanMs: minute, IdleMs: 5_000, In: 9, Out: 9}, ""},
		"a node that reports no RDY":         {waiting(func(c *ChannelRow) { c.Ready, c.rdyUnknown = 0, true }), api.Trend{SpanMs: minute, IdleMs: 20_000, Out: 1}, ""},
		"taken and timed out":                {waiting(func(c *ChannelRow) { c.InFlight = 5 }), api.Trend{SpanMs: 5 * minute, IdleMs: 3 * minute, In: 9, Timeouts: 42}, "unfinished: finished nothing for 3 min, 42 messages timed out"},
		"all fail after a busy time":         {deferred, failed(200, 0, 200), "failing: 200 of 200 deliveries failed in the last 30 s; 0 messages waiting, 200 deferred"},
		"half of them fail":                  {deferred, failed(200, 200, 0), "failing: 200 of 400"},
		"a policy allows many retries":       {waiting(func(c *ChannelRow) { c.Topic = "slow" }), failed(200, 200, 0), ""},
		"but not that all fail":              {waiting(func(c *ChannelRow) { c.Topic = "slow" }), failed(200, 0, 0), "failing: "},
		"all wait for a distant retry":       {deferred, failed(0, 0, 200), "failing: the last 200 deliveries failed"},
		"another node finishes messages":     {deferred, failed(0, 50, 200), ""},
		"one in ten is retried":              {deferred, failed(100, 900, 0), ""},
		"a few retries in a quiet channel":   {deferred, api.Trend{SpanMs: 5 * minute, IdleMs: 9 * minute, Requeues: 3, FailedLately: 3, FailedInARow: 3}, ""},
		"every job of a slow one fails":      {deferred, api.Trend{SpanMs: minute, IdleMs: minute, Requeues: 4, FailedLately: 2, FailedInARow: 4}, "failing: the last 4 deliveries failed"},
		"a slow one has finished a job":      {deferred, api.Trend{SpanMs: minute, IdleMs: 40_000, Out: 1, Requeues: 4, FailedLately: 2, FailedInARow: 4}, ""},
		"a single job waits for a retry":     {deferred, api.Trend{SpanMs: 5 * minute, IdleMs: 9 * minute, Requeues: 2, FailedInARow: 2}, ""},
		"the retries have succeeded":         {empty(Lost{}), failed(200, 200, 0), ""},
		"all become dead letters at once":    {empty(Lost{DeadLettered: 90}), failed(180, 0, 180), "failing: "},
		"all are dropped at once":            {empty(Lost{Discarded: 90}), api.Trend{SpanMs: minute, Lost: 90, FailedLately: 180}, "failing: 90 messages lost within 1 min: rejected or delivered max-attempts"},
		"one is dropped":                     {empty(Lost{Discarded: 1}), api.Trend{SpanMs: minute, Lost: 1, FailedLately: 2}, "lost: 1 message lost"},
		"a long job":                         {waiting(func(c *ChannelRow) { c.InFlight = 5 }), api.Trend{SpanMs: 5 * minute, IdleMs: 3 * minute, In: 9}, ""},
		"a very long job":                    {waiting(func(c *ChannelRow) { c.InFlight = 5 }), api.Trend{SpanMs: 5 * minute, IdleMs: 6 * minute, In: 9}, "unfinished: "},
		"more published than finished":       {waiting(func(*ChannelRow) {}), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, "behind: in the last 5 min, 36,000 came in and consumers finished 1,800"},
		"a consumer that gets less":          {waiting(func(c *ChannelRow) { c.Withheld = "a consumer is slowed" }), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, "behind: ; a consumer is slowed"},
		"a limit that keeps up":              {waiting(func(c *ChannelRow) { c.Throttled = "max-rate" }), working, ""},
		"a key that exceeds its rate":        {waiting(func(c *ChannelRow) { c.Throttled = "key-rate" }), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, ""},
		"the first job of a key for an hour": {waiting(func(c *ChannelRow) { c.Throttled, c.InFlight = "key-rate", 1 }), api.Trend{SpanMs: 5 * minute, IdleMs: 60 * minute}, ""},
		"a limit that falls behind":          {waiting(func(c *ChannelRow) { c.Throttled, c.Nodes = "max-rate", []string{"n1", "n2"} }), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, "throttled: held back by max-rate=6/s"},
		"a filter takes most":                {waiting(func(c *ChannelRow) { c.Lost.Filtered = 33800 }), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, ""},
		"nobody consumes a spare channel":    {waiting(func(c *ChannelRow) { c.Name, c.Clients = "spare", 0 }), api.Trend{}, ""},
		"a short burst":                      {waiting(func(*ChannelRow) {}), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 35000, Grown: 400}, ""},
		"a policy allows falling behind":     {waiting(func(c *ChannelRow) { c.Topic = "slow" }), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, ""},
		"paused":                             {waiting(func(c *ChannelRow) { c.Paused = 1 }), working, "paused: 500 messages"},
		"nobody consumes":                    {waiting(func(c *ChannelRow) { c.Clients = 0 }), working, "consumers: 500 messages waiting and no consumer"},
		"nobody consumes an archive":         {waiting(func(c *ChannelRow) { c.Topic, c.Clients = "archive", 0 }), working, ""},
		"many messages":                      {waiting(func(c *ChannelRow) { c.Depth = 1000 }), working, "depth: 1,000 messages"},
		"timeouts":                           {waiting(func(c *ChannelRow) { c.Rates.Timeouts = 1.5 }), working, "timeouts: 1.5 messages"},
		"messages expire":                    {waiting(func(c *ChannelRow) { c.Depth, c.Lost.Expired = 0, 7 }), api.Trend{SpanMs: minute, Lost: 7, Out: 1}, "lost: 7 messages lost within 1 min: older than message-ttl"},
		"falling behind because of keys":     {waiting(behindKeys), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, "keys: 500 messages waiting behind 2 busy keys; more consumers would not help"},
		"keys, and no room for them":         {waiting(func(c *ChannelRow) { behindKeys(c); c.InFlight = 3 }), api.Trend{SpanMs: 5 * minute, In: 36000, Out: 1800, Grown: 400}, "behind: "},
		"keys that take their turns":         {waiting(behindKeys), working, ""},
		"a key that is blocked for long":     {waiting(func(c *ChannelRow) { behindKeys(c); c.OldestMs = 2 * minute }), working, "keys: "},
		"behind delays":                      {waiting(func(c *ChannelRow) { behindKeys(c); c.Keys.Delayed, c.OldestMs = 2, 1e9 }), working, "keys: 2 keys held by a message that is not due"},
		"no room to look ahead":              {waiting(func(c *ChannelRow) { behindKeys(c); c.Keys.Full = true }), working, "keys: newer keys wait too"},
		"an ephemeral channel that closes":   {waiting(func(c *ChannelRow) { c.Name, c.Clients = "c#ephemeral", 0 }), working, ""},
		"only on an unreachable node":        {waiting(func(c *ChannelRow) { c.Nodes, c.Clients = nil, 0 }), api.Trend{}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			j := &stuckDetector{Thresholds: Thresholds{Depth: 1000, Behind: time.Minute}, trends: map[channelName]api.Trend{}, alertRules: policy.NewRules([]policy.Rule{
				{Pattern: "slow", Policy: policy.Policy{policy.AlertBehind: "0"}}, {Pattern: "archive", Policy: policy.Policy{policy.AlertDepth: "0"}},
				{Pattern: "t:spare", Policy: policy.Policy{policy.AlertDepth: "0"}}, {Pattern: "t:c", Policy: policy.Policy{policy.MaxRate: "6/s"}},
			})}
			j.rules = j.alertRules
			if tc.trend.SpanMs > 0 {
				j.trends[channelName{tc.row.Topic, "c"}] = tc.trend
			}
			j.diagnoseChannel(&tc.row)
			kind, text, _ := strings.Cut(tc.want, ": ")
			if tc.row.Stuck != kind || !strings.Contains(tc.row.Why, text) {
				t.Errorf("got %q: %s", tc.row.Stuck, tc.row.Why)
			}
		})
	}
}

func TestMistypedFilterWarnsWhileItPassesNothing(t *testing.T) {
	const minute = 60_000
	for name, tc := range map[string]struct {
		filter      string
		dropped     int64
		hasFinished bool
		trend       api.Trend
		warns       bool
	}{
		"a semicolon":               {filter: "/type=paid;refunded", dropped: 9, warns: true},
		"a space":                   {filter: "/type=paid refunded", dropped: 9, warns: true},
		"a rare value":              {filter: "/type=paid,refunded", dropped: 9},
		"no message yet":            {filter: "/type=paid;refunded"},
		"a value that occurs":       {filter: "/city=New York", dropped: 9, hasFinished: true, trend: api.Trend{SpanMs: minute, In: 10, Out: 1}},
		"and then no traffic":       {filter: "/city=New York", dropped: 9, hasFinished: true, trend: api.Trend{SpanMs: 5 * minute, IdleMs: 9 * minute}},
		"set on a channel that ran": {filter: "/type=paid;refunded", dropped: 9, hasFinished: true, trend: api.Trend{SpanMs: 5 * minute, IdleMs: 6 * minute, In: 9}, warns: true},
	} {
		d := &stuckDetector{
			trends: map[channelName]api.Trend{{"t", "c"}: tc.trend},
			rules:  policy.NewRules([]policy.Rule{{Pattern: "t:c", Policy: policy.Policy{"filter": tc.filter}}}),
		}
		c := ChannelRow{Topic: "t", Name: "c", Queue: Queue{Nodes: []string{"n1"}}, hasFinished: tc.hasFinished}
		c.Clients, c.Lost.Filtered = 1, tc.dropped
		d.diagnoseChannel(&c)
		if warns := c.Stuck == filtersAll && strings.Contains(c.Why, "has dropped 9 messages"); warns != tc.warns {
			t.Errorf("%s: got %q: %s", name, c.Stuck, c.Why)
		}
	}
}

// withTopic returns a /stats response with one topic and channel.
func withTopic(topic string, waiting int64) []byte {
	b, _ := json.Marshal(api.Stats{Health: "OK", StartTime: 1, Topics: []api.Topic{{Name: topic, Channels: []api.Channel{{Name: "c", Depth: waiting, MessageCount: waiting}}}}})
	return b
}

func TestUnreachableNodeKeepsItsNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, fakeStats(3))
		f.set(1, func(n *fakeNode) { n.stats = withTopic("known-only", 5000) })
		a := f.admin()
		overview(t, a)
		for _, status := range []string{"alive", "dead", "left"} {
			f.set(1, func(n *fakeNode) { n.status, n.hangs = status, true })
			time.Sleep(14 * time.Second)
			a.invalidate(t.Context())
			v, _ := overview(t, a)
			c, err := a.Channel(t.Context(), "known-only", "c")
			if err != nil || !c.Known || c.Depth != 5000 || len(c.Nodes) != 0 || len(c.Away) != 1 || len(c.OnNodes) != 1 || !c.OnNodes[0].Away {
				t.Errorf("%s: the channel is %+v, %v", status, c, err)
			}
			if v.Totals.Depth < 5000 || !strings.Contains(v.Alerts[0].Text, "it had 5,000 messages when it was last seen") {
				t.Errorf("%s: the overview has %d messages and %+v", status, v.Totals.Depth, v.Alerts[0])
			}
			l, err := a.Lookup(t.Context())
			if err != nil || len(l.Inactive) != 1 || len(l.Inactive[0].Away) != 1 || l.Inactive[0].Messages != 5000 {
				t.Errorf("%s: topics without a running node are %+v, %v", status, l.Inactive, err)
			}
		}
	})
}

func TestDeadLettersNameOnlyACertainSource(t *testing.T) {
	for want, sources := range map[string][]string{"2 dead letters of a": {"a"}, "2 dead letters": {"a", "b"}} {
		d, row := stuckDetector{deadLetterSources: map[string][]string{"dead": sources}}, TopicRow{Name: "dead"}
		row.Backlog = 2
		if d.diagnoseTopic(&row); row.Why != want {
			t.Errorf("got %q, want %q", row.Why, want)
		}
	}
}

func TestOnlyConsumersThatFinishJobsAreToldToAddMore(t *testing.T) {
	const minute = 60_000
	for name, tc := range map[string]struct {
		depth   int64
		trend   api.Trend
		addMore bool
	}{
		"too slow":            {500, api.Trend{SpanMs: minute, In: 600, Out: 100, FinishedLately: 50, Grown: 500}, true},
		"hung from the start": {500, api.Trend{SpanMs: minute, In: 500, Grown: 500}, false},
		"hung after a while":  {500, api.Trend{SpanMs: 5 * minute, In: 600, Out: 100, Grown: 500}, false},
		"new, deep and hung":  {1000, api.Trend{}, false},
		"new, deep and busy":  {1000, api.Trend{Out: 1}, true},
		"hung, so it expires": {5, api.Trend{SpanMs: minute, Lost: 7}, false},
	} {
		c := ChannelRow{Topic: "t", Name: "c", hasFinished: tc.trend.Out > 0}
		c.Nodes, c.Counts = []string{"n1"}, Counts{Depth: tc.depth, InFlight: 1, Clients: 1, Ready: 1}
		full := TopicRow{Name: "t", Refusals: []PublishRefusal{{Reason: api.RefusedFull, Nodes: c.Nodes}}}
		d := &stuckDetector{Thresholds: Thresholds{Depth: 1000, Behind: time.Minute}, trends: channelTrends{{"t", "c"}: tc.trend}}
		d.diagnoseChannel(&c)
		d.diagnoseTopic(&full)
		alerts := withNextSteps((&MeshState{Topics: []TopicRow{full}, Channels: []ChannelRow{c}}).stuckAlerts())
		if len(alerts) != 2 {
			t.Errorf("%s: got %v, want alerts for the topic and the channel", name, alerts)
		}
		for _, a := range alerts {
			if strings.HasPrefix(a.Next, "Add ") != tc.addMore {
				t.Errorf("%s: %v. %s", name, a, a.Next)
			}
		}
	}
}

func TestLettersOfALateDeleteAreNamed(t *testing.T) {
	for _, areLate := range []bool{false, true} {
		row := TopicRow{Name: policy.DefaultDeadLetters}
		row.Backlog = 2
		row.addDuplicates(&api.Topic{HasLateLetters: areLate})
		(&stuckDetector{deadLetterSources: map[string][]string{row.Name: {}}}).diagnoseTopic(&row)
		alerts := withNextSteps((&MeshState{Topics: []TopicRow{row}}).stuckAlerts())
		if len(alerts) != 1 || strings.Contains(alerts[0].Text, "delete") != areLate || strings.Contains(alerts[0].Next, "late delete") != areLate {
			t.Errorf("late: %v; got %+v", areLate, alerts)
		}
	}
}
