package metrics

import (
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

// queues sends the metrics of up to limit topics and channels, and the totals of all.
func (s *scrape) queues(all []api.Topic, disk map[string]api.TopicDisk, limit int, excludeEphemeral bool) {
	var channels int // of all topics
	var depth, onDisk, inFlight, deferred int64
	var topicsShown, channelsShown int
	shows := func(name string) bool {
		return !(excludeEphemeral && names.Ephemeral(name)) && topicsShown+channelsShown < limit
	}
	for i := range all {
		t := &all[i]
		depth += t.Depth
		onDisk += t.BackendDepth
		if shows(t.Name) {
			topicsShown++
			s.topic(t)
			s.topicDisk(disk[t.Name])
		}
		for j := range t.Channels {
			c := &t.Channels[j]
			channels++
			depth += c.Depth
			onDisk += c.BackendDepth
			inFlight += c.InFlight
			deferred += c.Deferred
			if shows(t.Name) && shows(c.Name) {
				channelsShown++
				s.channel(t.Name, c)
			}
		}
	}
	gauge(s, "topics", "Topics on this node.", len(all))
	gauge(s, "channels", "Channels on this node.", channels)
	gauge(s, "depth_messages", "Waiting messages in all topics and channels of this node, in memory and on disk.", depth)
	gauge(s, "backend_depth_messages", "Waiting messages on disk, in all topics and channels of this node.", onDisk)
	gauge(s, "in_flight_messages", "Messages sent to consumers and not yet answered, in all channels.", inFlight)
	gauge(s, "deferred_messages", "Deferred messages that are not yet due, in all channels.", deferred)
	leftOut := func(n int, kind string) {
		gauge(s, "metrics_left_out", "Topics and channels without their own series, because of --metrics-max-queues or --metrics-exclude-ephemeral.",
			n, "kind", kind)
	}
	leftOut(len(all)-topicsShown, "topic")
	leftOut(channels-channelsShown, "channel")
}

func (s *scrape) topic(t *api.Topic) {
	labels := []string{"topic", t.Name}
	gauge(s, "topic_depth_messages", "Messages waiting in the topic queue because the topic has no channel or is paused.", t.Depth, labels...)
	gauge(s, "topic_backend_depth_messages", "Messages of the topic queue that are on disk.", t.BackendDepth, labels...)
	gauge(s, "topic_oldest_message_age_seconds", "Time since the first message of the topic queue was published; 0 if none waits there, as in a topic of results.",
		age(t.Oldest).Seconds(), labels...)
	counter(s, "topic_messages_total", "Messages published to the topic on this node.", t.MessageCount, labels...)
	counter(s, "topic_message_bytes_total", "Bytes of message bodies published to the topic on this node.", t.MessageBytes, labels...)
	gauge(s, "topic_less_safe_messages", "Messages of the topic and its channels that are yet to get a raised durability or replicas.", t.LessSafe, labels...)
	if t.Restoring {
		gauge(s, "topic_restoring", "1 while a restore keeps the topic closed to clients. Absent otherwise.", int64(1), labels...)
	}
	counter(s, "topic_refused_publishes_total", "Publishes rejected because the topic or one of its channels was at max-depth, or its pattern at max-bytes.",
		t.Refused, labels...)
	if t.Duplicates+t.WithoutID+t.RememberedIDs+t.ForgottenIDs > 0 {
		counter(s, "topic_duplicate_messages_total", "Published messages that dedupe or unique has left out. Absent while there is nothing to count.", t.Duplicates, labels...)
		counter(s, "topic_messages_without_id_total", "Published messages whose bodies lack the field of dedupe, replace or unique, which then ignores them.", t.WithoutID, labels...)
		counter(s, "topic_other_body_duplicates_total", "Duplicates whose bodies differ from the stored message with their id.", t.OtherBodies, labels...)
		gauge(s, "topic_remembered_ids", "Ids that dedupe has in memory.", t.RememberedIDs, labels...)
		counter(s, "topic_forgotten_ids_total", "Ids that dedupe-max-ids has pushed out before the end of their window.", t.ForgottenIDs, labels...)
	}
	if t.JobIDs+t.ReplacedCount+t.CancelledCount > 0 {
		gauge(s, "topic_job_ids", "Ids that replace or unique has in memory. Absent while there is nothing to count.", t.JobIDs, labels...)
		counter(s, "topic_replaced_messages_total", "Unfinished messages that a later publish with their id has replaced.", t.ReplacedCount, labels...)
		counter(s, "topic_cancelled_messages_total", "Unfinished messages that were cancelled by their id.", t.CancelledCount, labels...)
	}
	if t.RefusedWithoutField > 0 {
		counter(s, "topic_missing_field_publishes_total", "Publishes that require-fields has refused. Absent while 0.", t.RefusedWithoutField, labels...)
	}
	s.lost("topic_lost_messages_total", "Messages that left the topic queue and reached no channel: expired, overflowed or emptied. Absent while 0.",
		t.Lost, labels...)
	gauge(s, "topic_channels", "Channels of the topic on this node.", len(t.Channels), labels...)
	gauge(s, "topic_paused", "1 if the topic is paused.", oneIf(t.Paused), labels...)
}

func (s *scrape) channel(topic string, c *api.Channel) {
	labels := []string{"topic", topic, "channel", c.Name}
	with := func(more ...string) []string { return append(labels[:len(labels):len(labels)], more...) }
	gauge(s, "channel_depth_messages", "Messages waiting for a consumer, excluding those in flight or deferred.", c.Depth, labels...)
	gauge(s, "channel_backend_depth_messages", "Waiting messages of the channel that are on disk.", c.BackendDepth, labels...)
	gauge(s, "channel_in_flight_messages", "Messages sent to consumers and not yet answered.", c.InFlight, labels...)
	gauge(s, "channel_deferred_messages", "Deferred messages that are not yet due.", c.Deferred, labels...)
	gauge(s, "channel_oldest_message_age_seconds", "Time since the first waiting message was published, delays and earlier attempts included; 0 if none waits.",
		age(c.Oldest).Seconds(), labels...)
	gauge(s, "channel_oldest_in_flight_age_seconds", "Time since the message that has been in flight longest was sent; 0 if none is. "+
		"A touch does not reset it. A relayed message counts on both nodes.", age(c.OldestInFlight).Seconds(), labels...)
	counter(s, "channel_messages_total", "Messages that the channel received.", c.MessageCount, labels...)
	counter(s, "channel_finished_messages_total", "Messages that consumers finished. One that was relayed counts on the node that stored it.", c.FinishCount, labels...)
	counter(s, "channel_requeues_total", "Messages that consumers requeued or rejected.", c.RequeueCount, labels...)
	counter(s, "channel_timeouts_total", "Messages that timed out in flight.", c.TimeoutCount, labels...)
	s.lost("channel_lost_messages_total", "Messages that left the channel without being finished: expired (message-ttl), "+
		"overflowed (max-depth with drop-oldest, or an ephemeral channel), discarded (rejected or max-attempts), dead-lettered, filtered, or emptied by a user. Absent while 0.",
		c.Lost, labels...)
	if c.PostponeCount > 0 {
		const help = "Deliveries that consumers postponed, which are no failures. Absent while 0."
		counter(s, "channel_postponed_total", help, c.PostponeCount, labels...)
	}
	if c.ReplacedCount+c.CancelledCount > 0 {
		const noLoss = ", which is no loss. Absent until one is replaced or cancelled."
		counter(s, "channel_replaced_messages_total", "Messages that left the channel because they were replaced"+noLoss, c.ReplacedCount, labels...)
		counter(s, "channel_cancelled_messages_total", "Messages that left the channel because they were cancelled"+noLoss, c.CancelledCount, labels...)
	}
	if c.Unfiltered > 0 {
		counter(s, "channel_unfiltered_messages_total", "Messages that passed the filter because their field is missing or cannot be compared. Absent while 0.", c.Unfiltered, labels...)
	}
	if c.Throttled != "" {
		gauge(s, "channel_throttled", "1 while max-rate, max-in-flight, key-rate or the memory budget holds messages back that wait on this node. Absent otherwise.",
			1, with("limit", c.Throttled)...)
	}
	gauge(s, "channel_ready_messages", "Sum of the consumers' RDY counts.", c.ReadyCount, labels...)
	gauge(s, "channel_consumers", "Consumers subscribed to the channel.", c.ClientCount, labels...)
	gauge(s, "channel_paused", "1 if the channel is paused.", oneIf(c.Paused), labels...)
	if k := c.Keys; k != nil {
		gauge(s, "channel_keys", "Keys that have a message in flight, delayed or ready. Only where the policy has key.", k.Keys, labels...)
		gauge(s, "channel_delayed_keys", "Keys that wait for a deferred or requeued message to become due.", k.Delayed, labels...)
		gauge(s, "channel_behind_key_messages", "Waiting messages that are known to wait for earlier ones of their key.", k.Behind, labels...)
		gauge(s, "channel_keys_full", "1 if the channel cannot look further ahead, so that newer keys wait behind busy ones.", oneIf(k.Full), labels...)
		counter(s, "channel_messages_without_key_total", "Messages whose bodies lack the field of key; they share one key.", k.WithoutKey, labels...)
	}
	if c.ZoneLocalCount+c.RegionLocalCount+c.GlobalCount > 0 {
		const help = "Deliveries by the locality of the consumer. Only with topology-aware-consumption."
		counter(s, "channel_deliveries_total", help, c.ZoneLocalCount, with("locality", "zone")...)
		counter(s, "channel_deliveries_total", help, c.RegionLocalCount, with("locality", "region")...)
		counter(s, "channel_deliveries_total", help, c.GlobalCount, with("locality", "global")...)
	}
	for _, r := range c.Relayed {
		const help = "Messages relayed from another node to consumers here (in), and from here to its consumers (out)."
		counter(s, "channel_relayed_messages_total", help, r.Received, with("node", r.Node, "direction", "in")...)
		counter(s, "channel_relayed_messages_total", help, r.Sent, with("node", r.Node, "direction", "out")...)
	}
	for _, p := range c.Latency.Percentiles {
		percent := strconv.FormatFloat(p.Quantile*100, 'g', 6, 64)
		gauge(s, "channel_processing_latency_seconds", "Time from publish to FIN at the percentiles of --e2e-processing-latency-percentile, over its window.",
			p.Value/1e9, with("percentile", percent)...)
	}
}

// age returns the time since a moment in Unix nanoseconds. It is 0 for the moment 0, and for one that another node's clock put ahead.
func age(published int64) time.Duration {
	if published == 0 {
		return 0
	}
	return max(0, time.Since(time.Unix(0, published)))
}

// lost sends one counter per reason for which messages were lost.
func (s *scrape) lost(name, help string, l api.Lost, labels ...string) {
	for _, one := range []struct {
		n      int64
		reason string
	}{{l.Expired, "expired"}, {l.Overflowed, "overflowed"}, {l.Discarded, "discarded"}, {l.DeadLettered, "dead-lettered"}, {l.Emptied, "emptied"},
		{l.Filtered, "filtered"}} {
		if one.n > 0 {
			counter(s, name, help, one.n, append(labels[:len(labels):len(labels)], "reason", one.reason)...)
		}
	}
}
