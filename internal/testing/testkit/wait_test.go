package testkit

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// spy records a failure instead of ending the test.
type spy struct {
	testing.TB
	failure string
}

func (s *spy) Fatalf(format string, args ...any) { s.failure = fmt.Sprintf(format, args...) }

func TestWaitReturnsSoonAfterItsConditionHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		took := Wait(t, "a second", func() bool { return time.Since(begin) >= time.Second })
		if took < time.Second || took > time.Second+longestPause {
			t.Errorf("it took %v", took)
		}
	})
}

func TestWaitsFailAfterTheirPatienceAndSayWhy(t *testing.T) {
	for want, wait := range map[string]func(testing.TB){
		"a leader":  func(t testing.TB) { Wait(t, "a leader", func() bool { return false }) },
		"no quorum": func(t testing.TB) { Retry(t, func() error { return errors.New("no quorum") }) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s, begin := &spy{TB: t}, time.Now()
			wait(s)
			if took := time.Since(begin); took.Truncate(time.Second) != Patience || !strings.Contains(s.failure, want) {
				t.Errorf("got %q after %v, want %q after %v", s.failure, took, want, Patience)
			}
		})
	}
}
