//go:build seeded

package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

func TestSeededFaultsAreFoundByTheSweepOfErrors(t *testing.T) {
	for fault, c := range map[seeded.Fault]struct{ only, finding string }{ // only saves the runs for other files
		seeded.OverlookUnreadable: {"memory:billing.diskqueue.", "lost: "}, // with the disk of a drained node
		seeded.OverlookClosed:     {"/replicas/", "backup: "},
	} {
		t.Run(string(fault), func(t *testing.T) {
			seeded.Choose(fault)
			defer seeded.Choose("")
			s := startSweep
			s.only = c.only
			for n := 0; ; n++ {
				r := s.try(t, failsFile, n)
				if slices.ContainsFunc(r.wrong, func(what string) bool { return strings.HasPrefix(what, c.finding) }) {
					t.Logf("%d: %s: %q", n, r.struck, r.wrong)
					return
				}
				if r.struck == "" {
					t.Fatalf("none of %d errors has shown the fault", n)
				}
			}
		})
	}
}
