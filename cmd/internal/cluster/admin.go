package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// Admin runs the code of the admin API in this process, where it queries the nodes with the user's token. View and Do
// fall back to it if no node can answer for the whole mesh. The caller closes the result.
func (c *Cluster) Admin(ctx context.Context, alerts admin.Thresholds) (*admin.Admin, error) {
	outside := &admin.Outside{Lookupd: noLookupd, Nsqd: c.nsqdCall, Named: slices.Compact(slices.Sorted(slices.Values(c.Named)))}
	var self Member
	if len(c.Named) == 0 {
		var err error
		if self, err = c.answeringNode(ctx); err != nil {
			return nil, err
		}
		outside.Lookupd = lookupds{cluster: c, ask: c.Ask, stock: self.Name == ""}.call
	}
	return admin.New(admin.Options{
		Name: self.Name, Address: self.HTTP, Outside: outside, Timeout: c.API.timeout(), TLS: c.API.tls, Alerts: alerts,
		Log: slog.New(slog.DiscardHandler),
	}), nil
}

// DoHere runs an action from this process, and decodes the raw answer of the node that performs it. Use it in place of
// Do where the route /actions would lose options, results or errors. The node still checks the rights and records the
// event.
func (c *Cluster) DoHere(ctx context.Context, act admin.Action, answer any) error {
	adm, err := c.Admin(ctx, admin.Thresholds{})
	if err != nil {
		return err
	}
	defer adm.Close()
	r, err := adm.Do(ctx, act)
	if err != nil {
		return err
	}
	return r.Nodes[0].Answer(answer)
}

// answeringNode returns the node that answers lookups, or the zero Member for a stock nsqlookupd. A node without gossip is no member,
// and lists itself as a producer.
func (c *Cluster) answeringNode(ctx context.Context) (Member, error) {
	mesh, err := c.report(ctx, withoutComparing)
	switch {
	case IsNotFound(err):
		return Member{}, nil
	case err != nil:
		return Member{}, err
	case len(mesh.Members) > 0:
		return mesh.Find(mesh.Self)
	}
	var all lookup
	err = c.Get(ctx, "/nodes", nil, &all)
	for _, p := range all.Producers {
		if p.RemoteAddress == p.TCP() { // true only of the node itself, not of an nsqd that has registered
			return Member{Name: p.HTTP(), HTTP: p.HTTP(), tcp: p.TCP()}, nil
		}
	}
	return Member{}, err
}

// nsqdCall returns the function with which the in-process Admin calls the nsqd API at an address.
func (c *Cluster) nsqdCall(address string) admin.Call {
	return func(ctx context.Context, method, target string, body []byte, into any) error {
		r := nodehttp.Request{Method: method, Target: target, Body: body}
		err := c.API.toNsqd(ctx, address, r, into)
		if len(c.Named) > 0 { // the user may have named a wrong port
			return explainError(address, r, err)
		}
		return err
	}
}

// noLookupd replaces the lookup API if the user has named single nsqds. Reads find nothing, and changes fail.
func noLookupd(_ context.Context, method, _ string, _ []byte, _ any) error {
	if method != http.MethodGet {
		return errors.New("this needs the address of a mesh, not those of single nsqds")
	}
	return nil
}

// lookupds makes all given addresses answer as one lookup API.
type lookupds struct {
	cluster   *Cluster
	ask       func(ctx context.Context, path string, query url.Values) (all lookup, unknown bool, err error)
	stock     bool // they are stock nsqlookupds, which do not know each other
	skipsDown bool // a change succeeds without those that do not answer
}

// call serves a request of the in-process Admin as if all lookup addresses were one server. It merges their lookups,
// and sends a change to every stock nsqlookupd, since those share no state. Other requests go to the first that
// answers.
func (l lookupds) call(ctx context.Context, method, target string, body []byte, into any) error {
	u, err := url.Parse(target)
	if err != nil {
		return err
	}
	r := nodehttp.Request{Method: method, Target: target, Body: body}
	send := func(lookupd string) error { return l.cluster.API.direct(ctx, lookupd, r, into) }
	switch {
	case slices.Contains([]string{"/nodes", "/topics", "/channels", "/lookup"}, u.Path):
		return l.merged(ctx, u, into)
	case l.stock && u.Path == "/mesh": // stock daemons have no members
		return nil
	case len(l.cluster.Lookupds) == 0 && method == http.MethodPost: // without lookupds, only check that an nsqd has the topic
		return l.merged(ctx, &url.URL{Path: "/lookup", RawQuery: u.RawQuery}, nil)
	case len(l.cluster.Lookupds) == 0:
		return &nodehttp.StatusError{Status: http.StatusNotFound, Message: "NOT_FOUND"}
	case l.stock && method == http.MethodPost:
		return l.onAll(ctx, send)
	}
	return l.cluster.tryLookupds(ctx, send)
}

// merged sends a lookup to all addresses and decodes their merged answers. It fails with 404 if none knows the topic.
func (l lookupds) merged(ctx context.Context, target *url.URL, into any) error {
	all, unknown, err := l.ask(ctx, target.Path, target.Query())
	if unknown {
		return &nodehttp.StatusError{Status: http.StatusNotFound, Message: "TOPIC_NOT_FOUND"}
	}
	if err != nil || into == nil {
		return err
	}
	text, _ := json.Marshal(all) // it was decoded from JSON
	return json.Unmarshal(text, into)
}

// onAll sends a change to each lookupd. If one of them accepts it, a 404 from the others is no error. With skipsDown,
// neither is a missing answer.
func (l lookupds) onAll(ctx context.Context, send func(lookupd string) error) error {
	errs := cli.Map(l.cluster.Lookupds, func(address string) error { return l.cluster.atLookupd(ctx, address, send) })
	if slices.Contains(errs, nil) {
		errs = slices.DeleteFunc(errs, func(err error) bool { return IsNotFound(err) || (l.skipsDown && nodehttp.Status(err) == 0) })
	}
	return errors.Join(errs...)
}
