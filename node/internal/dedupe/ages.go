package dedupe

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// ages tells how old stored messages are, although other clocks may have stamped them. It does not simply widen the window by their
// difference, as retention does: an id that is remembered too long costs a message.
type ages struct {
	now     int64
	window  time.Duration
	elapsed time.Duration   // since the Window began; the messages were stored before that
	leads   []time.Duration // over each clock that may have been in use within the window, this one included
}

func (w *Window) ages() ages {
	clock := w.clock.State()
	a := ages{now: clock.Now, window: w.Length, elapsed: time.Since(w.began), leads: []time.Duration{0}}
	for _, d := range clock.Doubts {
		if d.Ago < w.Length {
			a.leads = append(a.leads, d.Lead)
		}
	}
	return a
}

// earliest returns the lowest timestamp that may be within the window.
func (a ages) earliest() int64 { return a.now - int64(a.window+slices.Max(a.leads)) }

// of returns the least age of a message by the clocks that can have stamped it.
func (a ages) of(timestamp int64) time.Duration {
	seeming := time.Duration(a.now - timestamp)
	age := seeming
	for _, lead := range a.leads {
		if seeming-lead >= -message.Tolerance {
			age = min(age, seeming-lead)
		}
	}
	if age < -message.Tolerance { // its clock was ahead
		return a.elapsed
	}
	return max(age, 0)
}
