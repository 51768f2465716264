package admin

import (
	"fmt"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestMergedFailuresIgnoreIDsAndKeepARareError(t *testing.T) {
	all := []api.Failure{{Error: "rare", AgoMs: 1000}}
	for i := range int64(40) { // two nodes report each worker
		all = append(all, api.Failure{Worker: fmt.Sprint(i / 2), Error: fmt.Sprint("order ", i), Count: 1, AgoMs: i})
	}
	if got := mergeFailures(all); len(got) != shownErrors || got[0].Count != 2 || got[shownErrors-1].Error != "rare" {
		t.Errorf("got %+v", got)
	}
}
