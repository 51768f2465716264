package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestAbsentMembersAreThoseThatMayHaveServedAsAnNsqd(t *testing.T) {
	absent := AbsentOf([]api.Member{
		{Name: "up", Status: "suspect"},
		{Name: "stopped", Status: "left"},
		{Name: "dead", Status: "dead", Version: "1.3.0", TCPPort: 4150},
		{Name: "ports unknown", Status: "dead"},
		{Name: "unmet", Status: "unknown"},
		{Name: "only lookups", Status: "dead", Version: "1.3.0"},
	})
	got := cli.Map(absent, func(a Absent) string { return a.Name })
	if want := []string{"stopped", "dead", "ports unknown", "unmet"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCountsFailOrWarnWithoutAMember(t *testing.T) {
	const deadSidecar = `"status":"dead","sidecar":true`
	byName, idle := []admin.Missing{{Node: "n"}}, []admin.Missing{{Node: "n", IdleSidecar: true}}
	for name, c := range map[string]struct {
		member       string
		missing      []admin.Missing
		fails, warns bool
	}{
		"silent":              {`"status":"alive"`, byName, true, false},
		"dead":                {`"status":"dead"`, byName, true, false},
		"unmet":               {`"status":"unknown"`, byName, true, false},
		"stopped":             {`"status":"left"`, nil, false, true},
		"stopped empty":       {`"status":"left","empty":true`, nil, false, false},
		"a sidecar":           {deadSidecar, byName, true, false},
		"an idle sidecar":     {deadSidecar, idle, false, true},
		"one named by its id": {deadSidecar, []admin.Missing{{Node: "id-n", IdleSidecar: true}}, false, true},
	} {
		mesh := open(t, startServer(t, map[string]string{"/mesh": `{"members":[{"id":"id-n","name":"n",` + c.member + `}]}`}))
		var notes strings.Builder
		err := mesh.Uncovered(t.Context(), admin.Coverage{Missing: c.missing}, cli.Stdio{Err: &notes})
		if (err != nil) != c.fails || (notes.Len() > 0) != c.warns {
			t.Errorf("%s: got the error %v and the notes %q", name, err, &notes)
		}
	}
}
