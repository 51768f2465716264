package gossip

import "time"

// A node that receives nothing from any member cannot tell whether they are all dead or it is cut off itself. So silence
// counts as death only while data arrives from some member. On an isolated node, members that fell silent recently stay suspects, which
// count as alive. Members with a proven end, by a goodbye or a refused connection, do not.

const (
	// silenceWindow is the time within which members that fell silent may have done so for one
	// reason. If it were shorter, an isolated node would give up the members that it lost first. If
	// it were longer, it would revive some that really died.
	silenceWindow = 30 * time.Second

	// isolationGrace is how long the others may stay silent after the isolation ends. It must suffice
	// to link again, but delays the discovery of deaths that happened meanwhile.
	isolationGrace = 5 * time.Second
)

// seemsIsolated reports whether nothing arrives from any member, although some may be alive. Silence just after a stall
// of this process does not begin an isolation. t.mu is held.
func (t *table) seemsIsolated(now time.Time) bool {
	if (!t.isolated && t.wasStalled(now)) || now.Sub(t.answeredAt) < t.silence {
		return false
	}
	for _, r := range t.watched {
		if r.receiving(now, t.silence) {
			return false
		}
	}
	return t.silentMayBeAlive(now)
}

// setIsolated records whether this node hears from no member at all. The fault may then be its own, so members that
// were alive lately are spared from counting as dead, until a grace period after the isolation. t.mu is held.
func (t *table) setIsolated(isolated bool, now time.Time) {
	t.isolated = isolated
	t.noteChange()
	if !isolated {
		t.graceUntil = now.Add(isolationGrace)
		return
	}
	for r := range t.present {
		r.spared = r.aliveLately(now)
	}
}

// aliveLately reports whether the evidence showed the member alive within silenceWindow.
func (r *record) aliveLately(now time.Time) bool {
	return r.steady() || now.Sub(r.aliveAt) < silenceWindow
}

// wasStalled reports whether this process recently got no CPU time, so that silence may only mean
// unread data. It detects a stall by an overdue sweep, and then extends t.stalledUntil. t.mu is
// held.
func (t *table) wasStalled(now time.Time) bool {
	if !t.sweptAt.IsZero() && now.Sub(t.sweptAt) > t.silence {
		t.stalledUntil = now.Add(t.silence)
	}
	return now.Before(t.stalledUntil)
}

// silentMayBeAlive reports whether some member was alive before all fell silent, and is not proven to have stopped. If
// so, it may be this node that is cut off.
func (t *table) silentMayBeAlive(now time.Time) bool {
	for r := range t.present {
		// During an isolation, spared holds what aliveLately returned when the isolation began.
		aliveBeforeSilence := (t.isolated && r.spared) || (!t.isolated && r.aliveLately(now))
		if aliveBeforeSilence && !r.provenEnded() {
			return true
		}
	}
	return false
}

// provenEnded reports whether the member's latest process has certainly ended.
func (r *record) provenEnded() bool { return r.verdict == Left || r.shown.ended }

// statusOf returns a member's status. That is the verdict of the evidence, unless this node hears from nobody and may
// be cut off itself. Then, and shortly afterwards, members that merely fell silent are only Suspect.
func (t *table) statusOf(r *record, now time.Time) Status {
	// A member stays spared during the isolation, and afterwards until it answers or the grace period ends.
	r.spared = r.spared && (t.isolated || (r.verdict != Alive && now.Before(t.graceUntil)))
	onlySilent := r.verdict == Dead && r.spared && !r.provenEnded()
	if onlySilent || (r.verdict == Alive && t.isolated) {
		return Suspect
	}
	return r.verdict
}

func (m *Mesh) logIsolation(isolated bool) {
	if isolated {
		m.log.Warn("isolated: no data from any other member, the last known ones still count as alive")
	} else {
		m.log.Info("no longer isolated")
	}
}
