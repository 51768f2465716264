package message

import "testing"

func FuzzHeldDueKeepsItsTag(f *testing.F) {
	f.Add(int64(1)<<60, uint16(1), int32(-7))
	f.Add(int64(1)<<60+heldMark, uint16(0xffff), int32(1<<30))
	f.Fuzz(func(t *testing.T, at int64, tag uint16, ahead int32) {
		at, tag = 1<<40+at&(1<<61-1), max(tag, 1)
		due := HeldUntil(at, tag)
		if due < at || due >= at+heldStep || HeldTag(due) != tag || !MayBeInFlight(1, due) {
			t.Errorf("%d with the tag %d becomes %d", at, tag, due)
		}
		if shifted := ShiftDue(due, int64(ahead)); HeldTag(shifted) != tag || shifted < due+int64(ahead) {
			t.Errorf("%d is shifted by %d to %d", due, ahead, shifted)
		}
		if IsHeld(DelayUntil(at)) || IsHeld(InFlightUntil(at)) {
			t.Errorf("a delay or a timeout at %d looks held", at)
		}
	})
}
