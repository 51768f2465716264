package sim

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// inBubble runs f on virtual time. Goroutines may be left waiting: a node that crashed has no duty to end them.
//
// Virtual time moves when all goroutines wait, and waiting for a sync.Mutex does not count. So the clock stops for good if one goroutine
// wants a mutex whose holder waits for the network or a timer. inBubble then gives up and returns the stacks of those that want one.
func inBubble(t *testing.T, f func()) (stalled string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if cause := recover(); cause != nil && !strings.Contains(fmt.Sprint(cause), "blocked goroutines remain") {
				panic(cause)
			}
		}()
		synctest.Test(t, func(*testing.T) { f() })
	}()
	for before := ""; ; before = stalled {
		select {
		case <-done:
			return ""
		case <-time.After(time.Second):
			// Twice, because a goroutine that helps the garbage collector leaves its bubble meanwhile.
			var bubble string
			if stalled, bubble = stall(); stalled != "" && stalled == before {
				givenUp = append(givenUp, bubble)
				return stalled
			}
		}
	}
}

var (
	// goroutineState matches the first line of a stack in a bubble.
	goroutineState = regexp.MustCompile(`^goroutine \d+ \[([^,]+),.*synctest bubble (\d+)`)
	givenUp        []string // bubbles that have stalled
)

// stall returns the stacks of the goroutines that wait for a mutex, and their bubble, if none of its goroutines can run.
func stall() (stacks, bubble string) {
	all := make([]byte, 32<<20)
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		switch m := goroutineState.FindStringSubmatch(stack); {
		case m == nil, slices.Contains(givenUp, m[2]), strings.HasSuffix(m[1], "(durable)"):
		case strings.Contains(m[1], "Mutex."):
			stacks, bubble = stacks+stack+"\n\n", m[2]
		default:
			return "", ""
		}
	}
	return stacks, bubble
}
