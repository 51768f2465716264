package e2e

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

var searchFigures = flag.Int("search-figures", 0, "measure in TestSearchFigures a search among this many retained messages; wants a machine that is not busy")

// TestSearchFigures measures the time and the memory that a search for a text takes, and its cost to a publisher.
func TestSearchFigures(t *testing.T) {
	if *searchFigures == 0 {
		t.Skip("only with -search-figures")
	}
	const batch = 10_000
	node := startNode(t, t.TempDir(), "--log-level=warn")
	post(t, node.lookupd("/policy/change?pattern=orders"), `{"retain":"1h"}`)
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=billing"), "")
	const fields = `"status":"paid","items":[{"sku":"A-1001","count":2},{"sku":"B-2002","count":1}],"customer":"customer@example.com",` +
		`"note":"please leave the parcel with a neighbour, thank you"`
	order := func(n int) string { return fmt.Sprintf(`{"order":"%012d",%s}`, n, fields) }
	for first := 0; first < *searchFigures; first += batch {
		var lines strings.Builder
		for n := first; n < min(first+batch, *searchFigures); n++ {
			lines.WriteString(order(n) + "\n")
		}
		post(t, node.nsqd("/mpub?topic=orders"), lines.String())
	}
	post(t, node.nsqd("/channel/replay?topic=orders&channel=billing&from=end"), "") // so that all are finished
	text := fmt.Sprintf(`"order":"%012d"`, *searchFigures-1)
	find := func() {
		if status, out, errOut := runTool(t, node, "", "find", "orders", text); status != 0 || strings.Count(out, "retained on") != 1 {
			t.Fatalf("status %d: %s%s", status, out, errOut)
		}
	}

	before, most, began := node.resident(), 0, time.Now()
	while(t, find, func() {
		most = max(most, node.resident())
		time.Sleep(10 * time.Millisecond)
	})
	took := time.Since(began)
	t.Logf("a text among %d retained messages of %d bytes: %v; the node had %d MB before, and %d MB at most", *searchFigures, len(order(0)),
		took.Round(10*time.Millisecond), before, most)

	others := strings.Repeat(order(0)+"\n", 100)
	rate := func(work func()) float64 {
		n, began := 0, time.Now()
		while(t, work, func() {
			post(t, node.nsqd("/mpub?topic=orders"), others)
			n += 100
		})
		return float64(n) / time.Since(began).Seconds()
	}
	until := "--until=" + time.Now().Format(time.RFC3339Nano)
	beside := rate(func() { runTool(t, node, "", "find", "orders", text, until) })
	alone := rate(func() { time.Sleep(took) })
	t.Logf("a publisher of that topic: %.0f messages a second alone, %.0f beside the search (%.2f)", alone, beside, beside/alone)
}

// while calls repeat again and again until work has returned.
func while(t *testing.T, work, repeat func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var repeating sync.WaitGroup
	defer repeating.Wait()
	defer cancel()
	repeating.Go(func() {
		for ctx.Err() == nil {
			repeat()
		}
	})
	work()
}
