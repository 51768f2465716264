package inspect

import (
	"slices"
	"strconv"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Allocations stand for the work, because resolving a policy allocates.
func TestCostOfAPageDoesNotGrowWithThePolicies(t *testing.T) {
	page := search.Page{Hits: slices.Repeat([]search.Hit{{Topic: "dead"}}, 100)}
	allocations := func(policies int) float64 {
		var all []policy.Rule
		for i := range policies {
			settings := policy.Policy{"durability": "disk", "max-attempts": "1", policy.DeadLetter: "dead"}
			all = append(all, policy.Rule{Pattern: "jobs" + strconv.Itoa(i), Policy: settings})
		}
		rules := policy.NewRules(all)
		indexed := rules.For("dead")
		s := pageSearch{in: &Inspector{o: Options{
			Policies: func() policy.Rules { return rules },
			PolicyOf: func(string) policy.Limits { return indexed },
		}}}
		return testing.AllocsPerRun(3, func() { s.describe(page, false) })
	}
	if one, many := allocations(1), allocations(100); many > 2*one {
		t.Errorf("a page takes %v allocations beside one policy, and %v beside 100", one, many)
	}
}
