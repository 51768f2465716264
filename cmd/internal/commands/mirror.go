package commands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/client"
	nodemessage "github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// mirrorHandlers limits the messages of a topic that are copied at the same time.
const mirrorHandlers = 100

const mirrorManual = `nsqmesh mirror copies topics to other nodes, of another mesh or stock nsqds, and
finishes each message when one of them has it. It takes the flags of nsq_to_nsq.

usage: nsqmesh mirror --topic=TOPIC --destination-address=ADDRESS

    nsqmesh mirror --topic=orders \
        --destination-address=10.1.0.7:4161
        from the mesh of this host to another one, given by any of its nodes

    nsqmesh mirror --topic=orders --topic=refunds \
        --destination-nsqd-tcp-address=10.1.0.7:4150
        two topics to one node

    nsqmesh mirror --topic=orders --destination-topic=orders.eu \
        --require-json-field=region --require-json-value=eu \
        --destination-nsqd-tcp-address=127.0.0.1:4150
        messages that are JSON objects with "region":"eu", to another topic of
        the same mesh

    nsqmesh mirror --topic=users --whitelist-json-field=id \
        --whitelist-json-field=country \
        --destination-nsqd-tcp-address=10.1.0.7:4150
        only two fields of each

The copy has the body of the message; its time, id and attempts are new. Copies
may be duplicated and out of order. If a topic keeps its name,
--nsqd-tcp-address reads only the messages of that node, not those that others
would relay to it.

A topic with dedupe or unique leaves out the copies whose ids it knows, unless
they come from one of its mesh's dead-letter topics.

With replace, an older version of a job that comes after a newer one is dropped,
so run only one mirror. On a topic with a key, add --max-in-flight=1 to keep the
order. Cancels are not copied.
`

func Mirror() cli.Command {
	return cli.ToolCommand("mirror", "copy topics to another mesh or nsqd", mirrorManual, func(f *cli.Flags) cli.Run {
		t := &mirrorTool{
			source: newSource(f, "mirror", "nsq_to_nsq", cluster.DefaultTimeout), delivery: newDelivery(f), opts: producerOptions(),
			policies: map[string]*topicPolicies{}, versions: newJobVersions(),
		}
		f.Add(&t.nsqds, "destination-nsqd-tcp-address", "TCP `address` of a node to copy to; repeat for more")
		f.Add(&t.lookupds, "destination-address", "`address` of any HTTP port of the mesh to copy to; repeat for more")
		f.Add(&t.lookupds, "destination-lookupd-http-address", "the same as --destination-`address`")
		f.Add(&cli.Once{Text: &t.topic}, "destination-topic", "`topic` to copy to (default: the source topic)", isTopic)
		t.token.Add(f, "destination-token", "to log in with at the destination")
		t.filter.add(f)
		f.Add(&nsq.ConfigFlag{Config: t.opts}, "producer-opt", "`name,value` of an option of go-nsq for the destination; repeat for more")
		return t.run
	})
}

type mirrorTool struct {
	source   *source
	delivery *delivery
	nsqds    []string // of the destination
	lookupds []string
	topic    string
	filter   jsonFilter
	opts     *nsq.Config
	token    cli.Token

	destinationMesh *cluster.Cluster // nil if the user has named single nodes

	// policies has an entry for each source topic.
	policies map[string]*topicPolicies

	versions *jobVersions
}

func (t *mirrorTool) check() error {
	switch {
	case len(t.source.topics) == 0:
		return cli.WrongUsage("--topic is required")
	case len(t.nsqds) == 0 && len(t.lookupds) == 0:
		return cli.WrongUsage("--destination-nsqd-tcp-address or --destination-address required")
	case len(t.nsqds) > 0 && len(t.lookupds) > 0:
		return cli.WrongUsage("use --destination-nsqd-tcp-address or --destination-lookupd-http-address not both")
	case t.filter.text != "" && t.filter.field == "":
		return cli.WrongUsage("--require-json-value needs --require-json-field")
	}
	return nil
}

// run consumes the source topics and publishes each message that passes the filter to the destination, until ctx ends.
// It refuses to copy a topic into itself.
func (t *mirrorTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	if err := cmp.Or(t.source.read(words), t.check()); err != nil {
		return err
	}
	pools := map[string]*producerPool{}
	for _, topic := range t.source.topics {
		pool, err := newProducerPool(t.opts, "mirror")
		if err != nil {
			return err
		}
		defer pool.close()
		pool.sourceTopic, pools[topic], t.policies[topic] = topic, pool, new(topicPolicies)
		pool.onFirstDuplicate = func() {
			t.source.console.Say("%s has dedupe or unique: a message with an id that it knows is finished without a copy, unless it is a dead letter",
				t.destinationOf(topic))
		}
	}
	if err := t.source.open(ctx, std); err != nil {
		return err
	}
	if len(t.source.cluster.Nodes) > 0 && t.readsItsDestination() { // a destination in the same mesh would relay the copies back
		t.source.opts.UserAgent += " no-relay"
	}
	nodes, err := t.destinations(ctx, std, pools)
	if err != nil {
		return err
	}
	if t.readsItsDestination() && t.includesSourceNode(ctx, nodes) { // within one mesh that would never end
		return cli.WrongUsage("topic %s would be copied into itself: give another --destination-topic", t.destinationOf(t.source.topics[0]))
	}
	t.readPolicies(ctx)
	if t.askNamedNodes(ctx, pools) {
		go func() {
			for sleep.For(ctx, askEvery) {
				t.askNamedNodes(ctx, pools)
			}
		}()
	}
	t.warnOfOrder()
	go func() {
		for sleep.For(ctx, pollEvery) {
			t.readPolicies(ctx)
		}
	}()
	defer t.reportDuplicates(pools)
	return t.delivery.run(ctx, std, t.source, min(mirrorHandlers, t.source.maxInFlight), func(topic string, m *nsq.Message) {
		t.copyMessage(pools[topic], topic, m)
	})
}

// copyMessage publishes a message of a source topic, unless the filter refuses it or a newer version has replaced it.
func (t *mirrorTool) copyMessage(pool *producerPool, topic string, m *nsq.Message) {
	v := jobVersion{came: time.Now()}
	if source := t.policies[topic].source.Load(); source != nil && !source.Replace.IsZero() {
		v.orderedOn = m.NSQDAddress
	}
	body, pass := t.filter.apply(m.Body)
	if !pass {
		t.delivery.drop(m)
		return
	}
	send := func() {
		t.delivery.deliver(m, body, func(node string, body []byte) error {
			_, err := pool.publish(node, t.destinationOf(topic), 0, body)
			if messageRejected(err) {
				return rejected{err}
			}
			return err
		})
	}
	var isValid bool
	v.id, isValid = nodemessage.ParseID(m.ID[:])
	if job := t.jobOf(topic, m.Body, body); job == "" || !isValid {
		send()
	} else if !t.versions.ifNewest(job, v, send) {
		t.delivery.drop(m)
	}
}

// jobOf returns a name that all versions of a message's job share, or "" if the message replaces none. The policy of the
// destination decides. While that is unknown, the source's does.
func (t *mirrorTool) jobOf(topic string, original, copied []byte) string {
	policies := t.policies[topic]
	limits, body := policies.destination.Load(), copied
	if limits != nil {
		topic = t.destinationOf(topic)
	} else {
		limits, body = policies.source.Load(), original
	}
	if limits == nil || limits.Replace.IsZero() {
		return ""
	}
	id := limits.Replace.FormatJobID(string(body), limits.RequireFields)
	if id == "" {
		return ""
	}
	return topic + " " + id
}

// topicPolicies holds the policies of a source topic and of its destination. Each is nil until it has been read.
type topicPolicies struct {
	source, destination atomic.Pointer[policy.Limits]
}

// policyTimeout limits how long the policies of the meshes delay the start.
const policyTimeout = 2 * time.Second

// readPolicies updates t.policies. One that cannot be read stays as it is.
func (t *mirrorTool) readPolicies(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, policyTimeout)
	defer cancel()
	var reading sync.WaitGroup
	defer reading.Wait()
	read := func(c *cluster.Cluster, topic string, into *atomic.Pointer[policy.Limits]) {
		if c == nil || len(c.Named) > 0 { // it has no HTTP address
			return
		}
		reading.Go(func() {
			if rules, err := readRules(ctx, c, topic); err == nil {
				into.Store(new(rules.For(topic)))
			}
		})
	}
	for topic, policies := range t.policies {
		read(t.source.mesh, topic, &policies.source)
		read(t.destinationMesh, t.destinationOf(topic), &policies.destination)
	}
}

// askEvery is longer than pollEvery, because each question takes a connection, which the node logs.
const askEvery = time.Minute

// askNamedNodes updates the policies of destinations that the user has named by TCP addresses. It reports whether any of
// those nodes may tell them.
func (t *mirrorTool) askNamedNodes(ctx context.Context, pools map[string]*producerPool) bool {
	ctx, cancel := context.WithTimeout(ctx, policyTimeout)
	defer cancel()
	var mayTell atomic.Bool
	var asking sync.WaitGroup
	for topic, pool := range pools {
		destination := t.destinationOf(topic)
		asking.Go(func() {
			answers := make([]policy.Policy, len(t.nsqds))
			var nodes sync.WaitGroup
			for i, node := range t.nsqds {
				nodes.Go(func() {
					settings, err := client.OrderSettings(ctx, pool.dialer, node, destination, t.opts)
					if answers[i] = settings; !errors.Is(err, errors.ErrUnsupported) {
						mayTell.Store(true)
					}
				})
			}
			nodes.Wait()
			if i := slices.IndexFunc(answers, func(p policy.Policy) bool { return p != nil }); i >= 0 {
				rules := policy.NewRules([]policy.Rule{{Pattern: destination, Policy: answers[i]}})
				t.policies[topic].destination.Store(new(rules.For(destination)))
			}
		})
	}
	asking.Wait()
	return mayTell.Load()
}

// warnOfOrder warns of each topic with a key, whose order concurrent copies may not keep.
func (t *mirrorTool) warnOfOrder() {
	hasKey := func(l *policy.Limits) bool { return l != nil && !l.Key.IsZero() }
	for _, topic := range t.source.topics {
		if p := t.policies[topic]; t.source.maxInFlight > 1 && (hasKey(p.source.Load()) || hasKey(p.destination.Load())) {
			t.source.console.Say("warning: %s or its destination has a key, but an older message may be copied after a newer one: "+
				"add --max-in-flight=1", topic)
		}
	}
}

func (t *mirrorTool) destinationOf(topic string) string { return cmp.Or(t.topic, topic) }

// readsItsDestination reports whether a destination topic has the same name as a source topic, which could form a loop.
func (t *mirrorTool) readsItsDestination() bool {
	keepsNames := t.topic == ""
	return keepsNames || slices.Contains(t.source.topics, t.topic)
}

// destinations returns the nodes to copy to. If they come from lookups, it refreshes them until ctx ends.
func (t *mirrorTool) destinations(ctx context.Context, std cli.Stdio, pools map[string]*producerPool) ([]string, error) {
	t.delivery.destinations = newDestinations(t.delivery.mode.Word, t.nsqds)
	flags := cluster.Flags{Lookupds: t.lookupds, API: *t.source.cluster.API.Elsewhere(t.source.flags)}
	flags.API.Token = t.token
	c, err := flags.Open(std)
	if err != nil {
		return nil, err
	}
	c.API.LogIn(t.opts)
	c.Named = t.nsqds
	for _, pool := range pools {
		pool.dialer = c.Dialer(t.opts)
	}
	if len(t.nsqds) > 0 {
		return t.nsqds, nil
	}
	c.Lookupds, t.destinationMesh = c.ExtendedLookupds(ctx), c
	find := func() ([]string, error) {
		nodes, err := publisherAddresses(ctx, c, t.destinationOf(t.source.topics[0]))
		if err == nil {
			t.delivery.destinations.set(nodes)
		}
		return nodes, err
	}
	go func() {
		for sleep.For(ctx, pollEvery) {
			_, _ = find() // if that fails, the nodes stay as they are
		}
	}()
	return find()
}

// reportDuplicates says how many copies the destinations have left out because of dedupe.
func (t *mirrorTool) reportDuplicates(pools map[string]*producerPool) {
	for topic, pool := range pools {
		if n := pool.duplicates.Load(); n > 0 {
			t.source.console.Say("%s %s", t.destinationOf(topic), describeLeftOut(n, pool.otherBodies.Load()))
		}
	}
}

// includesSourceNode reports whether one of the destinations is known to be a node of the source.
func (t *mirrorTool) includesSourceNode(ctx context.Context, destinations []string) bool {
	nodes := t.source.cluster.Nodes
	if len(nodes) == 0 {
		found, _ := t.source.mesh.Nodes(ctx) // a source that is not up yet cannot be checked
		nodes = cli.Map(found, cluster.Producer.TCP)
	}
	if t.destinationMesh != nil && slices.ContainsFunc(destinations, t.destinationMesh.API.IsExternal) {
		behind, _ := t.destinationMesh.Nodes(ctx) // an external address may lead to any of them
		destinations = append(cli.Map(behind, cluster.Producer.TCP), destinations...)
	}
	return slices.ContainsFunc(destinations, func(n string) bool { return slices.Contains(nodes, n) })
}

// jsonFilter selects messages by a field of their JSON object, and optionally keeps only some fields.
type jsonFilter struct {
	field, text string
	keep        []string
}

func (j *jsonFilter) add(f *cli.Flags) {
	f.Add(&j.field, "require-json-field", "copy only JSON objects with this `field`")
	f.Add(&j.text, "require-json-value", "with --require-json-field, the `value` that the field must have")
	f.Add(&j.keep, "whitelist-json-field", "copy only this `field` of JSON objects; repeat for more")
}

// apply returns the body to copy, and whether the message passes the filter.
func (j *jsonFilter) apply(body []byte) (copied []byte, pass bool) {
	if j.field == "" && len(j.keep) == 0 {
		return body, true
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(body, &object) != nil || object == nil {
		return nil, false
	}
	if j.field != "" && !j.wanted(object) {
		return nil, false
	}
	if len(j.keep) == 0 {
		return body, true
	}
	maps.DeleteFunc(object, func(name string, _ json.RawMessage) bool { return !slices.Contains(j.keep, name) })
	copied, err := json.Marshal(object)
	return copied, err == nil
}

// wanted reports whether object has the required field and value. Strings are compared exactly, numbers by value.
func (j *jsonFilter) wanted(object map[string]json.RawMessage) bool {
	raw, found := object[j.field]
	if !found || j.text == "" {
		return found
	}
	var value any
	_ = json.Unmarshal(raw, &value) // a failure leaves nil, which matches no value
	switch value := value.(type) {
	case string:
		return value == j.text
	case float64:
		want, err := strconv.ParseFloat(j.text, 64)
		return err == nil && value == want
	}
	return false
}
