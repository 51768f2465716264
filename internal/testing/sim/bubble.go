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
// wants a mutex whose holder waits for the network or a timer. inBubble then gives up and returns the stacks of those that want one,
// and of the goroutines in the same packages, among which the holder is.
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
	const looks = 10 // a goroutine that helps the garbage collector leaves its bubble meanwhile, and on a busy machine that takes long
	var bubble string
	for same := 0; same < looks; same++ {
		select {
		case <-done:
			return ""
		case <-time.After(time.Second):
		}
		before := stalled
		if stalled, bubble = stall(); stalled == "" || stalled != before {
			same = 0
		}
	}
	givenUp = append(givenUp, bubble)
	return stalled
}

var (
	// goroutineState matches the first line of a stack in a bubble.
	goroutineState = regexp.MustCompile(`^goroutine \d+ \[([^,]+),.*synctest bubble (\d+)`)
	ourPackage     = regexp.MustCompile(`nsqmesh/nsqmesh/[\w/]+\.`)
	givenUp        []string // bubbles that have stalled
)

// stall returns the stacks for inBubble, and their bubble, if none of its goroutines can run and some wait for a mutex.
func stall() (stacks, bubble string) {
	var wanting, others []string
	all := make([]byte, 32<<20)
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		header, frames, _ := strings.Cut(stack, "\n") // the header has a time that changes
		switch m := goroutineState.FindStringSubmatch(header); {
		case m == nil, slices.Contains(givenUp, m[2]):
		case strings.HasSuffix(m[1], "(durable)"):
			others = append(others, frames)
		case strings.Contains(m[1], "Mutex."):
			wanting, bubble = append(wanting, frames), m[2]
		default:
			return "", ""
		}
	}
	related := slices.DeleteFunc(others, func(frames string) bool {
		return !slices.ContainsFunc(wanting, func(w string) bool { return strings.Contains(frames, ourPackage.FindString(w)) })
	})
	return strings.Join(append(wanting, related...), "\n\n"), bubble
}
