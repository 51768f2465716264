package keyed

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Keys take turns because a key's next message joins the end of the channel's memory. A round is the
// time in which it gets from there to a consumer. With key-weight a key has extra turns in each
// round, for which its next message goes to the front instead. So a key still has one waiting
// message there, and needs no more permits than it has deliveries. Nobody starves, because extra
// turns come only with a new round.

// weights holds the extra turns of the keys that key-weight names.
type weights struct {
	setting policy.Weights

	// values has the values of all shares, one in each line, so that one field.Compare tests them
	// all.
	values string

	shares []share

	// ordinary counts the deliveries that were no extra turns. It is the clock of the rounds.
	ordinary int64
}

// share holds the turns of one value. It outlives the lane, or a key whose messages arrive one by
// one would always go first.
type share struct {
	policy.Weight

	// extra is the number of extra turns that are left in this round.
	extra int

	// roundEnds is the value of weights.ordinary at which the next round begins.
	roundEnds int64
}

// weighting is the part of a lane that belongs to key-weight.
type weighting struct {
	share *share // nil if the key has no weight

	// ahead is the message that has gone to the front for an extra turn, or 0.
	ahead message.ID
}

// setWeights follows a policy's key-weight. A lane finds its new share with its next message.
func (ls *lanes) setWeights(setting policy.Weights) {
	if ls.weights != nil && ls.weights.setting == setting {
		return
	}
	ls.weights = nil
	var shares []share
	var values []string
	for _, w := range setting.List() {
		shares, values = append(shares, share{Weight: w}), append(values, w.Value)
	}
	if len(shares) > 0 {
		ls.weights = &weights{setting: setting, values: strings.Join(values, "\n"), shares: shares}
	}
}

// Weighted reports whether a delivery can put another message first.
func (ls *lanes) Weighted() bool { return ls.weights != nil }

// shareOf returns the share of the first value that a body's key has, or nil.
func (w *weights) shareOf(key field.Field, body string) *share {
	if key.Compare(body, w.values)&field.Listed == 0 { // most keys have no weight, and need only this one comparison
		return nil
	}
	for i := range w.shares {
		if key.Compare(body, w.shares[i].Value)&field.Listed != 0 {
			return &w.shares[i]
		}
	}
	return nil
}

// pushAhead puts a message that has just got its permit at the front of the channel's memory, if its
// key has an extra turn left. It reports whether it did.
func (ls *lanes) pushAhead(l *lane, m *message.Message) bool {
	w := ls.weights
	if l.weighting = (weighting{}); w == nil || m.Due != 0 {
		return false
	}
	s := w.shareOf(ls.key, m.Body)
	if l.share = s; s == nil {
		return false
	}
	if w.ordinary >= s.roundEnds {
		s.extra, s.roundEnds = s.Turns-1, w.ordinary+int64(ls.channel.State().Ready)
	}
	if s.extra == 0 {
		return false
	}
	s.extra--
	l.ahead = m.ID
	ls.channel.PushFront(*m)
	return true
}

// delivered counts a delivery towards the end of the rounds.
func (w *weights) delivered(l *lane, id message.ID) {
	if l.ahead == id {
		l.ahead = 0
		return
	}
	w.ordinary++
	if l.share != nil && l.undelivered == id { // it has come through the whole queue, even if some ahead of it were dropped
		l.share.roundEnds = 0
	}
}
