package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// TestManyTopicsGuard compares one connection's rate to many topics with that to one, with the default durability. make bench-guard
// runs it.
func TestManyTopicsGuard(t *testing.T) {
	if !*guard {
		t.Skip("only with -guard")
	}
	const underWay, least = 64, 0.25 // a write for each publish gives less than 0.1
	node := startNode(t, t.TempDir())
	c, sent := testkit.Dial(t, node.addr.TCP), 0
	measure := func(topics int) float64 {
		began := time.Now()
		for range 200 {
			var burst strings.Builder
			for range underWay {
				fmt.Fprintf(&burst, "PUB t%d\n\x00\x00\x00\xc8%200s", sent%topics, "")
				sent++
			}
			c.Send(burst.String())
			for range underWay {
				if answer := c.Answer(); answer != "OK" {
					t.Fatal(answer)
				}
			}
		}
		return time.Since(began).Seconds()
	}
	measure(1000) // creates them
	for _, topics := range []int{2, 100, 1000} {
		var ratios []float64
		for range 5 {
			ratios = append(ratios, measure(1)/measure(topics))
		}
		t.Logf("%d topics get %.2f of the rate of one", topics, median(ratios))
		if median(ratios) < least {
			t.Errorf("%d topics get less than %.2f", topics, least)
		}
	}
}
