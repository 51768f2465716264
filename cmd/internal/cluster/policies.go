package cluster

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Rules returns the policies in force at the first node that answers, and none if all lookups are stock ones. A user who
// may not see all topics gets the policies of the given ones.
func (c *Cluster) Rules(ctx context.Context, topics []string) (policy.Rules, error) {
	var failed []error
	for _, address := range c.Lookupds {
		rules, err := c.rulesAt(ctx, address, topics)
		if err == nil {
			return policy.NewIndex(rules).Rules(), nil
		}
		if !IsNotFound(err) {
			failed = append(failed, err)
		}
	}
	return nil, errors.Join(failed...)
}

func (c *Cluster) rulesAt(ctx context.Context, address string, topics []string) (rules []policy.Rule, err error) {
	seen := map[[2]string]bool{}
	add := func(query url.Values) error {
		var answer api.Policies
		err := c.getAt(ctx, address, "/policy", query, &answer)
		for _, r := range answer.Rules {
			if key := [2]string{r.Pattern, r.Source}; !seen[key] {
				seen[key], rules = true, append(rules, policy.Rule{Pattern: r.Pattern, Policy: r.Policy, Source: r.Source})
			}
		}
		return err
	}
	isHidden := func(err error) bool { return nodehttp.Status(err) == http.StatusForbidden }
	if err = add(nil); !isHidden(err) {
		return rules, err
	}
	for _, topic := range topics {
		switch failure := add(url.Values{"topic": {topic}}); {
		case failure == nil:
			err = nil
		case !isHidden(failure): // nobody can consume a topic that is hidden from her
			return nil, failure
		}
	}
	return rules, err
}
