package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// parseRules reads rules of the form "SOURCE PATTERN SETTING=VALUE...", separated by commas.
func parseRules(text string) (rules []policy.Rule) {
	for one := range strings.SplitSeq(text, ",") {
		if words := strings.Fields(one); len(words) > 0 {
			rule := policy.Rule{Source: words[0], Pattern: words[1], Policy: policy.Policy{}}
			for _, setting := range words[2:] {
				name, value, _ := strings.Cut(setting, "=")
				rule.Policy[name] = value
			}
			rules = append(rules, rule)
		}
	}
	return rules
}

func TestPoliciesAreAdaptedToTheMesh(t *testing.T) {
	for name, c := range map[string]struct {
		backup, files string
		nodes         int
		want          string
		notes         int
	}{
		"as they were":        {"mesh o* replicas=3 max-depth=5", "", 3, "mesh o* max-depth=5 replicas=3", 0},
		"four nodes":          {"mesh o* replicas=5", "", 4, "mesh o* replicas=3", 1},
		"one node":            {"mesh o* replicas=3", "", 1, "mesh o* durability=fsync replicas=1", 1},
		"durable by replicas": {"mesh * replicas=3, mesh o* durability=memory", "", 1, "mesh * durability=fsync replicas=1, mesh o* durability=memory, mesh orders durability=fsync", 2},
		"the same file":       {"file o* durability=disk", "file o* durability=disk", 2, "", 0},
		"no such file":        {"file o* durability=disk max-depth=1, mesh o* max-depth=2", "", 2, "mesh o* durability=disk max-depth=2", 1},
		"homes": {"mesh a key=body home=node/x, mesh b home=node/y, mesh c home=node/x", "", 2,
			"mesh a key=body home=node1, mesh b home=node2, mesh c home=node1", 0},
		"a spelling that is refused now": {"mesh o* retain=1h.30m", "", 1, "mesh o* retain=1h0m18s", 0},
		"an unknown setting":             {"mesh o* colour=blue durability=disk, mesh p* relay=false", "", 1, "mesh o* durability=disk, mesh p* relay=false", 1},
	} {
		s := &survey{}
		for i := range c.nodes {
			s.nodes = append(s.nodes, surveyed{Member{Name: fmt.Sprint("node", i+1)}, &State{Policies: parseRules(c.files)}})
		}
		p := newPlan(&Catalog{Policies: parseRules(c.backup), Topics: []Topic{{Name: "orders"}}}, s)
		if got, want := fmt.Sprint(p.rules), fmt.Sprint(policy.NewRules(parseRules(c.want))); got != want || len(p.notes) != c.notes {
			t.Errorf("%s: got %s with notes %q, want %s with %d", name, got, p.notes, want, c.notes)
		}
	}
}

func TestPlanningAllocatesInProportionToTopicsWithPolicies(t *testing.T) {
	allocations := func(topics int) float64 {
		c := &choice{whole: true, oldName: map[string]string{}}
		c.Contents = map[string]*Contents{}
		for i := range topics {
			name := fmt.Sprint("t", i)
			c.Topics, c.Contents[name], c.oldName[name] = append(c.Topics, Topic{Name: name}), &Contents{}, name
			c.Policies = append(c.Policies, parseRules("mesh "+name+" max-attempts=5")...)
		}
		r := &Restorer{backup: c, before: &survey{nodes: []surveyed{{Member{Name: "node1"}, &State{HasDefaults: true}}}}}
		return testing.AllocsPerRun(1, func() {
			r.plan = newPlan(&c.Catalog, r.before)
			if err := r.readTallies(t.Context(), true); err != nil || len(r.plan.rules) != topics || len(r.tallies) != topics {
				t.Fatalf("planned %d policies and %d tallies for %d topics: %v", len(r.plan.rules), len(r.tallies), topics, err)
			}
		})
	}
	if few, many := allocations(30), allocations(300); many > 12*few {
		t.Errorf("30 topics take %.0f allocations, and 300 take %.0f", few, many)
	}
}

func TestCopyGetsNoScheduleAndStaysDurable(t *testing.T) {
	for _, c := range []struct{ backup, as, want, note string }{
		{"mesh jobs schedule=@daily", "jobs", "schedule=@daily", "gets the policy"},
		{"mesh jobs schedule=@daily", "copy", "home=auto", "does not get the schedule"},
		{"file jobs schedule=@daily replace=/id", "copy", "replace=/id", "cancelled since the backup"},
	} {
		chosen := &choice{oldName: map[string]string{c.as: "jobs"}}
		chosen.Policies, chosen.Topics = parseRules(c.backup), []Topic{{Name: c.as, Channels: []Channel{{Name: "mail"}}}}
		p, err := planSingleTopics(chosen, &survey{nodes: []surveyed{{Member{Name: "node1"}, &State{}}}})
		if err != nil {
			t.Fatal(err)
		}
		if len(p.rules) != 1 || p.rules.Of(c.as).String() != c.want || !p.rules.For(c.as).Durable() || !strings.Contains(fmt.Sprint(p.notes), c.note) {
			t.Errorf("%+v: got %v with the notes %q", c, p.rules, p.notes)
		}
	}
}
