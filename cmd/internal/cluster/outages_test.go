package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestHungLookupdIsSkippedWhileAnotherAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutages([]string{"a", "b"})
		waitsFor := func(address string) (sent bool) {
			_ = o.try(t.Context(), address, func() error {
				sent = true
				time.Sleep(time.Second)
				return context.DeadlineExceeded
			})
			return sent
		}
		waitsFor("a")
		if waitsFor("a") {
			t.Error("a is asked again at once")
		}
		time.Sleep(skipFactor * time.Second)
		if !waitsFor("a") {
			t.Error("a is never asked again")
		}
		if !waitsFor("b") || !waitsFor("a") {
			t.Error("one is skipped although no other answers")
		}
		if err := o.try(t.Context(), "a", func() error { return nil }); err != nil || o.all()["a"] != nil {
			t.Errorf("a has answered, but got %v and %v", err, o.all())
		}
	})
}
