package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rabbitVersion is that of the server started last. rabbitmqctl would leave a daemon behind.
var rabbitVersion = "(not started)"

const exchange = "amq.direct"

type rabbitServer struct {
	url  string
	mode uint8
	tls  *tls.Config
}

func startRabbitClassic(v *server, l level) (broker, error) {
	return startRabbit(v, l, "classic", amqp.Persistent)
}

func startRabbitQuorum(v *server, l level) (broker, error) {
	return startRabbit(v, l, "quorum", amqp.Persistent)
}

// startRabbitTransient starts a classic queue whose messages are not persistent, also in a cluster.
func startRabbitTransient(v *server, l level) (broker, error) {
	return startRabbit(v, l, "classic", amqp.Transient)
}

func startRabbit(v *server, l level, queue string, mode uint8) (broker, error) {
	names, namesPort := freeAddress()
	env := []string{"HOME=" + v.dir, "ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + namesPort,
		"RUNNING_UNDER_SYSTEMD=true", // the script becomes the server, instead of waiting for it
		"RABBITMQ_CONF_ENV_FILE=/dev/null",
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(v.dir, "plugins"), "RABBITMQ_MNESIA_BASE=" + v.dir, "RABBITMQ_LOG_BASE=" + v.dir,
		"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}"}
	count := 1
	if l == copies {
		count = clusterNodes
	}
	if err := v.run(names, env, "epmd", "-address", "127.0.0.1", "-port", namesPort); err != nil {
		return nil, err
	}
	var nodes []rabbitServer
	for i := range count {
		address, port := freeAddress()
		_, forNodes := freeAddress()
		file, config := filepath.Join(v.dir, fmt.Sprintf("n%d.conf", i)), ""
		if i > 0 { // a node waits for all that are named, so only the first one is
			config = "cluster_formation.peer_discovery_backend = classic_config\n" +
				fmt.Sprintf("cluster_formation.classic_config.nodes.1 = n0@localhost\ncluster_formation.classic_config.nodes.2 = n%d@localhost\n", i)
		}
		scheme := "amqp"
		if v.setup.tls {
			scheme = "amqps"
			address, _ = freeAddress()
			config += fmt.Sprintf("listeners.ssl.1 = %s\nssl_options.certfile = %s\nssl_options.keyfile = %s\nssl_options.verify = verify_none\n",
				address, v.cert.file, v.cert.keyFile)
		}
		if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
			return nil, err
		}
		own := []string{fmt.Sprintf("RABBITMQ_NODENAME=n%d@localhost", i), "RABBITMQ_CONFIG_FILE=" + file,
			"RABBITMQ_NODE_PORT=" + port, "RABBITMQ_DIST_PORT=" + forNodes}
		if err := v.run(address, append(own, env...), "rabbitmq-server"); err != nil {
			return nil, err
		}
		nodes = append(nodes, rabbitServer{scheme + "://guest:guest@" + address, mode, v.cert.client})
	}
	r := nodes[len(nodes)-1] // the node on which a queue is declared leads it
	if l == memory || l == unset {
		r.mode = amqp.Transient
	}
	c, ch, err := r.dial()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	rabbitVersion, _ = c.Properties["version"].(string)
	err = declareQueues(ch, v.setup, queue)
	if l != copies {
		return r, err
	}
	return cluster{r, v.last(), nodes[0], workNodes(nodes, len(nodes)-1)}, err
}

// declareQueues makes a queue for each subscription, which gets the messages whose routing key is its topic.
func declareQueues(ch *amqp.Channel, of setup, kind string) error {
	for _, s := range of.subscriptions() {
		if _, err := ch.QueueDeclare(s.name(), true, false, false, false, amqp.Table{"x-queue-type": kind}); err != nil {
			return err
		}
		if err := ch.QueueBind(s.name(), s.topic, exchange, false, nil); err != nil {
			return err
		}
	}
	return nil
}

func (r rabbitServer) dial() (*amqp.Connection, *amqp.Channel, error) {
	c, err := amqp.DialTLS(r.url, r.tls) // the scheme decides whether TLS is used
	if err != nil {
		return nil, nil, err
	}
	ch, err := c.Channel()
	return c, ch, err
}

func (r rabbitServer) publish(j *job, window int, _ bool) error {
	c, ch, err := r.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, window))
	return j.publishWindowed(window,
		func(body []byte) error {
			return ch.Publish(exchange, j.topic(body), false, false, amqp.Publishing{DeliveryMode: r.mode, Body: body})
		},
		func() error {
			if !(<-confirms).Ack {
				return errors.New("not confirmed")
			}
			return nil
		})
}

func (r rabbitServer) consume(j *job, s subscription) (stop func(), err error) {
	batch := prefetch / 10
	if j.serial {
		batch = 1
	}
	return r.subscribe(s, j.prefetch(), func(messages <-chan amqp.Delivery) {
		ackInBatches(messages, batch, func(body []byte) { j.recordArrival(s, body) })
	})
}

// ackDelay is the longest time for which an acknowledgement waits for its batch to fill.
const ackDelay = 10 * time.Millisecond

// ackInBatches handles messages until their channel closes, and acknowledges up to batch of them at
// once. It needs a timer to end a batch, because the library's channel has no buffer that would show
// whether more messages wait.
func ackInBatches(messages <-chan amqp.Delivery, batch int, handle func([]byte)) {
	var last amqp.Delivery
	var due <-chan time.Time
	open := 0
	ack := func() {
		if open > 0 {
			_ = last.Ack(true) // with all before it
		}
		open, due = 0, nil
	}
	defer ack()
	for {
		select {
		case <-due:
			ack()
		case m, ok := <-messages:
			if !ok {
				return
			}
			handle(m.Body)
			if last, open = m, open+1; open == batch {
				ack()
			} else if due == nil {
				due = time.After(ackDelay)
			}
		}
	}
}

// subscribe runs read in a goroutine, with up to limit messages unacknowledged. 0 is no limit.
func (r rabbitServer) subscribe(s subscription, limit int, read func(<-chan amqp.Delivery)) (stop func(), err error) {
	c, ch, err := r.dial()
	if err != nil {
		return nil, err
	}
	if err := ch.Qos(limit, 0, false); err != nil {
		return nil, err
	}
	messages, err := ch.Consume(s.name(), "c", false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		read(messages)
	}()
	return func() { _ = ch.Cancel("c", false); <-ended; c.Close() }, nil
}

func (r rabbitServer) dialPublisher(int) (publish publishFunc, stop func(), err error) {
	c, ch, err := r.dial()
	if err != nil {
		return nil, nil, err
	}
	return func(topic string, body []byte) error {
		return ch.Publish(exchange, topic, false, false, amqp.Publishing{DeliveryMode: r.mode, Body: body})
	}, func() { c.Close() }, ch.Confirm(false)
}

func (r rabbitServer) work(s subscription, w worker, handle func([]byte)) (stop func(), err error) {
	return r.subscribe(s, w.maxInFlight(), func(messages <-chan amqp.Delivery) {
		var running sync.WaitGroup
		for range w.handlers {
			running.Go(func() {
				for m := range messages {
					handle(m.Body)
					_ = m.Ack(false)
				}
			})
		}
		running.Wait()
	})
}
