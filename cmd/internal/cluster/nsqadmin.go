package cluster

import (
	"context"
	"net/url"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// AsNsqadmin returns the calls through which the web UI reaches a cluster when the program runs as nsqadmin. All
// addresses count as stock daemons. None is contacted yet, so they may start later.
func (c *Cluster) AsNsqadmin() *admin.Outside {
	l := lookupds{cluster: c, ask: c.Ask, stock: true, skipsDown: true}
	if len(c.Named) > 0 {
		c.Lookupds, l.ask = nil, c.askNamed
	}
	c.outages = newOutages(c.Lookupds)
	return &admin.Outside{Lookupd: l.call, Lookupds: c.outages.all, Nsqd: c.nsqdCall}
}

// askNamed replaces Ask in a cluster without nsqlookupds: it answers a lookup from the statistics of the nsqds that the
// user named. A silent nsqd is listed without topics, so that the web UI reports it. It fails if none answers.
func (c *Cluster) askNamed(ctx context.Context, path string, query url.Values) (all lookup, topicUnknown bool, err error) {
	answers := make([]lookup, len(c.Named))
	errs := InParallel(len(c.Named), func(i int) (err error) {
		answers[i], err = c.askNsqd(ctx, c.Named[i], query.Get("topic"))
		return err
	})
	if !slices.Contains(errs, nil) {
		return all, false, errs[0]
	}
	for _, one := range answers {
		all.merge(one)
	}
	return all, path == "/lookup" && len(all.Topics) == 0, nil
}

// askNsqd builds a lookup answer from an nsqd's /info and /stats, for clusters without an nsqlookupd. An empty topic
// means all topics.
func (c *Cluster) askNsqd(ctx context.Context, address, topic string) (one lookup, err error) {
	base, err := BaseURL(address)
	if err != nil {
		return one, err
	}
	var p Producer
	var stats struct{ Topics []api.Topic }
	if err = c.API.Get(ctx, address, "/info", nil, &p); err == nil {
		err = c.API.Get(ctx, address, "/stats", url.Values{"format": {"json"}, "include_clients": {"false"}, "topic": {topic}}, &stats)
	}
	for i := range stats.Topics {
		t := &stats.Topics[i]
		one.Topics = append(one.Topics, t.Name)
		for j := range t.Channels {
			one.Channels = append(one.Channels, t.Channels[j].Name)
		}
	}
	p.BroadcastAddress, p.Topics = base.Hostname(), one.Topics // its own name may not resolve here
	p.HTTPPort, _ = strconv.Atoi(base.Port())
	one.Producers = []Producer{p}
	return one, err
}
