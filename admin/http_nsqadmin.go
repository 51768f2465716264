package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// This file implements the API of a stock nsqadmin, for existing programs. It answers like an nsqadmin whose only nsqlookupd is this
// node, errors included. New programs should use /api/v1.

// nsqadminAPI adds the routes of nsqadmin's API. A request for one of their paths with another method gets a 405.
func (a *Admin) nsqadminAPI(mux *router) {
	paths := map[string]bool{}
	for _, r := range a.nsqadminRoutes() {
		paths[r.Path()] = true
		answer := a.routeHandler(r)
		mux.handle(r.described(), func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
			answer.ServeHTTP(w, req)
		})
	}
	for path := range paths {
		mux.otherwise(path, func(w http.ResponseWriter, _ *http.Request) {
			writeError(w, &apiError{http.StatusMethodNotAllowed, "METHOD_NOT_ALLOWED"})
		})
	}
	mux.handle(openapi.GetOption, a.serveConfig)
	mux.handle(openapi.SetOption, a.serveConfig)
	mux.otherwise(openapi.GetOption.Path(), a.serveConfig) // the nsqd API refuses the wrong method
}

// stockMessage is in every answer: an error, a warning about nodes that did not answer, or nothing.
type stockMessage struct {
	Message string `json:"message"`
}

type object = map[string]any

// stockTopic is a topic on one node or, with "*" as the node, on all.
type stockTopic struct {
	Node     string `json:"node"`
	Hostname string `json:"hostname"`
	api.Topic
	MemoryDepth int64           `json:"memory_depth"`
	ZoneLocal   int64           `json:"zone_local_msg_count,omitempty"`
	RegionLocal int64           `json:"region_local_msg_count,omitempty"`
	Global      int64           `json:"global_msg_count,omitempty"`
	Deliveries  int64           `json:"delivery_msg_count"`
	Nodes       []*stockTopic   `json:"nodes"`
	Channels    []*stockChannel `json:"channels"`
	Latency     stockLatency    `json:"e2e_processing_latency"`
}

// stockChannel is a channel on one node or, with "*" as the node, on all.
type stockChannel struct {
	Node     string `json:"node"`
	Hostname string `json:"hostname"`
	Topic    string `json:"topic_name"`
	api.Channel
	MemoryDepth int64           `json:"memory_depth"`
	Deliveries  int64           `json:"delivery_msg_count,omitempty"`
	Nodes       []*stockChannel `json:"nodes"`
	Clients     []stockClient   `json:"clients"`
	Latency     stockLatency    `json:"e2e_processing_latency"`
}

// stockClient is a consumer as the API of a stock nsqadmin has it.
type stockClient struct {
	Client
	Node       string        `json:"node"`
	Connected  time.Duration `json:"connected"`
	NodeZone   string        `json:"node_topology_zone,omitempty"`
	NodeRegion string        `json:"node_topology_region,omitempty"`
	Zone       string        `json:"topology_zone,omitempty"`
	Region     string        `json:"topology_region,omitempty"`
}

// stockLatency is that of one node or, with "*" as the host, of all.
type stockLatency struct {
	Latency
	Topic, Channel, Host string
}

// MarshalJSON writes the format of a stock nsqadmin.
func (l stockLatency) MarshalJSON() ([]byte, error) {
	var percentiles []object
	for _, p := range l.Percentiles {
		one := object{"quantile": p.Quantile, "min": p.Min, "max": p.Max, "average": p.Value, "count": p.Count}
		if l.Host != "*" { // "*" stands for all nodes together
			one["value"] = p.Value
		}
		percentiles = append(percentiles, one)
	}
	return json.Marshal(object{"count": l.Count, "percentiles": percentiles, "topic": l.Topic, "channel": l.Channel, "host": l.Host})
}

func addCounters(into, from []*int64) {
	for i := range into {
		*into[i] += *from[i]
	}
}

// counters returns pointers to the fields that are summed over nodes.
func (t *stockTopic) counters() []*int64 {
	return []*int64{&t.Depth, &t.BackendDepth, &t.MemoryDepth, &t.MessageCount, &t.MessageBytes, &t.ZoneLocal, &t.RegionLocal, &t.Global, &t.Deliveries}
}

// counters returns pointers to the fields that are summed over nodes.
func (c *stockChannel) counters() []*int64 {
	return []*int64{&c.Depth, &c.BackendDepth, &c.MemoryDepth, &c.MessageCount, &c.ZoneLocalCount, &c.RegionLocalCount, &c.GlobalCount, &c.Deliveries,
		&c.InFlight, &c.Deferred, &c.RequeueCount, &c.TimeoutCount, &c.ClientCount}
}

// add adds one node's part of the topic, with its channels, to the sum in t.
func (t *stockTopic) add(n *stockTopic) {
	addCounters(t.counters(), n.counters())
	t.Latency.add(n.Latency.Latency)
	t.Paused = t.Paused || n.Paused
	t.Nodes = append(t.Nodes, n)
	for _, c := range n.Channels {
		all := &stockChannel{Node: "*", Topic: t.Name, Channel: api.Channel{Name: c.Name}, Clients: []stockClient{},
			Latency: stockLatency{Topic: t.Name, Channel: c.Name, Host: "*"}}
		all = *findOrAdd(&t.Channels, all, func(other *stockChannel) bool { return other.Name == c.Name })
		all.add(c)
	}
}

// add adds one node's part of the channel to the sum in c.
func (c *stockChannel) add(n *stockChannel) {
	addCounters(c.counters(), n.counters())
	c.Latency.add(n.Latency.Latency)
	c.Paused = c.Paused || n.Paused
	c.Nodes = append(c.Nodes, n)
	c.Clients = append(c.Clients, n.Clients...)
}

// stockTopic converts one of the member's topics to nsqadmin's format.
func (m *member) stockTopic(t *api.Topic) *stockTopic {
	one := &stockTopic{Node: m.Address, Hostname: m.Hostname, Topic: *t, MemoryDepth: t.Depth - t.BackendDepth, Latency: stockLatency{latencyOf(t.Latency), t.Name, "", m.Address}}
	for i := range t.Channels {
		c := &t.Channels[i]
		n := &stockChannel{Node: m.Address, Hostname: m.Hostname, Topic: t.Name, Channel: *c, MemoryDepth: c.Depth - c.BackendDepth, Clients: []stockClient{},
			Deliveries: c.ZoneLocalCount + c.RegionLocalCount + c.GlobalCount, Latency: stockLatency{latencyOf(c.Latency), t.Name, c.Name, m.Address}}
		for _, row := range m.consumers(t.Name, c) {
			n.Clients = append(n.Clients, stockClient{row.Client, m.Address, row.Connected, m.Zone, m.Region, row.Zone, row.Region})
		}
		addCounters([]*int64{&one.ZoneLocal, &one.RegionLocal, &one.Global, &one.Deliveries}, []*int64{&n.ZoneLocalCount, &n.RegionLocalCount, &n.GlobalCount, &n.Deliveries})
		one.Channels = append(one.Channels, n)
	}
	return one
}

// stockText joins errors as a stock nsqadmin does.
func stockText(errs []error) string {
	texts := make([]string, len(errs))
	for i, err := range errs {
		texts[i] = err.Error()
		if r, ok := errors.AsType[*nodehttp.StatusError](err); ok {
			texts[i] = fmt.Sprintf("got response %d %s %q", r.Status, http.StatusText(r.Status), fmt.Sprintf(`{"message":%q}`, r.Text()))
		}
	}
	return strings.Join(texts, "\n")
}

// upstreamError is the error of an nsqadmin that got no answer from any node of a kind.
func upstreamError(kind string, errs ...error) error {
	return &apiError{http.StatusBadGateway, "UPSTREAM_ERROR: failed to query any " + kind + ": " + stockText(errs)}
}

// warning is the message of an answer that lacks some nodes or nsqlookupds.
func (a *Admin) warning(errs []error) stockMessage {
	for address, err := range a.Nsqlookupds() {
		if err != nil {
			errs = append(errs, errors.New("nsqlookupd "+address+": "+shortError(err).Error()))
		}
	}
	if len(errs) == 0 {
		return stockMessage{}
	}
	return stockMessage{"WARNING: " + stockText(errs)}
}

// currentStats asks some of the members for fresh statistics: programs expect to see the effect of their last request.
// topic is the one that include asks about, or empty.
func (a *Admin) currentStats(ctx context.Context, topic, target string, include func(*member) bool) (all replies[statsAnswer], missing []error, err error) {
	mesh, err := a.membersFor(ctx, topic)
	if err != nil {
		return nil, nil, upstreamError("nsqlookupd", err)
	}
	a.cache.invalidate(target)
	for _, r := range askAll[statsAnswer](ctx, a, filter(mesh, include), target) {
		if r.err != nil {
			missing = append(missing, r.err)
			continue
		}
		all = append(all, r)
	}
	if len(all) == 0 {
		return nil, nil, upstreamError("nsqd", missing...)
	}
	slices.SortStableFunc(all, func(x, y reply[statsAnswer]) int { return strings.Compare(x.member.Hostname, y.member.Hostname) })
	return all, missing, nil
}

// stockTopics lists all topics or, with inactive=true, those without a producer and their channels.
func (a *Admin) stockTopics(req *http.Request) (any, error) {
	q, err := url.ParseQuery(req.URL.RawQuery)
	if err != nil {
		return nil, &apiError{http.StatusBadRequest, err.Error()}
	}
	if q.Get("inactive") == "true" {
		view, err := a.Lookup(req.Context())
		if err != nil {
			return nil, upstreamError("nsqlookupd", err)
		}
		inactive := map[string][]string{}
		for _, row := range view.Inactive {
			inactive[row.Topic] = row.Channels
		}
		return object{"topics": inactive, "message": a.warning(nil).Message}, nil
	}
	var known api.Lookup
	if err := a.own.lookupd.get(req.Context(), "/topics", &known); err != nil {
		return nil, upstreamError("nsqlookupd", err)
	}
	slices.Sort(known.Topics)
	return object{"topics": append([]string(nil), known.Topics...), "message": a.warning(nil).Message}, nil // an empty list is sent as null
}

// stockTopic describes a topic or, if the path has one, a channel of it.
func (a *Admin) stockTopic(req *http.Request) (any, error) {
	name := req.PathValue("topic")
	channel := req.PathValue("channel")
	if err := a.own.lookupd.get(req.Context(), "/lookup?topic="+url.QueryEscape(name), nil); err != nil {
		return nil, upstreamError("nsqlookupd", err)
	}
	target := "/stats" + Query("format", "json", "topic", name, "channel", channel, "include_clients", strconv.FormatBool(channel != ""))
	began := time.Now()
	replies, missing, err := a.currentStats(req.Context(), name, target, func(m *member) bool { return m.hasTopic(name) && !m.isTombstoned(name) })
	if err != nil {
		return nil, err
	}
	if len(missing) == 0 {
		for _, text := range a.gapsSince(req.Context(), began, name, channel).Warnings() {
			missing = append(missing, errors.New(text))
		}
	}
	all := &stockTopic{Node: "*", Topic: api.Topic{Name: name}, Latency: stockLatency{Topic: name, Host: "*"}}
	for m, answer := range replies.answered() {
		if t := answer.topic(name); t != nil {
			all.add(m.stockTopic(t))
		}
	}
	if channel == "" {
		return struct {
			*stockTopic
			stockMessage
		}{all, a.warning(missing)}, nil
	}
	for _, c := range all.Channels {
		if c.Name == channel {
			return struct {
				*stockChannel
				stockMessage
			}{c, a.warning(missing)}, nil
		}
	}
	return nil, errInternal // a stock nsqadmin answers so for an unknown channel
}

// stockNode is a node as the API of a stock nsqadmin has it.
type stockNode struct {
	RemoteAddresses []string `json:"remote_addresses"`
	api.Producer
	Zone   string `json:"topology_zone,omitempty"`
	Region string `json:"topology_region,omitempty"`

	// Tombstones is always absent, because Topics has that information.
	Tombstones []bool `json:"tombstones,omitempty"`

	Topics    []object `json:"topics"`
	OutOfDate bool     `json:"out_of_date"`
}

// stockNodes serves nsqadmin's /api/nodes: all producers with their topics.
func (a *Admin) stockNodes(req *http.Request) (any, error) {
	mesh, err := a.members(req.Context())
	if err != nil {
		return nil, upstreamError("nsqlookupd", err)
	}
	var nodes []stockNode
	for _, m := range filter(mesh, func(m *member) bool { return m.producer != nil }) {
		p := m.producer
		n := stockNode{RemoteAddresses: []string{mesh.self().lookupAddress + "/" + cmp.Or(p.RemoteAddress, "N/A")}, Producer: *p,
			Zone: p.Zone, Region: p.Region, Topics: []object{}, OutOfDate: m.OutOfDate}
		for _, t := range slices.Sorted(slices.Values(p.Topics)) {
			n.Topics = append(n.Topics, object{"topic": t, "tombstoned": m.isTombstoned(t)})
		}
		nodes = append(nodes, n)
	}
	slices.SortStableFunc(nodes, func(x, y stockNode) int { return strings.Compare(x.Hostname, y.Hostname) })
	return object{"nodes": nodes, "message": a.warning(nil).Message}, nil
}

// stockMember returns the producer that the request's path names.
func (a *Admin) stockMember(req *http.Request) (*member, error) {
	mesh, err := a.members(req.Context())
	if err != nil {
		return nil, upstreamError("nsqlookupd", err)
	}
	if m := mesh.named(req.PathValue("node")); m != nil && m.producer != nil {
		return m, nil
	}
	return nil, errNoNode
}

// stockNode serves nsqadmin's /api/nodes/{node}: the topics and totals of one node.
func (a *Admin) stockNode(req *http.Request) (any, error) {
	m, err := a.stockMember(req)
	if err != nil {
		return nil, err
	}
	replies, _, err := a.currentStats(req.Context(), "", "/stats?format=json", func(other *member) bool { return other.Name == m.Name })
	if err != nil {
		return nil, err
	}
	var topics []*stockTopic
	messages, clients := int64(0), int64(0)
	for i := range replies[0].value.Topics {
		t := m.stockTopic(&replies[0].value.Topics[i])
		topics = append(topics, t)
		messages += t.MessageCount
		for _, c := range t.Channels {
			clients += c.ClientCount
		}
	}
	return object{"node": m.Address, "topics": topics, "total_messages": messages, "total_clients": clients, "message": a.warning(nil).Message}, nil
}

// stockCounter serves nsqadmin's /api/counter: the message count of each channel on each node.
func (a *Admin) stockCounter(req *http.Request) (any, error) {
	replies, missing, err := a.currentStats(req.Context(), "", statsTarget, func(m *member) bool { return m.producer != nil })
	if err != nil {
		return nil, err
	}
	all := object{}
	for m, answer := range replies.answered() {
		for _, t := range answer.Topics {
			for _, c := range t.Channels {
				all[t.Name+":"+c.Name+":"+m.Address] = object{"node": m.Address, "topic_name": t.Name, "channel_name": c.Name, "message_count": c.MessageCount}
			}
		}
	}
	return object{"stats": all, "message": a.warning(missing).Message}, nil
}

const maxStockBody = 1 << 20

func stockBody(req *http.Request, into any) error {
	if err := json.NewDecoder(http.MaxBytesReader(nil, req.Body, maxStockBody)).Decode(into); err != nil {
		return &apiError{http.StatusBadRequest, err.Error()}
	}
	return nil
}

// stockCreate serves nsqadmin's call to create a topic or channel.
func (a *Admin) stockCreate(req *http.Request) (any, error) {
	var body struct{ Topic, Channel string }
	if err := stockBody(req, &body); err != nil {
		return nil, err
	}
	act := actionOn("create", api.QueueName(body))
	act.asNsqadmin = true
	return a.stockDo(req.Context(), act)
}

// stockAct serves nsqadmin's call to pause, unpause or empty a topic or channel.
func (a *Admin) stockAct(req *http.Request) (any, error) {
	var body struct{ Action string }
	if err := stockBody(req, &body); err != nil {
		return nil, err
	}
	if !slices.Contains([]string{"pause", "unpause", "empty"}, body.Action) {
		return nil, errUnknownKind
	}
	return a.stockDoOnPath(req, body.Action)
}

// stockDoOnPath applies a verb of nsqadmin's API, such as pause, to the queue in the URL's path. Lookups must know its
// topic.
func (a *Admin) stockDoOnPath(req *http.Request, verb string) (any, error) {
	act := actionOn(verb, api.QueueName{Topic: req.PathValue("topic"), Channel: req.PathValue("channel")})
	if err := a.own.lookupd.get(req.Context(), "/lookup?topic="+url.QueryEscape(act.Topic), nil); err != nil {
		return nil, upstreamError("nsqlookupd", err)
	}
	return a.stockDo(req.Context(), act)
}

// stockTombstone serves nsqadmin's call to hide a node from the lookups of a topic, which also deletes the topic there.
func (a *Admin) stockTombstone(req *http.Request) (any, error) {
	var body struct{ Topic string }
	if stockBody(req, &body) != nil {
		return nil, errInvalidBody
	}
	m, err := a.stockMember(req)
	if err != nil {
		return nil, err
	}
	return a.stockDo(req.Context(), Action{Kind: Tombstone, Topic: body.Topic, Nodes: []string{m.Address}, Delete: true})
}

// stockDo performs an action. It fails if no node has performed it. A failure on some nodes, or their answer that they lack
// the topic or channel, is returned as a warning.
func (a *Admin) stockDo(ctx context.Context, act Action) (any, error) {
	r, err := a.Do(ctx, act)
	if errors.Is(err, errTopicOnNoNode) {
		return nil, upstreamError("nsqd", err)
	}
	if errors.Is(err, errNothingToDo) {
		missing := "TOPIC_NOT_FOUND"
		if act.Channel != "" {
			missing = "CHANNEL_NOT_FOUND"
		}
		return a.warning([]error{&nodehttp.StatusError{Status: http.StatusNotFound, Message: missing}}), nil
	}
	if err != nil {
		return nil, err
	}
	var failed []error
	for _, n := range r.Nodes {
		if !n.OK && !n.Away { // a node that is down was not called
			failed = append(failed, errors.New(n.Node+" "+n.Text))
		}
	}
	if !slices.ContainsFunc(r.Nodes, func(n NodeResult) bool { return n.OK || hasStatus(n.err, http.StatusNotFound) }) {
		return nil, upstreamError("nsqd", errors.New(r.Summary))
	}
	return a.warning(failed), nil
}

// serveConfig serves /config/OPTION with an option of this node. It accepts loopback requests, as a stock nsqadmin does, and admins who
// are logged in.
func (a *Admin) serveConfig(w http.ResponseWriter, req *http.Request) {
	u := UserOf(req.Context())
	from, err := netip.ParseAddr(u.From)
	switch {
	case !u.May(access.Need{Rights: access.Manage}), u.Name == "" && (err != nil || !from.IsLoopback()):
		writeError(w, errForbidden)
		return
	case req.PathValue("opt") == "nsqlookupd_http_addresses":
		a.routeHandler(route{need: ViewsAll, answer: a.lookupdAddresses}).ServeHTTP(w, req)
		return
	}
	asked := req.Clone(req.Context())
	asked.URL.Path = "/config/" + req.PathValue("opt")
	asked.URL.RawPath = ""
	a.Nsqd.ServeHTTP(w, asked)
}

// lookupdAddresses returns the addresses of the lookup APIs. Nodes discover each other, so a PUT is validated and then ignored.
func (a *Admin) lookupdAddresses(req *http.Request) (any, error) {
	if req.Method == http.MethodPut {
		var addresses []string
		body, err := io.ReadAll(http.MaxBytesReader(nil, req.Body, maxStockBody))
		if err != nil || len(body) == 0 {
			return nil, &apiError{http.StatusRequestEntityTooLarge, "INVALID_VALUE"}
		}
		if json.Unmarshal(body, &addresses) != nil {
			return nil, &apiError{http.StatusBadRequest, "INVALID_VALUE"}
		}
		return addresses, nil
	}
	mesh, err := a.members(req.Context())
	if err != nil {
		return nil, err
	}
	addresses := mesh.lookupds()
	slices.Sort(addresses)
	return slices.Compact(addresses), nil
}
