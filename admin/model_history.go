package admin

import "time"

// Span is the length of a history.
type Span string

// The spans that nodes keep, with 360 and 288 values.
const (
	// Hour has a value every 10 s.
	Hour Span = "hour"

	// Day has a value every 5 min: the highest depth, in flight and latency, and the mean of rates.
	Day Span = "day"
)

// Of names the subject of a history: a channel, a topic or, without names, everything; on one node or on all.
type Of struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"`
	Node    string `json:"node"`
}

// History holds past values.
type History struct {
	Coverage

	// Series has one per requested subject, in the same order.
	Series []Series `json:"series"`
}

// Series is the history of one subject. All lists have the same length, oldest value first; unknown values are NaN.
type Series struct {
	Of

	// Step is the time from one value to the next, in nanoseconds.
	Step time.Duration `json:"step"`

	// End is the time of the last value, by the clock of the node that answers.
	End time.Time `json:"end"`

	Depth    Values `json:"depth"`
	InFlight Values `json:"in_flight"`

	// In is in messages per second, as are Out, Requeues, Timeouts and Lost. They are unknown where a
	// crash has lost the samples of a node.
	In Values `json:"in"`

	Out      Values `json:"out"`
	Requeues Values `json:"requeues"`
	Timeouts Values `json:"timeouts"`

	// Lost is the rate of messages that expired, overflowed or were discarded.
	Lost Values `json:"lost"`

	// Gaps lists the periods in which a node was down or did not answer. Its last depth is used for
	// them.
	Gaps []Gap `json:"gaps"`

	// Latency has a series for each measured quantile. It is empty for all topics together.
	Latency []LatencySeries `json:"latency"`

	// Without names the nodes that have the subject, and whose history is not known, as when they are
	// down. All values lack their part.
	Without []string `json:"without"`

	// incomplete lists the values for which a crash has lost the samples of a node, in steps before
	// End.
	incomplete []int
}

// Gap is a period without data from a node.
type Gap struct {
	Node string    `json:"node"`
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// LatencySeries is the history of one quantile in ns, the highest of all nodes.
type LatencySeries struct {
	Quantile float64 `json:"quantile"`
	Values   Values  `json:"values"`
}

// Values are numbers; NaN is null in JSON.
type Values []float64

// MarshalJSON writes null for NaN and infinities.
func (v Values) MarshalJSON() ([]byte, error) {
	b := []byte{'['}
	for i, x := range v {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendNumber(b, x)
	}
	return append(b, ']'), nil
}
