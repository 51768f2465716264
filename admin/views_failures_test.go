package admin

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// talliesFor returns the tallies of a node on which each of some failures is that of one connection.
func talliesFor(failures []api.Failure) []api.FailureTally {
	var all []api.FailureTally
	for _, f := range failures {
		all = append(all, api.FailureTally{Failure: f, ByConnection: map[string]int64{f.Worker: f.Count}})
	}
	return talliesOf(&api.Failures{Tallies: sumByError(all)})
}

func TestMergedFailuresIgnoreIDsAndKeepARareError(t *testing.T) {
	all := []api.Failure{{Error: "rare", AgoMs: 1000}}
	for i := range int64(40) { // each worker has two connections
		all = append(all, api.Failure{Worker: fmt.Sprintf("w%d (h:%d)", i/2, i), Error: fmt.Sprint("order ", i), Count: 10, AgoMs: i})
	}
	tallies := talliesFor(all)
	got := mergeFailures(tallies)
	if len(got) != 2 || got[0].Count != 400 || got[0].Worker+DescribeOtherWorkers(got[0]) != "w0 (h:0) and 19 more (40 connections)" || got[1].Error != "rare" {
		t.Errorf("got %+v", got)
	}

	broken := api.FailureTally{Failure: api.Failure{Error: "order 7", Count: 901, AgoMs: 5}, ByConnection: map[string]int64{"w3 (h:6)": 900, "new": 1}}
	got = mergeFailures(append(tallies, talliesOf(&api.Failures{Tallies: []api.FailureTally{broken}})...))
	if text := DescribeOtherWorkers(got[0]); got[0].Count != 1301 || text != " and 20 more (41 connections), but 910 times at w3 (h:6)" {
		t.Errorf("got %q for %+v", text, got)
	}
}

func TestABrokenWorkerStandsOutWhateverItsName(t *testing.T) {
	for want, nodes := range map[string][]map[string]int64{
		" and 3 more connections, but 200 times at a (h:2)":  {{"a (h:1)": 2, "a (h:2)": 200, "a (h:3)": 2, "a (h:4)": 2}},
		" and 3 more connections, but 90 times at this one":  {{"a (h:1)": 90, "a (h:2)": 2}, {"a (h:3)": 80, "a (h:4)": 2}},
		" and 2 more connections of that name":               {{"a (h:1)": 200}, {"a (h:2)": 2}, {"a (h:3)": 2}},
		" and 1 more (4 connections), but 27 times at b (h)": {{"a (h:1)": 2, "b (h:2)": 9, "b (h:3)": 9, "b (h:4)": 9}},
		" and 1 more (4 connections)":                        {{"a (h:1)": 500, "b (h:2)": 500}, {"a (h:3)": 12, "b (h:4)": 1}},
	} {
		var all []api.FailureTally
		for _, counts := range nodes {
			var failures []api.Failure
			for _, name := range slices.Sorted(maps.Keys(counts)) {
				failures = append(failures, api.Failure{Worker: name, Count: counts[name]})
			}
			all = append(all, talliesFor(failures)...)
		}
		if got := DescribeOtherWorkers(mergeFailures(all)[0]); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOneErrorWithTwoReasonsHasTwoRows(t *testing.T) {
	all := []api.FailureTally{{Failure: api.Failure{Reason: "requeued", Error: "e"}}, {Failure: api.Failure{Reason: "rejected", Error: "e"}}}
	if got := sumByError(all); len(got) != 2 {
		t.Errorf("got %+v", got)
	}
}
