package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

type natsServer struct {
	url      string
	tls      *tls.Config
	setup    setup
	perTopic bool
}

// jetStream is a setting of JetStream. By default it syncs every two minutes, so that three replicas survive a lost node, but not a power
// cut of all. With synced it syncs each write. With transient a cluster has the stream in the memory of one node.
// Topics are subjects of one stream, so that they share a log as those of nsqmesh do. With perTopic each has a stream of its own.
type jetStream struct{ synced, transient, perTopic bool }

func (s jetStream) start(v *server, l level) (broker, error) {
	var routes []string
	for i := 0; l == copies && i < clusterNodes; i++ {
		route, _ := freeAddress()
		routes = append(routes, route)
	}
	var nodes []natsServer
	for i := range max(len(routes), 1) {
		address, _ := freeAddress()
		dir, always := filepath.Join(v.dir, fmt.Sprint(i)), ""
		if s.synced {
			always = ", sync_interval: always"
		}
		text := fmt.Sprintf("server_name: n%d\nlisten: %q\njetstream { store_dir: %q%s }\n", i, address, dir, always)
		if l == copies {
			text += fmt.Sprintf("cluster { name: bench, listen: %q, routes: [nats://%s] }\n", routes[i],
				strings.Join(slices.Delete(slices.Clone(routes), i, i+1), ", nats://"))
		}
		if v.setup.tls {
			text += fmt.Sprintf("tls { cert_file: %q, key_file: %q }\n", v.cert.file, v.cert.keyFile)
		}
		if err := os.WriteFile(dir+".conf", []byte(text), 0o644); err != nil {
			return nil, err
		}
		if err := v.run(address, nil, "nats-server", "-c", dir+".conf"); err != nil {
			return nil, err
		}
		nodes = append(nodes, natsServer{"nats://" + address, v.cert.client, v.setup, s.perTopic})
	}
	stream := jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy, Replicas: len(nodes), AllowBatchPublish: true}
	if l == memory || s.transient {
		stream.Storage, stream.Replicas = jetstream.MemoryStorage, 1
	}
	if v.setup.groups > 1 {
		stream.Retention = jetstream.InterestPolicy // a work queue allows one consumer for a subject
	}
	if v.retain {
		stream.Retention = jetstream.LimitsPolicy
	}
	leader := 0
	err := retry(func() (err error) { // a cluster does not answer before it has a leader
		leader, err = nodes[0].create(stream)
		return err
	})
	if l != copies {
		return nodes[0], err
	}
	return cluster{nodes[leader], v.groups[leader], nodes[(leader+1)%len(nodes)], workNodes(nodes, leader)}, err
}

// streamOf returns the name of the stream that has a topic.
func (n natsServer) streamOf(topic string) string {
	if n.perTopic {
		return topic
	}
	return firstSubscription.topic
}

// create makes the streams and their consumers, and returns the number of the node that leads the first topic.
func (n natsServer) create(config jetstream.StreamConfig) (leader int, err error) {
	c, js, err := n.dial(0)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	subjects := map[string][]string{} // by stream
	for _, topic := range n.setup.topicNames() {
		subjects[n.streamOf(topic)] = append(subjects[n.streamOf(topic)], topic)
	}
	streams := map[string]jetstream.Stream{}
	for config.Name, config.Subjects = range subjects {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		streams[config.Name], err = js.CreateStream(ctx, config)
		cancel()
		if err != nil {
			return 0, err
		}
	}
	if cluster := streams[firstSubscription.topic].CachedInfo().Cluster; cluster != nil && cluster.Name != "" {
		if _, err := fmt.Sscanf(cluster.Leader, "n%d", &leader); err != nil {
			return 0, fmt.Errorf("find the leader: %w", err)
		}
	}
	return leader, n.createConsumers(js)
}

func (n natsServer) createConsumers(js jetstream.JetStream) error {
	for _, s := range n.setup.subscriptions() {
		config := jetstream.ConsumerConfig{Durable: s.name(), AckPolicy: jetstream.AckExplicitPolicy, AckWait: silence * 2 / 3, MaxAckPending: 10 * prefetch}
		if n.setup.topics > 1 && !n.perTopic {
			config.FilterSubject = s.topic
		}
		if _, err := js.CreateConsumer(context.Background(), n.streamOf(s.topic), config); err != nil { // the client has a timeout of its own
			return err
		}
	}
	return nil
}

// rewind makes the consumer once more: a new one begins with the oldest message.
func (n natsServer) rewind() error {
	c, js, err := n.dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := js.DeleteConsumer(ctx, "bench", firstSubscription.name()); err != nil {
		return err
	}
	return n.createConsumers(js)
}

func (n natsServer) dial(window int) (*nats.Conn, jetstream.JetStream, error) {
	options := []nats.Option{nats.NoReconnect()} // or it would acknowledge through another node after a crash
	if n.tls != nil {
		options = append(options, nats.Secure(n.tls))
	}
	c, err := nats.Connect(n.url, options...)
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(c, jetstream.WithPublishAsyncMaxPending(window+1))
	return c, js, err
}

func (n natsServer) publish(j *job, window int, batch bool) error {
	c, js, err := n.dial(window)
	if err != nil {
		return err
	}
	defer c.Close()
	if batch {
		return publishFast(js, j, window)
	}
	open := make(chan jetstream.PubAckFuture, window)
	return j.publishWindowed(window,
		func(body []byte) error {
			answer, err := js.PublishAsync(j.topic(body), body)
			open <- answer
			return err
		},
		func() error {
			answer := <-open
			select {
			case <-answer.Ok():
				return nil
			case err := <-answer.Err():
				return err
			}
		})
}

// publishFast has two halves of the window unconfirmed. Each is confirmed as a whole.
func publishFast(js jetstream.JetStream, j *job, window int) error {
	p, err := jetstreamext.NewFastPublisher(js, jetstreamext.FastPublishFlowControl{Flow: uint16(window / 2), MaxOutstandingAcks: 2})
	if err != nil {
		return err
	}
	var sent, confirmed uint64
	for m := j.next(window); m != nil; m = j.next(window) {
		for _, body := range m {
			answer, err := p.Add(j.topic(body), body)
			if err != nil {
				return err
			}
			j.confirmed.Add(int64(answer.AckSequence - confirmed))
			sent, confirmed = answer.BatchSequence, answer.AckSequence
		}
	}
	if sent == 0 {
		return nil
	}
	answer, err := p.Close(context.Background())
	if err != nil {
		return err
	}
	j.confirmed.Add(int64(answer.BatchSize - confirmed))
	return nil
}

func (n natsServer) consume(j *job, s subscription) (stop func(), err error) {
	var options []jetstream.PullConsumeOpt
	if limit := j.prefetch(); limit > 0 {
		options = append(options, jetstream.PullMaxMessages(limit))
	}
	return n.pull(s, func(m jetstream.Msg) { j.recordArrival(s, m.Data()); _ = m.Ack() }, options...)
}

// pull passes one message after the other to handle.
func (n natsServer) pull(s subscription, handle func(jetstream.Msg), options ...jetstream.PullConsumeOpt) (stop func(), err error) {
	c, js, err := n.dial(0)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	consumer, err := js.Consumer(ctx, n.streamOf(s.topic), s.name())
	if err != nil {
		return nil, err
	}
	sub, err := consumer.Consume(handle, options...)
	return func() { sub.Drain(); <-sub.Closed(); _ = c.Flush(); c.Close() }, err
}

func (n natsServer) dialPublisher(count int) (publish publishFunc, stop func(), err error) {
	c, js, err := n.dial(count)
	if err != nil {
		return nil, nil, err
	}
	return func(topic string, body []byte) error {
		_, err := js.PublishAsync(topic, body)
		return err
	}, c.Close, nil
}

func (n natsServer) work(s subscription, w worker, handle func([]byte)) (stop func(), err error) {
	run := func(m jetstream.Msg) { handle(m.Data()); _ = m.Ack() }
	if w.handlers > 1 && w.prefetch > 1 {
		return n.pullShared(s, w, run)
	}
	// The client pulls again when its callback returns. So only a pull for each handler keeps to a prefetch of 1.
	var stops []func()
	stop = func() {
		for _, stopOne := range stops {
			stopOne()
		}
	}
	for range w.handlers {
		stopOne, err := n.pull(s, run, jetstream.PullMaxMessages(w.prefetch))
		if err != nil {
			stop()
			return nil, err
		}
		stops = append(stops, stopOne)
	}
	return stop, nil
}

// pullShared feeds all handlers of a worker from one buffer.
func (n natsServer) pullShared(s subscription, w worker, run func(jetstream.Msg)) (stop func(), err error) {
	busy := make(chan struct{}, w.handlers)
	return n.pull(s, func(m jetstream.Msg) {
		busy <- struct{}{}
		go func() { run(m); <-busy }()
	}, jetstream.PullMaxMessages(w.maxInFlight()-w.handlers)) // the client no longer counts those that are running
}
