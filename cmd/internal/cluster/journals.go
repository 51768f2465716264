package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// Journals returns the replicated journals of the mesh, each as its leader reports it. If permanent nodes do not answer, it returns what the
// others know, and an error.
func (c *Cluster) Journals(ctx context.Context) (all []api.Journal, failed error) {
	producers, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	nodes := asMembers(producers, c.Members(ctx))
	answers := make([]api.Journals, len(nodes))
	errs := InParallel(len(nodes), func(i int) error {
		return c.API.Get(nodehttp.ForNode(ctx, nodes[i].ID), HTTPOf(&nodes[i]), "/journals", nil, &answers[i])
	})
	all = []api.Journal{}
	for i, err := range errs {
		if err != nil && !IsNotFound(err) && !nodes[i].Sidecar { // a stock nsqd has no journals
			failed = errors.Join(failed, err)
		}
		all = append(all, answers[i].Journals...)
	}
	return api.MergeJournals(all), failed
}

// asMembers returns the live members at the HTTP addresses of the producers, and one without an id
// for each other address.
func asMembers(producers []Producer, members []api.Member) (all []api.Member) {
	byAddress := map[string][]api.Member{}
	for _, m := range members {
		if m.Present() {
			byAddress[HTTPOf(&m)] = append(byAddress[HTTPOf(&m)], m)
		}
	}
	for _, p := range producers {
		switch there, isMember := byAddress[p.HTTP()]; {
		case p.HTTP() == "":
		case isMember:
			all = append(all, there...)
			byAddress[p.HTTP()] = nil
		default:
			all = append(all, api.Member{BroadcastAddress: p.BroadcastAddress, HTTPPort: p.HTTPPort})
		}
	}
	return all
}

// CheckJournals returns an error unless every journal has all its replicas in step, so that it survives the next loss.
func CheckJournals(all []api.Journal) error {
	if alerts := admin.JournalAlerts(all); len(alerts) > 0 {
		return fmt.Errorf("replicas are missing: %v", alerts[0])
	}
	return nil
}
