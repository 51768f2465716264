package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Thresholds sets when a channel raises an alert. Topic policies override it.
type Thresholds struct {
	Depth  int64         // waiting messages; 0 disables the alert
	Behind time.Duration // time that consumers would need for the waiting messages; 0 disables the alert
}

// DefaultThresholds are those of a node without options for them.
var DefaultThresholds = Thresholds{Depth: 100_000, Behind: time.Minute}

// The kinds of alerts about channels and topics. StuckKinds orders them by urgency.
const (
	Restoring   = "restoring"    // the topic is closed until a restore has made it whole
	NoHome      = "home"         // the topic refuses publishes, because its home is down
	Refusing    = "refusing"     // it refuses publishes for another reason, or has lately
	Handover    = "handover"     // the topic cannot move to its new home
	LateTick    = "tick"         // a tick of its schedule cannot be published
	NotReady    = "ready"        // consumers are connected, but none is ready
	Failing     = "failing"      // many deliveries end in a requeue or a timeout
	Unfinished  = "unfinished"   // consumers take messages and finish none
	BusyKeys    = "keys"         // consumers have room, and messages wait behind others of their keys
	Behind      = "behind"       // more comes in than consumers finish
	Throttled   = "throttled"    // behind or deep, because of max-rate, max-in-flight, key-rate or a node's memory
	Paused      = "paused"       // with messages waiting
	Losing      = "lost"         // messages expire, overflow or are discarded
	SharedIDs   = "shared-ids"   // dedupe leaves out messages that differ from the stored one
	ShortWindow = "short-window" // dedupe forgets ids before their time
	TimingOut   = "timeouts"     // consumers keep messages too long
	DeadLetters = "dead-letters" // a dead-letter topic has messages
	NoConsumer  = "consumers"    // with messages waiting
	Deep        = "depth"        // many messages wait

	unreachable = "unreachable" // messages wait on a node to which the consumers' nodes cannot connect
	filtersAll  = "filter"      // a filter that looks mistyped drops every message
)

const (
	alertTimeouts = 1                // messages of a channel that time out per second
	alertFailures = 10               // fewer failed deliveries are ordinary retries
	alertStreak   = 3                // unless a channel has finished nothing for streakIdle
	streakIdle    = 50 * time.Second // a minute, less the time between two samples
	alertShare    = 0.25             // of the deliveries that have ended lately
	alertIdle     = time.Minute      // without a finished message, while some time out or are requeued
	alertSilence  = 5 * time.Minute  // the same while none time out or are requeued
	notReadyTime  = 15 * time.Second // go-nsq moves its RDY between nodes within this time
	trendsTTL     = 10 * time.Second // nodes sample their queues this often
)

// fetchTrends returns the recent activity of the channels, summed over all nodes. Stock nsqds report none.
func (a *Admin) fetchTrends(ctx context.Context, members memberList) map[channelName]api.Trend {
	all := map[channelName]api.Trend{}
	for _, answer := range askAll[api.Trends](ctx, a, members.withoutStock(), "/history/trends").answered() {
		for _, one := range answer.Channels {
			name := channelName{one.Topic, one.Channel}
			if sum, had := all[name]; had {
				one.SpanMs, one.IdleMs = max(one.SpanMs, sum.SpanMs), min(one.IdleMs, sum.IdleMs)
				one.In, one.Out, one.Lost, one.Grown = one.In+sum.In, one.Out+sum.Out, one.Lost+sum.Lost, one.Grown+sum.Grown
				one.Requeues, one.Timeouts = one.Requeues+sum.Requeues, one.Timeouts+sum.Timeouts
				one.FailedLately, one.FinishedLately = one.FailedLately+sum.FailedLately, one.FinishedLately+sum.FinishedLately
				one.FailedInARow += sum.FailedInARow
			}
			all[name] = one
		}
	}
	return all
}

// stuckDetector finds stuck topics and channels, and the reason for each.
type stuckDetector struct {
	Thresholds
	trends            map[channelName]api.Trend
	rules             policy.Rules
	alertRules        policy.Rules        // policies that set alert thresholds
	deadLetterSources map[string][]string // patterns of topics by their dead-letter topic
}

func (s *MeshState) newStuckDetector(limits Thresholds) *stuckDetector {
	d := &stuckDetector{Thresholds: limits, trends: s.trends, rules: s.safeties.rules, deadLetterSources: map[string][]string{}}
	for _, rule := range d.rules {
		if rule.Policy[policy.AlertDepth] != "" || rule.Policy[policy.AlertBehind] != "" {
			d.alertRules = append(d.alertRules, rule)
		}
		if to := rule.Policy[policy.DeadLetter]; to != "" {
			d.deadLetterSources[to] = append(d.deadLetterSources[to], rule.Pattern)
		}
	}
	return d
}

// limits returns the thresholds of a topic or channel, and the minimum depth for alerts about paused queues, missing
// consumers and dead letters. In a policy, 0 keeps the default and -1 turns an alert off. In Thresholds, 0 is off.
func (d *stuckDetector) limits(topic, channel string) (t Thresholds, minDepth int64) {
	t, l := d.Thresholds, d.alertRules.ForChannel(topic, channel)
	if l.AlertDepth != 0 {
		t.Depth, minDepth = max(l.AlertDepth, 0), l.AlertDepth
	}
	if l.AlertBehind != 0 {
		t.Behind = max(l.AlertBehind, 0)
	}
	if minDepth < 0 { // the policy turns these alerts off
		minDepth = math.MaxInt64
	}
	return t, max(minDepth, 1)
}

// diagnoseChannel finds the most urgent reason why a channel's messages do not get through, and sets Stuck to its kind
// of alert and Why to its explanation. It also sets Growth, the change of the depth per second.
func (d *stuckDetector) diagnoseChannel(c *ChannelRow) {
	trend, known := d.trends[channelName{c.Topic, c.Name}]
	seconds := float64(trend.SpanMs) / 1000
	c.Growth = UnknownRate
	if known && seconds > 0 {
		c.Growth = Rate(float64(trend.Grown) / seconds)
	}
	hasWork := c.Depth+c.InFlight > 0
	if !hasWork {
		c.Growth = 0
	}
	if len(c.Nodes) == 0 { // the node's own alert covers this
		return
	}
	filtered := d.describeFilter(c, trend)
	if !hasWork && filtered == "" && trend.Lost+trend.FailedLately+trend.FailedInARow == 0 {
		return
	}
	d.describeThrottle(c)
	limits, minDepth := d.limits(c.Topic, c.Name)
	say := func(kind, text string, args ...any) { c.Stuck, c.Why = kind, fmt.Sprintf(text, args...) }
	idle := time.Duration(trend.IdleMs) * time.Millisecond
	waiting, consumers := Plural(c.Depth, "message"), Plural(c.Clients, "consumer")
	retried, removed := trend.Timeouts+trend.Requeues, trend.Out
	if c.Lost.Filtered > 0 { // the filter also removes messages, so count all that have left the channel
		removed = max(removed, trend.In-trend.Grown)
	}
	noneReady := c.Clients > 0 && c.Ready == 0 && !c.rdyUnknown && c.InFlight == 0 && idle >= notReadyTime
	paced := strings.HasPrefix(c.Throttled, policy.KeyRate) // which is there to make a busy key wait, however long
	noneFinished := hasWork && trend.Out == 0 && ((retried > 0 && idle >= alertIdle) || (c.InFlight > 0 && idle >= alertSilence && !paced))
	growing := trend.Grown > 0 && trend.In > trend.Out && seconds >= alertIdle.Seconds()
	// At the recent rate, clearing the backlog would take longer than limits.Behind.
	behind := growing && limits.Behind > 0 && float64(c.Depth) > limits.Behind.Seconds()*float64(removed)/seconds
	timingOut, failures := c.Rates.Timeouts >= alertTimeouts, describeFailures(c, trend, limits)
	cutOff := c.reach.describe()
	switch {
	case c.Paused > 0 && c.Depth >= minDepth:
		say(Paused, "paused with %s waiting", waiting)
	case c.Clients == 0 && c.Depth >= minDepth && c.Paused == 0 && !names.Ephemeral(c.Name): // that one is closing
		say(NoConsumer, "%s waiting and no consumer", waiting)
		if len(c.Away) > 0 {
			c.Why += " on the nodes that answer"
		}
	case cutOff != "" && c.Paused == 0:
		say(unreachable, "%s", cutOff)
	case noneReady && c.Depth > 0 && c.Paused == 0:
		say(NotReady, "%s waiting; %s connected, none ready: they are backing off after errors, or hanging", waiting, consumers)
	case onlyPostpones(c, trend) && c.Ready < c.Clients && !c.rdyUnknown && c.Depth > 0 && c.Paused == 0:
		say(NotReady, "%s waiting; %s backing off: messages were postponed in the last %s, and none was finished",
			waiting, consumers, FormatDuration(api.LatelySpan))
	case filtered != "":
		say(filtersAll, "%s", filtered)
	case failures != "" && !timingOut:
		say(Failing, "%s", failures)
		if c.Held() > 0 {
			c.Why += fmt.Sprintf("; %s waiting, %s deferred", waiting, Grouped(c.Deferred))
		}
		if trend.Lost > 0 {
			c.Why += "; " + describeLosses(c, trend)
		}
	case known && c.Clients > 0 && noneFinished:
		say(Unfinished, "%s waiting; %s finished nothing for %s", waiting, consumers, FormatDuration(idle))
		if trend.Timeouts > 0 {
			c.Why += ", " + Plural(trend.Timeouts, "message") + " timed out"
		}
		if trend.Requeues > 0 {
			c.Why += ", " + Plural(trend.Requeues, "message") + " requeued"
		}
	case behind && !paced:
		say(Behind, "%s waiting; %.3g/s come in, consumers finish %.3g/s", waiting, float64(trend.In)/seconds, float64(trend.Out)/seconds)
	case limits.Depth > 0 && c.Depth >= limits.Depth:
		say(Deep, "%s waiting", waiting)
	case timingOut:
		say(TimingOut, "%.3g messages time out per second", float64(c.Rates.Timeouts))
	case trend.Lost > 0:
		say(Losing, "%s", describeLosses(c, trend))
	}
	if c.Throttled != "" && (c.Stuck == Behind || c.Stuck == Deep) {
		say(Throttled, "%s waiting, %s", waiting, c.HeldBack())
	}
	if keys := c.WaitsForKeys(); keys != "" {
		old := limits.Behind > 0 && c.OldestMs > limits.Behind.Milliseconds() // one key is enough, however well the others go
		if c.Stuck == Behind || c.Stuck == Deep || (c.Stuck == "" && (old || c.Keys.Full)) {
			say(BusyKeys, "%s", keys)
		}
	}
	if c.Why != "" && c.Withheld != "" && c.Depth > 0 {
		c.Why += "; " + c.Withheld
	}
}

// onlyPostpones reports whether a channel's consumers have lately postponed messages, and finished none. Only those two
// answers end its idle time.
func onlyPostpones(c *ChannelRow, t api.Trend) bool {
	lately := api.LatelySpan.Milliseconds()
	return c.Postponed > 0 && t.FinishedLately == 0 && t.SpanMs >= lately && t.IdleMs < notReadyTime.Milliseconds()
}

// describeFailures says how many of a channel's deliveries have ended in a requeue or a timeout. It returns "" if those
// are ordinary retries, or if their messages have been finished since.
func describeFailures(c *ChannelRow, t api.Trend, limits Thresholds) string {
	givesUp, ended := c.Lost.DeadLettered+c.Lost.Discarded > 0, t.FailedLately+t.FinishedLately
	// Some consumers requeue as a way to wait. alert-behind=0 allows that, as long as they finish anything.
	tooMany := t.FinishedLately == 0 || (limits.Behind > 0 && float64(t.FailedLately) >= alertShare*float64(ended))
	// A slow channel takes long to reach alertFailures. Fewer count once the first of them is no longer recent.
	longStreak := t.FailedInARow >= alertStreak && t.FailedInARow > t.FailedLately && t.IdleMs >= streakIdle.Milliseconds()
	switch {
	case t.FailedLately >= alertFailures && tooMany && (c.Held() > 0 || givesUp):
		return fmt.Sprintf("%s of %s deliveries failed in the last %s", Grouped(t.FailedLately), Grouped(ended), FormatDuration(api.LatelySpan))
	case (t.FailedInARow >= alertFailures || longStreak) && t.FinishedLately == 0 && c.Held() > 0: // their retries may be far apart
		return fmt.Sprintf("the last %s deliveries failed", Grouped(t.FailedInARow))
	}
	return ""
}

// describeFilter returns a warning if a channel's filter looks mistyped and passes nothing, and otherwise "". Any other
// filter may just wait for a rare value.
func (d *stuckDetector) describeFilter(c *ChannelRow, t api.Trend) string {
	if c.Lost.Filtered == 0 || c.InFlight+t.Requeues+t.Timeouts > 0 {
		return ""
	}
	// The counters may be older than the filter, so a channel that once finished messages is judged by its trend.
	onlyDropsLately := t.Out == 0 && t.IdleMs >= alertSilence.Milliseconds() && t.In-t.Grown-t.Lost > c.Deferred
	if c.hasFinished && !onlyDropsLately {
		return ""
	}
	for _, e := range d.rules.EffectiveForChannel(c.Topic, c.Name) {
		if e.Setting != "filter" {
			continue
		}
		alone := policy.Rule{Pattern: c.Topic, Policy: policy.Policy{e.Setting: e.Value}}
		if doubts := (policy.Rules{}).Doubts(alone); len(doubts) > 0 {
			return fmt.Sprintf("its filter passes nothing, and has dropped %s; %s", Plural(c.Lost.Filtered, "message"), doubts[0])
		}
	}
	return ""
}

func describeLosses(c *ChannelRow, t api.Trend) string {
	span := FormatDuration(time.Duration(t.SpanMs) * time.Millisecond)
	return fmt.Sprintf("%s lost within %s: %s", Plural(t.Lost, "message"), span, lossReasons(c.Lost))
}

func lossReasons(l Lost) string {
	var all []string
	if l.Expired > 0 {
		all = append(all, "older than message-ttl")
	}
	if l.Overflowed > 0 {
		all = append(all, "the queue was full")
	}
	if l.Discarded > 0 {
		all = append(all, "rejected or delivered max-attempts times, and no dead-letter topic")
	}
	return strings.Join(all, "; ")
}

// diagnoseTopic finds the most urgent problem of a topic, if any, and sets Stuck to its kind of alert and Why to its
// explanation.
func (d *stuckDetector) diagnoseTopic(t *TopicRow) {
	limits, minDepth := d.limits(t.Name, "")
	say := func(kind, text string, args ...any) { t.Stuck, t.Why = kind, fmt.Sprintf(text, args...) }
	waiting := Plural(t.TopicDepth, "message")
	switch from := d.deadLetterSources[t.Name]; {
	case t.restoring:
		say(Restoring, "it is being restored, and is closed to clients; if nsqmesh backup restore has stopped, run it again")
	case t.Safety.Home != nil && t.Safety.Home.Down != "":
		say(NoHome, "publishes are refused: %s", t.Safety.Home.Down)
	case t.Safety.Home != nil && t.Safety.Home.Waits:
		say(Handover, "the handover to its new home waits: %s", t.Safety.Home.Handover)
	case t.otherBodiesLately:
		say(SharedIDs, "dedupe has left out %s with the id of a different one: its field may not be unique", Plural(t.OtherBodies, "message"))
	case t.forgottenIDsLately:
		say(ShortWindow, "dedupe has forgotten %s early: raise dedupe-max-ids, or shorten dedupe-window", Plural(t.ForgottenIDs, "id"))
	case from != nil && t.Backlog >= minDepth: // a letter that waits in several channels counts once
		say(DeadLetters, "%s", Plural(t.Backlog, "dead letter"))
		if len(from) == 1 { // of several sources, any may have sent them
			t.Why += " of " + from[0]
		}
	case t.Paused > 0 && t.TopicDepth >= minDepth:
		say(Paused, "the topic is paused with %s waiting", waiting)
	case limits.Depth > 0 && t.TopicDepth >= limits.Depth:
		say(Deep, "%s waiting in the topic itself, which has no channel", waiting)
	}
	t.explainRefusals()
	t.explainLateTick()
}

// stuckAlerts returns the alerts of all stuck topics and channels, grouped by kind. Each group is sorted by the depth expected in an hour.
func (s *MeshState) stuckAlerts() (list []Alert) {
	for i := range s.Topics {
		if t := &s.Topics[i]; t.Stuck != "" {
			list = append(list, t.alert())
		}
	}
	for i := range s.Channels {
		// The alert of a topic with dead letters, or of one being restored, covers its channels.
		if c := &s.Channels[i]; c.Stuck != "" && !slices.Contains([]string{DeadLetters, Restoring}, s.topic(c.Topic).Stuck) {
			urgency := float64(c.Depth)
			if c.Growth > 0 {
				urgency += time.Hour.Seconds() * float64(c.Growth)
			}
			list = append(list, Alert{Kind: c.Stuck, Topic: c.Topic, Channel: c.Name, Text: c.Why, urgency: urgency})
		}
	}
	slices.SortStableFunc(list, func(x, y Alert) int {
		return cmp.Or(slices.Index(StuckKinds, x.Kind)-slices.Index(StuckKinds, y.Kind), cmp.Compare(y.urgency, x.urgency))
	})
	return list
}

// HeldBack says which limit holds the channel's waiting messages back. It is empty if none does.
func (c *ChannelRow) HeldBack() string {
	if c.Throttled == "" {
		return ""
	}
	return "held back by " + c.Throttled
}

// describeThrottle adds the limit's value to Throttled, if the policies are known. It sets SharedLimit if several nodes
// divide that limit among them.
func (d *stuckDetector) describeThrottle(c *ChannelRow) {
	if c.Throttled == "" {
		return
	}
	for _, e := range d.rules.EffectiveForChannel(c.Topic, c.Name) {
		if e.Setting == c.Throttled {
			c.Throttled += "=" + e.Value
			c.SharedLimit = len(c.Nodes) > 1 && !d.rules.For(c.Topic).Homed()
		}
	}
}
