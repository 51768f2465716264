package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Journals returns the replicated journals of the mesh, each as its leader reports it. If permanent nodes do not answer, it returns what the
// others know, and an error.
func (c *Cluster) Journals(ctx context.Context) (all []api.Journal, failed error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	answers := make([]api.Journals, len(nodes))
	errs := InParallel(len(nodes), func(i int) error {
		if nodes[i].HTTP() == "" {
			return nil
		}
		return c.API.Get(ctx, nodes[i].HTTP(), "/journals", nil, &answers[i])
	})
	all = []api.Journal{}
	members := sync.OnceValue(func() []api.Member { return c.Members(ctx) })
	for i, err := range errs {
		isSidecar := func(m api.Member) bool { return m.Sidecar && HTTPOf(&m) == nodes[i].HTTP() }
		if err != nil && !IsNotFound(err) && !slices.ContainsFunc(members(), isSidecar) { // a stock nsqd has no journals
			failed = errors.Join(failed, err)
		}
		all = append(all, answers[i].Journals...)
	}
	return api.MergeJournals(all), failed
}

// CheckJournals returns an error unless every journal has all its replicas in step, so that it survives the next loss.
func CheckJournals(all []api.Journal) error {
	if alerts := admin.JournalAlerts(all); len(alerts) > 0 {
		return fmt.Errorf("replicas are missing: %v", alerts[0])
	}
	return nil
}
