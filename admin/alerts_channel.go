package admin

import (
	"fmt"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// diagnosis is one reason why the messages of a channel may not get through.
type diagnosis struct {
	kind string

	// explain returns the text of the alert, or "" if the diagnosis does not apply.
	explain func(*symptoms) string
}

// channelDiagnoses are tried in order, and a channel gets the first that applies. A cause stands
// before its effects: a paused channel is also deep. The order in which alerts are shown is that of
// queueProblems.
var channelDiagnoses = []diagnosis{
	{Paused, (*symptoms).paused},
	{NoConsumer, (*symptoms).noConsumer},
	{unreachable, (*symptoms).cutOff},
	{NotReady, (*symptoms).noneReady},
	{NotReady, (*symptoms).backingOffAfterPostponing},
	{filtersAll, (*symptoms).filterPassesNothing},
	{Failing, (*symptoms).failing},
	{Unfinished, (*symptoms).finishingNothing},
	{Throttled, (*symptoms).backlogFromThrottle},
	{BusyKeys, (*symptoms).backlogFromKeys},
	{Behind, (*symptoms).fallingBehind},
	{Deep, (*symptoms).tooDeep},
	{TimingOut, (*symptoms).timingOut},
	{Losing, (*symptoms).losing},
	{BusyKeys, (*symptoms).stalledKeys},
}

// symptoms holds what the diagnoses know about one channel.
type symptoms struct {
	*ChannelRow

	// trend is the channel's recent activity on all nodes. It is zero if no node reports any.
	trend api.Trend

	limits Thresholds

	// minDepth is the depth from which a pause or a lack of consumers raises an alert.
	minDepth int64

	// filterWarning is empty unless the channel's filter looks mistyped and passes nothing.
	filterWarning string
}

// diagnoseChannel sets a channel's Stuck and Why, which must be empty, from the first diagnosis that
// applies. It also sets Growth and ClearsInMs, and adds the limit's value to Throttled.
func (d *stuckDetector) diagnoseChannel(c *ChannelRow) {
	trend := d.trends[channelName{c.Topic, c.Name}]
	c.Growth = growthOf(c, trend)
	c.ClearsInMs = clearsIn(c, trend).Milliseconds()
	if len(c.Nodes) == 0 { // the alerts of its absent nodes cover this
		return
	}
	filterWarning := d.describeFilter(c, trend)
	lostOrFailed := trend.Lost+trend.FailedLately+trend.FailedInARow != 0
	if !c.hasWork() && filterWarning == "" && !lostOrFailed {
		return
	}
	d.describeThrottle(c)
	s := &symptoms{ChannelRow: c, trend: trend, filterWarning: filterWarning}
	s.limits, s.minDepth = d.limits(c.Topic, c.Name)
	c.stalled = s.isStalled()
	for _, candidate := range channelDiagnoses {
		if why := candidate.explain(s); why != "" {
			c.Stuck, c.Why = candidate.kind, why
			break
		}
	}
	if c.Why != "" && c.Withheld != "" && c.Depth > 0 {
		c.Why += "; " + c.Withheld
	}
}

func (c *ChannelRow) hasWork() bool { return c.Depth+c.InFlight > 0 }

func (s *symptoms) waitingText() string { return Plural(s.Depth, "message") + " waiting" }

func (s *symptoms) consumersText() string { return Plural(s.Clients, "consumer") }

// idle returns the time since a message was last finished or postponed, or 0 without a trend.
func (s *symptoms) idle() time.Duration { return time.Duration(s.trend.IdleMs) * time.Millisecond }

func (s *symptoms) shouldDeliver() bool { return s.Depth > 0 && s.Paused == 0 }

// isPaced reports whether key-rate holds messages back. It is meant to make a busy key wait,
// however long.
func (s *symptoms) isPaced() bool { return strings.HasPrefix(s.Throttled, policy.KeyRate) }

func (s *symptoms) isDeep() bool { return s.limits.Depth > 0 && s.Depth >= s.limits.Depth }

func (s *symptoms) isTimingOut() bool { return s.Rates.Timeouts >= alertTimeouts }

// isBehind reports whether the backlog grows, and would take longer than limits.Behind to clear at
// the recent rate.
func (s *symptoms) isBehind() bool {
	t := s.trend
	growing := t.Grown > 0 && t.In > t.Out && t.SpanMs >= alertIdle.Milliseconds()
	if !growing || s.limits.Behind <= 0 || s.isPaced() {
		return false
	}
	removed := t.Out
	if s.Lost.Filtered > 0 { // the filter also removes messages, so count all that have left
		removed = max(removed, t.In-t.Grown)
	}
	return float64(s.Depth) > s.limits.Behind.Seconds()*float64(removed)/spanSeconds(t)
}

// isStalled reports whether consumers have lately finished none of their work. That may be too early
// for an alert, because jobs can be long.
func (s *symptoms) isStalled() bool {
	heldBack := s.Paused > 0 || s.Throttled != ""
	hasWork := s.InFlight > 0 || (s.Depth > 0 && !heldBack)
	if s.Clients == 0 || !hasWork {
		return false
	}
	if s.trend.SpanMs < api.LatelySpan.Milliseconds() {
		return !s.hasFinished
	}
	return s.trend.FinishedLately == 0
}

func (s *symptoms) hasLargeBacklog() bool { return s.isBehind() || s.isDeep() }

func (s *symptoms) paused() string {
	if s.Paused == 0 || s.Depth < s.minDepth {
		return ""
	}
	return "paused with " + s.waitingText()
}

// noConsumer leaves out an ephemeral channel, which is closing if it has no consumer.
func (s *symptoms) noConsumer() string {
	if s.Clients != 0 || s.Depth < s.minDepth || names.Ephemeral(s.Name) {
		return ""
	}
	why := s.waitingText() + " and no consumer"
	if len(s.Away) > 0 {
		why += " on the nodes that answer"
	}
	return why
}

// cutOff applies if messages wait on a node to which the consumers' nodes cannot connect.
func (s *symptoms) cutOff() string {
	if s.Paused > 0 {
		return ""
	}
	return s.reach.describe()
}

// noneReady applies if all consumers have RDY 0, and have done no work for notReadyTime.
func (s *symptoms) noneReady() string {
	allAtZero := s.Clients > 0 && s.Ready == 0 && !s.rdyUnknown
	inactive := s.InFlight == 0 && s.idle() >= notReadyTime
	if !s.shouldDeliver() || !allAtZero || !inactive {
		return ""
	}
	return fmt.Sprintf("%s; %s connected, none ready: they are backing off after errors, or hanging",
		s.waitingText(), s.consumersText())
}

// backingOffAfterPostponing applies if some consumers have RDY 0 while messages are only postponed.
// noneReady misses that, because each postponed message ends the idle time.
func (s *symptoms) backingOffAfterPostponing() string {
	someAtZero := s.Ready < s.Clients && !s.rdyUnknown
	if !s.shouldDeliver() || !someAtZero || !onlyPostpones(s.ChannelRow, s.trend) {
		return ""
	}
	return fmt.Sprintf("%s; %s backing off: messages were postponed in the last %s, and none was finished",
		s.waitingText(), s.consumersText(), FormatDuration(api.LatelySpan))
}

func (s *symptoms) filterPassesNothing() string { return s.filterWarning }

// failing applies if many deliveries fail. It leaves frequent timeouts to the later diagnoses.
func (s *symptoms) failing() string {
	why := describeFailures(s.ChannelRow, s.trend, s.limits)
	if why == "" || s.isTimingOut() {
		return ""
	}
	if s.Held() > 0 {
		why += fmt.Sprintf("; %s, %s deferred", s.waitingText(), Grouped(s.Deferred))
	}
	if s.trend.Lost > 0 {
		why += "; " + describeLosses(s.ChannelRow, s.trend)
	}
	return why
}

// finishingNothing applies if consumers take messages and finish none. It waits longer while no
// delivery fails, because the jobs may just be long.
func (s *symptoms) finishingNothing() string {
	t := s.trend
	if s.Clients == 0 || !s.hasWork() || t.Out != 0 {
		return ""
	}
	onlyRetries := t.Timeouts+t.Requeues > 0 && s.idle() >= alertIdle
	hangs := s.InFlight > 0 && s.idle() >= alertSilence && !s.isPaced()
	if !onlyRetries && !hangs {
		return ""
	}
	why := fmt.Sprintf("%s; %s finished nothing for %s", s.waitingText(), s.consumersText(), FormatDuration(s.idle()))
	if t.Timeouts > 0 {
		why += ", " + Plural(t.Timeouts, "message") + " timed out"
	}
	if t.Requeues > 0 {
		why += ", " + Plural(t.Requeues, "message") + " requeued"
	}
	return why
}

func (s *symptoms) backlogFromThrottle() string {
	if s.Throttled == "" || !s.hasLargeBacklog() {
		return ""
	}
	return s.waitingText() + ", " + s.HeldBack() + s.clearingText()
}

func (s *symptoms) backlogFromKeys() string {
	if !s.hasLargeBacklog() {
		return ""
	}
	return s.WaitsForKeys()
}

// fallingBehind gives counts and their period, because a rate would make a burst sound like steady traffic.
func (s *symptoms) fallingBehind() string {
	isWorkedOff := s.ClearsInMs > 0 && isOneBatch(s.trend)
	if !s.isBehind() || isWorkedOff {
		return ""
	}
	return fmt.Sprintf("%s; in the last %s, %s came in and consumers finished %s%s",
		s.waitingText(), formatJobTime(s.trend.SpanMs), Grouped(s.trend.In), Grouped(s.trend.Out), s.clearingText())
}

func (s *symptoms) tooDeep() string {
	if !s.isDeep() {
		return ""
	}
	return s.waitingText() + s.clearingText()
}

// clearingText ends the text of an alert while the backlog shrinks steadily, and is otherwise empty.
func (s *symptoms) clearingText() string {
	if s.ClearsInMs == 0 {
		return ""
	}
	return "; at the present pace it clears in about " + FormatDuration(time.Duration(s.ClearsInMs)*time.Millisecond)
}

func (s *symptoms) timingOut() string {
	if !s.isTimingOut() {
		return ""
	}
	return fmt.Sprintf("%.3g messages time out per second", float64(s.Rates.Timeouts))
}

func (s *symptoms) losing() string {
	if s.trend.Lost <= 0 {
		return ""
	}
	return describeLosses(s.ChannelRow, s.trend)
}

// stalledKeys applies even to a small backlog, if a message has waited long behind its key or the
// channel can hold no more such messages. One key is enough, however well the others go.
func (s *symptoms) stalledKeys() string {
	waitedLong := s.limits.Behind > 0 && s.OldestMs > s.limits.Behind.Milliseconds()
	full := s.Keys != nil && s.Keys.Full
	if !waitedLong && !full {
		return ""
	}
	return s.WaitsForKeys()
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
	givesUp := c.Lost.DeadLettered+c.Lost.Discarded > 0
	ended := t.FailedLately + t.FinishedLately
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
		if warnings := (policy.Rules{}).Doubts(alone); len(warnings) > 0 {
			return fmt.Sprintf("its filter passes nothing, and has dropped %s; %s", Plural(c.Lost.Filtered, "message"), warnings[0])
		}
	}
	return ""
}

func describeLosses(c *ChannelRow, t api.Trend) string {
	span := FormatDuration(time.Duration(t.SpanMs) * time.Millisecond)
	return fmt.Sprintf("%s lost within %s: %s", Plural(t.Lost, "message"), span, lossReasons(c.Lost))
}

// lossReasons names the causes for which a channel has lost messages since the start.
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
