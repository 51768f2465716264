package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// nodeCount starts systems with that number of nodes.
type nodeCount int

// startMeshInMemory starts nodes that have only memory topics, and otherwise the default settings.
func (count nodeCount) startMeshInMemory(v *server, _ level) (broker, error) {
	config := filepath.Join(v.dir, "memory.toml")
	if err := os.WriteFile(config, []byte("[policy.\"*\"]\ndurability = \"memory\"\n"), 0o600); err != nil {
		return nil, err
	}
	seed, _ := freeAddress()
	var c cluster
	var lookups []string
	for i := range int(count) {
		n, err := mesh{}.startNode(v, i, seed, "--config="+config)
		if err == nil {
			err = createChannels(n.web, v.setup)
		}
		if err != nil {
			return nil, err
		}
		n.alone = count == 1
		c.nodes, lookups = append(c.nodes, n), append(lookups, n.ownLookup)
	}
	for _, lookup := range lookups {
		if err := count.awaitProducers(lookup); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// startNsqdWithLookup starts nsqds, to all of which each worker connects.
func (count nodeCount) startNsqdWithLookup(v *server, _ level) (broker, error) {
	registrations, _ := freeAddress()
	lookup, _ := freeAddress()
	err := v.run(registrations, nil, "nsqlookupd", "--tcp-address="+registrations, "--http-address="+lookup, "--broadcast-address=127.0.0.1")
	if err != nil {
		return nil, err
	}
	var c cluster
	for i := range int(count) {
		n, web, err := startNSQ(v, fmt.Sprint("n", i), "nsqd", "--lookupd-tcp-address="+registrations)
		if err == nil {
			err = createChannels(web, v.setup)
		}
		if err != nil {
			return nil, err
		}
		n.lookup, n.alone = lookup, count == 1
		c.nodes = append(c.nodes, n)
	}
	return c, count.awaitProducers(lookup)
}

// awaitProducers waits until a lookup names all nodes for the first topic.
func (count nodeCount) awaitProducers(lookup string) error {
	return retry(func() error {
		var answer api.Lookup
		if err := get("http://"+lookup+"/lookup?topic="+firstSubscription.topic, &answer); err != nil {
			return err
		}
		if len(answer.Producers) != int(count) {
			return fmt.Errorf("the lookup names %d of %d nodes", len(answer.Producers), count)
		}
		return nil
	})
}

func (n nsqd) dialPublisher(int) (publish publishFunc, stop func(), err error) {
	p, err := n.newProducer()
	if err != nil {
		return nil, nil, err
	}
	return func(topic string, body []byte) error { return p.PublishAsync(topic, body, nil) }, p.Stop, p.Ping()
}

func (n nsqd) work(s subscription, w worker, handle func([]byte)) (stop func(), err error) {
	config := n.config()
	config.MaxInFlight = 0 // until all connections are there; otherwise go-nsq may leave one without its share for 5 s
	config.ClientID = cmp.Or(w.name, config.ClientID)
	if !w.buffered {
		config.OutputBufferSize = -1
	}
	config.Logger = nil
	c, err := nsq.NewConsumer(s.topic, s.channel(), config)
	if err != nil {
		return nil, err
	}
	c.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error { handle(m.Body); return nil }), w.handlers)
	if n.lookup == "" {
		err = c.ConnectToNSQD(n.address)
	} else if err = c.ConnectToNSQLookupd(n.lookup); err == nil && !n.alone && c.Stats().Connections != clusterNodes {
		err = fmt.Errorf("a worker has connected to %d of %d nodes", c.Stats().Connections, clusterNodes)
	}
	// go-nsq rounds each connection's share down, which would leave handlers idle, or nodes unserved for seconds.
	connections := max(c.Stats().Connections, 1)
	c.ChangeMaxInFlight((w.maxInFlight() + connections - 1) / connections * connections)
	return func() { c.Stop(); <-c.StopChan }, err
}
