package admin

import (
	"fmt"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestMergedFailuresIgnoreIDsAndKeepARareError(t *testing.T) {
	all := []api.Failure{{Error: "rare", AgoMs: 1000}}
	for i := range int64(40) { // two nodes of the previous release report each worker
		all = append(all, api.Failure{Worker: fmt.Sprintf("w%d (h:%d)", i/2, i), Error: fmt.Sprint("order ", i), Count: 10, AgoMs: i})
	}
	tallies := talliesOf(&api.Failures{Errors: all})
	got := mergeFailures(tallies)
	if len(got) != 2 || got[0].Count != 400 || got[0].Worker+DescribeOtherWorkers(got[0]) != "w0 (h:0) and 19 more" || got[1].Error != "rare" {
		t.Errorf("got %+v", got)
	}

	broken := api.FailureTally{Failure: api.Failure{Error: "order 7", Count: 901, AgoMs: 5}, ByWorker: map[string]int64{"w3 (h)": 900, "new": 1}}
	got = mergeFailures(append(tallies, talliesOf(&api.Failures{Tallies: []api.FailureTally{broken}})...))
	if text := DescribeOtherWorkers(got[0]); got[0].Count != 1301 || text != " and 20 more, but 920 times at w3 (h)" {
		t.Errorf("got %q for %+v", text, got)
	}
}
