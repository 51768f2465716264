package commands

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/client"
)

const (
	// A node that is silent for this long counts as dead, and its messages go to another one.
	producerHeartbeat = 5 * time.Second
	producerTimeout   = 12 * time.Second

	retryPause    = 100 * time.Millisecond // initial pause after all nodes have failed
	maxRetryPause = 2 * time.Second
)

// producerOptions returns a go-nsq config that detects a dead node quickly.
func producerOptions() *nsq.Config {
	opts := nsq.NewConfig()
	opts.HeartbeatInterval, opts.ReadTimeout = producerHeartbeat, producerTimeout
	return opts
}

// producerPool publishes to nodes, over a connection to each.
type producerPool struct {
	opts        *nsq.Config
	dialer      client.Dialer // may be nil
	sourceTopic string        // of all messages, if they come from one

	duplicates       atomic.Int64 // messages that dedupe has left out
	otherBodies      atomic.Int64 // duplicates whose id belongs to a different body
	onFirstDuplicate func()       // may be nil

	mu          sync.Mutex
	producers   map[string]*client.Producer
	sent        map[string]int64 // messages that each node accepted
	unconfirmed int64            // messages that a node may have stored without acknowledging them
}

func newProducerPool(opts *nsq.Config, tool string) (*producerPool, error) {
	opts.UserAgent = cli.UserAgent(tool)
	if err := opts.Validate(); err != nil {
		return nil, cli.WrongUsage("%w", err)
	}
	return &producerPool{opts: opts, producers: map[string]*client.Producer{}, sent: map[string]int64{}}, nil
}

func (pool *producerPool) producer(node string) (*client.Producer, error) {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	if p := pool.producers[node]; p != nil {
		return p, nil
	}
	p, err := client.NewProducer(node, pool.opts)
	if err != nil {
		return nil, err
	}
	p.SetLogger(nil, nsq.LogLevelError) // callers report errors
	p.SetDialer(pool.dialer)
	p.SetTimeout(producerTimeout)
	p.SetSourceTopic(pool.sourceTopic)
	p = p.WithDuplicateHandler(pool.countDuplicate)
	pool.producers[node] = p
	return p, nil
}

// countDuplicate counts a published message that the topic's dedupe has left out. OtherBody means that the stored
// message with the same id has a different body.
func (pool *producerPool) countDuplicate(d client.Duplicate) {
	if d.OtherBody {
		pool.otherBodies.Add(1)
	}
	n := pool.duplicates.Add(1)
	if n == 1 && pool.onFirstDuplicate != nil {
		pool.onFirstDuplicate()
	}
}

func describeLeftOut(all, otherBodies int64) string {
	text := "left out " + cli.Plural(all, "duplicate")
	if otherBodies > 0 {
		text += " (" + cli.Grouped(otherBodies) + " with the id of a different body)"
	}
	return text
}

var errNoToken = errors.New("the node requires AUTH: give a token for it (-h lists the options)")

// publish returns when the node has acknowledged all messages. If it fails, n counts the first ones that were published
// nevertheless, as deferred messages can be.
func (pool *producerPool) publish(node, topic string, deferred time.Duration, bodies ...[]byte) (n int, err error) {
	p, err := pool.producer(node)
	if err != nil {
		return 0, err
	}
	switch {
	case deferred > 0:
		n, err = p.DeferredMultiPublish(topic, deferred, bodies)
	case len(bodies) == 1:
		err = p.Publish(topic, bodies[0])
	default:
		err = p.MultiPublish(topic, bodies)
	}
	if err == nil {
		n = len(bodies)
	}
	pool.mu.Lock()
	defer pool.mu.Unlock()
	if n > 0 {
		pool.sent[node] += int64(n)
	}
	if errors.Is(err, client.ErrUnconfirmed) {
		pool.unconfirmed += int64(len(bodies) - n)
	}
	return n, explainLogin(err)
}

// explainLogin adds advice to a producer's error, if it has failed to log in.
func explainLogin(err error) error {
	switch {
	case err == nil:
	case err.Error() == "Auth Required": // go-nsq has only this text for it
		return errNoToken
	case strings.Contains(err.Error(), "signed by unknown authority"): // the client has only the text of this error
		return fmt.Errorf("%w (name its CA with --http-client-tls-root-ca-file or, without a token, --producer-opt=tls_root_ca_file,FILE)", err)
	}
	return err
}

// close waits for outstanding answers and returns the number of possible duplicates.
func (pool *producerPool) close() (duplicates int64) {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	duplicates = pool.unconfirmed
	for _, p := range pool.producers {
		p.Stop()
		duplicates += p.Repeated()
	}
	return duplicates
}

// route publishes to one node at a time, which keeps messages in order, and fails over to the next.
type route struct {
	pool     *producerPool
	nodes    *destinations
	console  *cli.Console
	retryFor time.Duration                               // how long to retry when no node accepts messages
	find     func(ctx context.Context) ([]string, error) // called again when all nodes have failed; nil if they were named
}

// routeFlags holds the options that say how a command reaches the nodes as a publisher.
type routeFlags struct {
	cluster *cluster.Flags
	retry   time.Duration
	opts    *nsq.Config
}

func newRouteFlags(f *cli.Flags, nodeUsage string) *routeFlags {
	t := &routeFlags{cluster.NewFlags().AddNodes(f, "nsqd-tcp-address", nodeUsage), defaultRetry, producerOptions()}
	f.Add(&t.retry, "retry", "`duration` to keep retrying when no node accepts messages")
	f.Add(&nsq.ConfigFlag{Config: t.opts}, "producer-opt", "`name,value` of an option of go-nsq; repeat for more")
	return t
}

// findRoute returns a route over the nodes that take a topic's publishes, and their addresses. It does not connect.
func (t *routeFlags) findRoute(ctx context.Context, std cli.Stdio, tool, topic string) (*route, []string, error) {
	pool, err := newProducerPool(t.opts, tool)
	if err != nil {
		return nil, nil, err
	}
	c, err := t.cluster.Open(std)
	if err != nil {
		return nil, nil, err
	}
	c.API.LogIn(t.opts)
	pool.dialer = c.Dialer(t.opts)
	nodes := unique(t.cluster.Nodes)
	var find func(context.Context) ([]string, error)
	if len(nodes) == 0 {
		find = func(ctx context.Context) ([]string, error) { return publisherAddresses(ctx, c, topic) }
		if nodes, err = find(ctx); err != nil {
			return nil, nil, err
		}
	}
	return &route{pool, newDestinations(inOrder, nodes), cli.NewConsole(std), t.retry, find}, nodes, nil
}

// publish returns when nodes have acknowledged all messages. If it fails, it counts those before the first that failed.
func (r *route) publish(ctx context.Context, topic string, deferred time.Duration, bodies [][]byte) (published int, err error) {
	for published < len(bodies) && err == nil {
		err = r.try(ctx, func(node string) error {
			n, err := r.pool.publish(node, topic, deferred, bodies[published:]...)
			published += n
			if n > 0 && !messageRejected(err) {
				return nil // the rest gets the full time for its retries
			}
			return err
		})
	}
	return published, err
}

// try calls send with one node after another until it succeeds, or fails after r.retryFor. If a node rejects the
// request itself, it does not try another one.
func (r *route) try(ctx context.Context, send func(node string) error) error {
	deadline := time.Now().Add(r.retryFor)
	for pause := retryPause; ; pause = min(2*pause, maxRetryPause) {
		var err error
		mayRecover := false
		for _, node := range r.nodes.order(time.Now()) {
			if err = send(node.name); err == nil || messageRejected(err) {
				return err
			}
			if errors.Is(err, errors.ErrUnsupported) { // a stock nsqd may be among the nodes
				continue
			}
			mayRecover = true
			const took, backOff = 0, true // the attempt is not timed, and the node is at fault rather than the messages
			if report := r.nodes.recordFailure(node, time.Now(), took, backOff); report {
				r.console.Say("%s does not take messages: %v", node.name, err)
			}
		}
		if err != nil && !mayRecover {
			return err
		}
		if !time.Now().Before(deadline) || ctx.Err() != nil {
			return fmt.Errorf("no node takes messages: %w", err)
		}
		sleep.For(ctx, pause) // if ctx ends, this batch gets one last attempt
		if r.find != nil {
			if nodes, err := r.find(ctx); err == nil {
				r.nodes.set(nodes)
			}
		}
	}
}

// messageRejected reports whether a node rejected the message itself, so that other nodes would do the same.
func messageRejected(err error) bool {
	answer, ok := errors.AsType[nsq.ErrProtocol](err)
	if !ok {
		return errors.Is(err, errNoToken) || errors.Is(err, nodehttp.ErrPlainToken)
	}
	word, _, _ := strings.Cut(answer.Reason, " ")
	return slices.Contains([]string{"E_BAD_TOPIC", "E_BAD_MESSAGE", "E_BAD_BODY", "E_INVALID", "E_UNAUTHORIZED", "E_AUTH_FAILED"}, word)
}

// publisherAddresses returns the nodes to publish a topic to, the nearest first. Equally near ones are in random order, so that
// tools spread over them.
func publisherAddresses(ctx context.Context, c *cluster.Cluster, topic string) ([]string, error) {
	found, err := c.Publishers(ctx, topic)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, errors.New("find the nodes: none accepts messages")
	}
	near := slices.IndexFunc(found, func(p cluster.Producer) bool { return p.Zone != found[0].Zone })
	if near < 0 {
		near = len(found)
	}
	rand.Shuffle(near, func(i, j int) { found[i], found[j] = found[j], found[i] })
	return c.Reach(ctx, cli.Map(found, cluster.Producer.TCP)), nil
}
