package admin

import "time"

// Span is the length of a history.
type Span string

// The spans that nodes keep, with 360 and 288 values.
const (
	Hour Span = "hour" // a value each 10 s
	Day  Span = "day"  // a value each 5 min: the highest depth, in flight and latency, the mean of rates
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
	Series []Series `json:"series"` // one per requested subject, in the same order
}

// Series is the history of one subject. All lists have the same length, oldest value first; unknown values are NaN.
type Series struct {
	Of
	Step     time.Duration   `json:"step"` // from one value to the next, in ns
	End      time.Time       `json:"end"`  // of the last one, by the clock of the node that answers
	Depth    Values          `json:"depth"`
	InFlight Values          `json:"in_flight"`
	In       Values          `json:"in"` // per second, as are the next four; unknown where a crash has lost the samples of a node
	Out      Values          `json:"out"`
	Requeues Values          `json:"requeues"`
	Timeouts Values          `json:"timeouts"`
	Lost     Values          `json:"lost"`    // expired, overflowed or discarded
	Gaps     []Gap           `json:"gaps"`    // periods in which a node was down or did not answer; its last depth is used for them
	Latency  []LatencySeries `json:"latency"` // of each quantile that is measured; empty for all topics together

	incomplete []int // the values for which a crash has lost the samples of a node, in steps before End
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
