package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestUnhealthyMeshIsReported(t *testing.T) {
	members := func(status ...string) (all []api.Member) {
		for _, s := range status {
			all = append(all, api.Member{Name: "n", Status: s, Generation: 1})
		}
		return all
	}
	sidecars := []api.Member{{Status: "alive", Generation: 1, Sidecar: true}, {Status: "dead", Sidecar: true}, {Status: "suspect", Sidecar: true}}
	tests := map[string]struct {
		report  Report
		expect  int
		trouble bool
	}{
		"all alive":                            {Report{Mesh: api.Mesh{Agree: true, Members: members("alive", "alive")}}, 2, false},
		"a dead member is missed":              {Report{Mesh: api.Mesh{Agree: true, Members: members("alive", "dead")}}, 0, true},
		"a dead member among too few":          {Report{Mesh: api.Mesh{Agree: true, Members: members("alive", "dead")}}, 2, true},
		"a dead member that has been replaced": {Report{Mesh: api.Mesh{Agree: true, Members: members("alive", "alive", "dead")}}, 2, false},
		"a stopped member":                     {Report{Mesh: api.Mesh{Agree: true, Members: members("alive", "left")}}, 0, false},
		"a member lost before the start":       {Report{Mesh: api.Mesh{Agree: true, Members: members("alive", "unknown")}}, 0, true},
		"a sidecar counts":                     {Report{Mesh: api.Mesh{Agree: true, Members: append(members("alive"), sidecars...)}}, 2, false},
		"a sidecar for a stopped member":       {Report{Mesh: api.Mesh{Agree: true, Members: append(members("left"), sidecars...)}}, 1, true},
		"a sidecar for an empty member":        {Report{Mesh: api.Mesh{Agree: true, Members: []api.Member{{Status: "left", Empty: true}, sidecars[0]}}}, 1, true},
		"a sidecar for a stopping member":      {Report{Mesh: api.Mesh{Agree: true, Members: []api.Member{{Status: "alive", Generation: 1, Stopping: true}, sidecars[0]}}}, 1, true},
		"missing sidecars":                     {Report{Mesh: api.Mesh{Agree: true, Members: sidecars}}, 0, false},
		"a sidecar replaces no dead member":    {Report{Mesh: api.Mesh{Agree: true, Members: append(members("dead"), sidecars...)}}, 1, true},
		"a suspect":                            {Report{Mesh: api.Mesh{Agree: true, Members: members("alive", "alive", "suspect")}}, 2, true},
		"different clocks":                     {Report{Mesh: api.Mesh{Agree: true, Members: []api.Member{{Status: "alive", Generation: 1, ClockAheadMs: -9000}}}}, 0, true},
		"different topics":                     {Report{Mesh: api.Mesh{Members: members("alive")}}, 0, true},
		"isolated":                             {Report{Mesh: api.Mesh{Agree: true, Isolated: true, Members: []api.Member{{Status: "alive", Generation: 1, Self: true}}}}, 0, true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if err := test.report.Check(test.expect); (err != nil) != test.trouble {
				t.Errorf("got %v, want an error: %v", err, test.trouble)
			}
		})
	}
}

func TestASilentMemberIsNotSaidToDisagree(t *testing.T) {
	for name, c := range map[string]struct {
		member api.Member
		agree  bool
		says   string // empty if the check passes
	}{
		"silent":                {api.Member{Error: "timeout"}, false, "member n does not answer"},
		"it answers":            {api.Member{}, false, "do not know the same topics"},
		"a silent sidecar":      {api.Member{Error: "timeout", Sidecar: true}, false, "do not know the same topics"},
		"all are seen to agree": {api.Member{Error: "timeout"}, true, ""},
	} {
		c.member.Name, c.member.Status, c.member.Generation = "n", "alive", 1
		r := Report{Mesh: api.Mesh{Agree: c.agree, Members: []api.Member{c.member}}}
		if err := r.Check(0); (err == nil) != (c.says == "") || !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: got %v, want %q", name, err, c.says)
		}
	}
}

func TestCheckFailsUntilAMembersDocumentHasArrived(t *testing.T) {
	members := []api.Member{{Name: "anna", Status: "alive", Generation: 1}, {Name: "bert", Status: "alive"}}
	r := Report{Mesh: api.Mesh{Agree: true, Members: members}}
	for _, expect := range []int{0, 2} {
		if err := r.Check(expect); err == nil || !strings.Contains(err.Error(), "bert is still joining") {
			t.Errorf("with %d expected members, got %v", expect, err)
		}
	}
	members[1].Generation = 1
	if err := r.Check(2); err != nil {
		t.Errorf("with the document, got %v", err)
	}
}

func TestCheckCountsAStoppingMemberAsStopped(t *testing.T) {
	members := []api.Member{{Name: "anna", Status: "alive", Generation: 1}, {Name: "bert", Status: "alive", Generation: 1, Stopping: true}}
	r := Report{Mesh: api.Mesh{Agree: true, Members: members}}
	if one, two := r.Check(1), r.Check(2); one != nil || two == nil {
		t.Errorf("expecting one member gives %v, and two %v", one, two)
	}
}

func TestStrictCheckNamesTheMemberThatFailsIt(t *testing.T) {
	up, sidecar := api.Member{Status: "alive", Generation: 1}, api.Member{Status: "alive", Generation: 1, Sidecar: true}
	for name, c := range map[string]struct {
		member api.Member
		expect int
		says   string // empty if the check passes
	}{
		"stopped with messages": {api.Member{Status: "left"}, 0, "n is stopped"},
		"stopped empty":         {api.Member{Status: "left", Empty: true}, 0, ""},
		"a stopped sidecar":     {api.Member{Status: "left", Sidecar: true}, 0, ""},
		"not expected":          {api.Member{Status: "left"}, 1, ""},
		"expected":              {api.Member{Status: "dead"}, 2, "n is dead; if it is gone for good"},
	} {
		c.member.Name = "n"
		r := Report{Mesh: api.Mesh{Agree: true, Members: []api.Member{up, sidecar, c.member}}}
		if err := r.CheckStrictly(c.expect); (err == nil) != (c.says == "") || !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: got %v, want %q", name, err, c.says)
		}
	}
}
