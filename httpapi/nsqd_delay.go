package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/nsqd"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var errDeferForm = errors.New("give whole milliseconds without a unit, such as defer=30000 for 30s")

// setDelay defers a message by the milliseconds in a text.
func (a *Nsqd) setDelay(topic *queue.Topic, m *message.Message, text string) error {
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil || ms < 0 {
		return withReason{errInvalidDefer, errDeferForm}
	}
	if err := a.checkDelay(topic, ms); err != nil {
		return withReason{errInvalidDefer, err}
	}
	if err := a.checkTTL(topic, time.Duration(ms)*time.Millisecond); err != nil {
		return err
	}
	if ms > 0 {
		m.Timestamp = topic.Clock().Now()
		m.Due = m.Timestamp + ms*int64(time.Millisecond)
	}
	return nil
}

// warnOfIgnoredDelay logs, once a minute for each topic, that a publish asks for a delay by an argument
// that its route does not have. A refusal would stop publishers that a stock nsqd tolerates.
func (a *Nsqd) warnOfIgnoredDelay(req *http.Request, q *params, arguments ...string) {
	for _, name := range arguments {
		if value := q.Get(name); value == "" || value == "0" {
			continue
		}
		topic := q.Get("topic")
		if suppressed, ok := a.ignoredDelays.Allow(req.URL.Path + " " + name + " " + topic); ok {
			a.Log.Warn("ignored the delay of a publish; only /pub takes one, as defer=MILLISECONDS",
				"path", req.URL.Path, "argument", name, "topic", topic, "from", req.RemoteAddr, "suppressed", suppressed)
		}
	}
}

// checkTTL refuses a delay after which no channel could deliver the message.
func (a *Nsqd) checkTTL(topic *queue.Topic, delay time.Duration) error {
	if a.Node == nil { // a broker alone has no policies
		return nil
	}
	return nsqd.CheckTTL(delay, a.Node.Policies().DeliveryTTL(topic.Name()))
}

// checkDelay refuses a publish with a delay that the topic would not keep. The publish itself enforces a max-defer
// below --max-req-timeout.
func (a *Nsqd) checkDelay(topic *queue.Topic, ms int64) error {
	option := a.Limits.MaxReqTimeout
	if ms <= option.Milliseconds() {
		return nil
	}
	p := topic.Policy()
	if p == nil || topic.Safety() == 0 || topic.PassesThrough() {
		return fmt.Errorf("the longest delay is %v, because the topic has durability=memory, is ephemeral, or has only ephemeral channels", option)
	}
	limit := p.DeferLimit(option)
	if a.Node != nil { // a broker alone has no policies
		limit = a.Node.DelayLimit(topic.Name(), "", option)
	}
	switch limit = max(limit, option); {
	case ms <= limit.Milliseconds():
		return nil
	case limit >= policy.LongestDefer:
		return fmt.Errorf("the longest delay is %d days", limit/(24*time.Hour))
	case limit < p.DeferLimit(option):
		return fmt.Errorf("the longest delay is %v while the mesh has a node of release 1.2, unless a policy sets max-defer and durability", limit)
	}
	return queue.DelayTooLong(limit)
}

// warnOfShortenedDelay logs, once a minute for each channel, that a worker's answer has a delay beyond the limit. A refusal
// would be worse, because the message would then time out, and come again within a minute.
func (a *Nsqd) warnOfShortenedDelay(answer node.Answer, receipts []node.Receipt) {
	if answer.Delay == nil || *answer.Delay == 0 {
		return
	}
	for _, need := range needsOf(receipts) {
		limit := a.Node.DelayLimit(need.Topic, need.Channel, a.Limits.MaxReqTimeout)
		if *answer.Delay > a.Limits.MaxReqTimeout && a.Node.OutlastsTTL(need.Topic, need.Channel, *answer.Delay) {
			limit = min(limit, a.Limits.MaxReqTimeout)
		}
		if *answer.Delay <= limit {
			continue
		}
		if suppressed, ok := a.ignoredDelays.Allow(need.Topic + "/" + need.Channel); ok {
			a.Log.Warn("a worker's delay is beyond the limit, and may be shortened to it; see the policy settings max-defer and message-ttl",
				"topic", need.Topic, "channel", need.Channel, "delay", typed.FormatDuration(*answer.Delay),
				"limit", typed.FormatDuration(limit), "suppressed", suppressed)
		}
	}
}
