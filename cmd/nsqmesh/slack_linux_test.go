package main

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

func TestAllThreadsGetTheSlackUnlessTheUserHasChosenOne(t *testing.T) {
	const threads, chosen = 8, 10 * time.Microsecond
	usual := currentSlack()
	defer func() { _ = setSlack(usual) }()
	for before, want := range map[time.Duration]time.Duration{defaultSlack: timerSlack, chosen: chosen} {
		if err := setSlack(before); err != nil || currentSlack() != before {
			t.Skipf("the slack cannot be set here: %v", err)
		}
		var started, ended sync.WaitGroup
		slackened := make(chan struct{})
		started.Add(threads)
		for range threads {
			ended.Go(func() {
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				started.Done()
				<-slackened
				if got := currentSlack(); got != want {
					t.Errorf("a thread with a slack of %v has got %v, want %v", before, got, want)
				}
			})
		}
		started.Wait()
		slackenTimers()
		close(slackened)
		ended.Wait()
	}
}
