package commands

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestChangesNameTheAbsentNodesThatMayKeepMessages(t *testing.T) {
	for name, c := range map[string]struct {
		member              api.Member
		mayHold, failsEmpty bool
	}{
		"dead":           {api.Member{Status: "dead"}, true, true},
		"unmet":          {api.Member{Status: "unknown"}, true, true},
		"a dead sidecar": {api.Member{Status: "dead", Sidecar: true}, true, true},
		"stopped":        {api.Member{Status: "left"}, true, false},
		"stopped empty":  {api.Member{Status: "left", Empty: true}, false, false},
	} {
		m := startMesh(t, map[string][]any{"mesh": {api.Mesh{Members: []api.Member{c.member}}}})
		m.onVirtualTime(t, func(t *testing.T, mesh *cluster.Cluster) {
			var notes strings.Builder
			err := reportAbsentNodes(t.Context(), mesh, "empty", cli.Stdio{Err: &notes})
			if (err != nil) != c.failsEmpty || strings.Contains(fmt.Sprint(err, &notes), "keeps any messages") != c.mayHold {
				t.Errorf("%s: an empty returns %v and prints %q", name, err, &notes)
			}
			if err := mayBeOnAbsentNode(t.Context(), mesh, "1 message"); (err != nil) != c.mayHold {
				t.Errorf("%s: a message that was not found gives %v", name, err)
			}
		})
	}
}
