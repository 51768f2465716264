package api

import "time"

// History is the answer of /history. All lists begin with the oldest value; -1 is an unknown one.
type History struct {
	// StepMs is the time that each value covers, in milliseconds.
	StepMs int64 `json:"step_ms"`

	// AgeMs is the age of the last value of each list, in milliseconds.
	AgeMs int64 `json:"age_ms"`

	// Quantiles says which quantile each list of latencies in a series stands for.
	Quantiles []float64 `json:"quantiles"`

	// Series has an entry for each value of the parameter "of", in the same order.
	Series []Series `json:"series"`
}

// Series is the history of a topic, a channel or the whole node. Each list has one value for each step.
type Series struct {
	// Of is TOPIC, TOPIC:CHANNEL, or empty for the whole node.
	Of string `json:"of"`

	// Depth holds the highest sampled number of waiting messages in each step.
	Depth []int64 `json:"depth"`

	// InFlight holds the highest sampled number of messages in flight in each step.
	InFlight []int64 `json:"in_flight"`

	// In counts the messages that arrived in each step.
	In []int64 `json:"in"`

	// Out counts the messages that were finished in each step.
	Out []int64 `json:"out"`

	Requeues []int64 `json:"requeues"`
	Timeouts []int64 `json:"timeouts"`

	// Lost counts the messages that expired, overflowed or were discarded in each step.
	Lost []int64 `json:"lost"`

	// Latency has a list for each quantile, in microseconds from publish to finish.
	Latency [][]int64 `json:"latency"`

	// Replicated is the part of Depth and InFlight that other nodes would deliver if this one failed.
	// It is absent if there never was any.
	Replicated []int64 `json:"replicated,omitempty"`

	// TakenOver counts the replicated messages that came from another node in each step. It is
	// present only with Replicated.
	TakenOver []int64 `json:"taken_over,omitempty"`
}

// Trends is the answer of /history/trends: the recent activity of the channels that hold messages or have had any lately.
type Trends struct {
	// AgeMs is the age of the last sample, in milliseconds.
	AgeMs int64 `json:"age_ms"`

	Channels []Trend `json:"channels"`
}

// Trend summarizes a channel's activity in the last five minutes, or less if its history is shorter.
type Trend struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"`

	// SpanMs is the time that the counters cover, in milliseconds.
	SpanMs int64 `json:"span_ms"`

	// IdleMs is the time since a message was last finished or postponed, in milliseconds. It is an
	// hour at most.
	IdleMs int64 `json:"idle_ms"`

	// In counts the messages that arrived.
	In int64 `json:"in"`

	// Out counts the messages that were finished.
	Out int64 `json:"out"`

	Requeues int64 `json:"requeues"`
	Timeouts int64 `json:"timeouts"`

	// Lost counts the messages that expired, overflowed or were discarded.
	Lost int64 `json:"lost"`

	// Grown is the change of the depth, which is negative if that fell.
	Grown int64 `json:"grown"`

	// FailedLately counts the requeues and timeouts of the last 30 seconds.
	FailedLately int64 `json:"failed_lately,omitempty"`

	// FinishedLately counts the messages that were finished in the last 30 seconds.
	FinishedLately int64 `json:"finished_lately,omitempty"`

	// FailedInARow counts the requeues and timeouts since a message was last finished, within the
	// last hour.
	FailedInARow int64 `json:"failed_in_a_row,omitempty"`

	// InLastMinute is the part of In that is of the last minute.
	InLastMinute int64 `json:"in_last_minute,omitempty"`

	// OutLastMinute is the part of Out that is of the last minute.
	OutLastMinute int64 `json:"out_last_minute,omitempty"`

	// Depths has the depth now, 20 seconds ago, and so on for five minutes. An unknown one is 0.
	Depths [16]int64 `json:"depths,omitzero"`
}

// DepthsStep is the time between two of a Trend's Depths.
const DepthsStep = 20 * time.Second

// LatelySpan is the time that FailedLately and FinishedLately of a Trend cover.
const LatelySpan = 30 * time.Second

// HistoryBase is the answer of /history/base: all counters as of the last sample. With it, a client
// can compute rates from its first /stats.
type HistoryBase struct {
	// StartTime is when the node started, in Unix seconds.
	StartTime int64 `json:"start_time"`

	// AgeMs is the age of the sample, in milliseconds.
	AgeMs int64 `json:"age_ms"`

	Topics []TopicBase `json:"topics"`
}

// TopicBase holds the counters of a topic, named as in /stats.
type TopicBase struct {
	Name         string        `json:"topic_name"`
	MessageCount int64         `json:"message_count"`
	Channels     []ChannelBase `json:"channels"`
}

// ChannelBase holds the counters of a channel, named as in /stats.
type ChannelBase struct {
	Name string `json:"channel_name"`

	// Depth is not the depth of /stats, but MessageCount minus the finished messages, so that a
	// client can derive their number.
	Depth int64 `json:"depth"`

	MessageCount int64 `json:"message_count"`
	RequeueCount int64 `json:"requeue_count"`
	TimeoutCount int64 `json:"timeout_count"`
}
