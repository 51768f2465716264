package pages

import (
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
)

type policies struct {
	*admin.PolicyList
	Bar  []link
	Edit bool
}

// policies lists the policies, most general first.
func (p *Pages) policies(v *visit) error {
	all, err := p.Admin.Policies(v.ctx())
	if err != nil {
		return err
	}
	v.addCoverage(all.Coverage)
	body := policies{PolicyList: all, Edit: v.May(admin.SetPolicy)}
	if body.Edit {
		body.Bar = []link{{Label: "Set a policy", Path: p.actionLink(admin.SetPolicy)}}
	}
	v.Title, v.JSON, v.Body = "Policies", "/api/v1/policies", body
	return nil
}

const meshSource = "mesh" // the Source of policies that can be edited here

// patternLink returns the URL that lists the topics that match a pattern.
func (p *Pages) patternLink(pattern string) string {
	if !strings.Contains(pattern, "*") {
		return p.topicLink(pattern)
	}
	expression := strings.NewReplacer(".", `\.`, "*", ".*").Replace(pattern)
	return p.BasePath + "/topics" + admin.Query("q", "^"+expression+"$", "regexp", "1")
}

// policySource describes where a policy is defined. nodes lists the nodes that have it, and is empty if all do.
func policySource(source string, nodes []string) string {
	switch {
	case source == meshSource && len(nodes) > 0:
		return "the mesh, so far on " + joinNames(nodes)
	case source == meshSource:
		return "the mesh"
	case len(nodes) > 0:
		return "the config file of " + joinNames(nodes)
	}
	return "the config file of every node"
}

// parsePolicy reads the settings of a form. An empty field sets nothing.
func parsePolicy(req *http.Request) map[string]string {
	_ = req.ParseForm()
	policy := map[string]string{}
	for name, values := range req.Form {
		setting, is := strings.CutPrefix(name, "set.")
		if value := strings.TrimSpace(values[0]); is && value != "" {
			policy[setting] = value
		}
	}
	return policy
}
