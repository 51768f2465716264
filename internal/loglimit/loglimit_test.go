package loglimit

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestARepeatedLineIsAllowedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		for i := range 100 {
			if _, ok := l.Allow("again"); ok != (i == 0) {
				t.Fatalf("line %d: allowed is %v", i, ok)
			}
		}
		if _, ok := l.Allow("other"); !ok {
			t.Error("a line with another key was suppressed")
		}
		time.Sleep(window + time.Second)
		if suppressed, ok := l.Allow("again"); !ok || suppressed != 99 {
			t.Errorf("got %d, %v in the next minute, want 99, true", suppressed, ok)
		}
	})
}

func TestDifferentLinesAreLimitedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		for minute := range 3 {
			allowed := 0
			for i := range 1000 {
				if _, ok := l.Allow(fmt.Sprint(minute, i)); ok {
					allowed++
				}
			}
			if remembered := len(l.seen) + len(l.last); allowed != maxLines || remembered > 2*maxLines {
				t.Errorf("minute %d: %d lines allowed and %d remembered, want %d and at most twice that", minute, allowed, remembered, maxLines)
			}
			time.Sleep(window + time.Second)
		}
	})
}
