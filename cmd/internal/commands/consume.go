package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/client"
)

const (
	pollEvery   = 5 * time.Second // interval at which consumers look up their topic
	pollTimeout = 5 * time.Second // timeout of such a lookup
)

// source is the input of the tools that consume topics: their flags and, after open, the mesh.
type source struct {
	create      bool // --create: do not warn about a new channel
	tool        string
	flags       *cli.Flags
	queues      *queuearg.Names
	topics      []string
	channel     string
	cluster     *cluster.Flags
	maxInFlight int
	opts        *nsq.Config
	givenOpts   []string // names of the options that the user has set
	verbose     bool
	consent     *cli.Consent // to create a channel; nil if the tool only says so

	mesh     *cluster.Cluster
	lookupds []string     // none if nodes were named
	watcher  *http.Client // for lookupds; may be nil
	console  *cli.Console

	refused func(error) // called if all nodes refuse to subscribe; by default it only prints, as stock tools do
}

// newSource declares the flags that all consuming tools share. channel and timeout are their defaults.
func newSource(f *cli.Flags, tool, channel string, timeout time.Duration) *source {
	s := &source{tool: tool, flags: f, channel: channel, cluster: cluster.NewFlags().WithTimeout(timeout), maxInFlight: 200, opts: nsq.NewConfig()}
	// Retry forever: giving up on a message would lose it.
	s.opts.MaxAttempts = 0
	s.opts.LookupdPollInterval, s.opts.LookupdPollTimeout = pollEvery, pollTimeout
	s.queues = queuearg.New(f)
	f.Lookup("topic").Usage = "`topic` to read; repeat for more"
	f.Lookup("channel").Usage, f.Lookup("channel").DefValue = "`channel` to read them from", channel
	f.Add(&s.create, "create", createUsage)
	s.cluster.AddNodes(f, "nsqd-tcp-address", "TCP `address` of a node to read from, instead of all that have the topic; repeat for more")
	f.Add(&s.maxInFlight, "max-in-flight", "hold at most this `number` of messages of each topic", cli.Positive)
	f.Add(&consumerOpts{nsq.ConfigFlag{Config: s.opts}, &s.givenOpts}, "consumer-opt", "`name,value` of an option of go-nsq, such as max_attempts,5; repeat for more")
	f.Add(&s.verbose, "verbose", "log connections and lookups, too")
	return s
}

// consumerOpts is the flag --consumer-opt. It notes which options are given, because those hold even if they equal go-nsq's defaults.
type consumerOpts struct {
	nsq.ConfigFlag
	given *[]string
}

func (o *consumerOpts) Set(option string) error {
	name, _, _ := strings.Cut(option, ",")
	*o.given = append(*o.given, name)
	return o.ConfigFlag.Set(option)
}

var isTopic = cli.Texts(names.ValidTopic, "is invalid: %q")

// readStockWords reads the arguments [TOPIC [CHANNEL]] of the tools that replace stock ones. It refuses any argument
// after --topic, because the user may mean a second topic rather than a channel.
func readStockWords(queues *queuearg.Names, words []string) error {
	rest := queues.ReadTopic(words)
	if firstIsTopic := len(rest) < len(words); firstIsTopic && len(rest) == 1 {
		queues.AddChannels(rest...)
		return nil
	}
	return cli.NoWords(rest)
}

// read sets the topics and the channel from the command line.
func (s *source) read(words []string) error {
	if err := cmp.Or(readStockWords(s.queues, words), s.queues.SameChannel()); err != nil {
		return err
	}
	s.topics = s.queues.Topics
	if len(s.queues.Channels) > 0 {
		s.channel = s.queues.Channels[0]
	}
	if !names.ValidChannel(s.channel) {
		return cli.WrongUsage("--channel is invalid: %q", s.channel)
	}
	if complaint := isTopic(s.topics); complaint != "" {
		return cli.WrongUsage("--topic %s", complaint)
	}
	return nil
}

// open prepares a tool to consume: it sets up the login, finds the lookup addresses, and warns if a channel would be
// created. It succeeds if the mesh is down, since that may come up later.
func (s *source) open(ctx context.Context, std cli.Stdio) (err error) {
	s.console = cli.NewConsole(std)
	s.refused = func(err error) { s.console.Say("%v", err) }
	s.opts.MaxInFlight, s.opts.UserAgent = s.maxInFlight, cli.UserAgent(s.tool)
	if err := s.opts.Validate(); err != nil {
		return cli.WrongUsage("%w", err)
	}
	if s.mesh, err = s.cluster.Open(std); err != nil {
		return err
	}
	s.mesh.API.LogIn(s.opts)
	if len(s.cluster.Nodes) > 0 {
		wouldAsk := s.consent != nil && !s.create && !names.Ephemeral(s.channel)
		if wouldAsk { // a TCP port cannot tell whether the channel exists, so a note replaces the question
			s.console.Say("channel %s is created if it is missing, and stays", s.channel)
		}
		return nil
	}
	for _, address := range s.mesh.Lookupds {
		if err := s.mesh.CheckPort(ctx, address); err != nil {
			return err
		}
	}
	s.lookupds, s.watcher = s.mesh.Watch(ctx)
	if s.create {
		return nil
	}
	var warnings []string
	for _, topic := range s.topics {
		warnings = append(warnings, newChannelWarning(ctx, s.mesh, topic, s.channel)...)
	}
	return s.consent.Ask(ctx, s.mesh.AsTarget(std), "Create it?", warnings)
}

// run passes the messages of all topics to handle until ctx ends, then waits for running handlers. handle must finish or requeue
// each message.
func (s *source) run(ctx context.Context, handlers int, handle func(topic string, m *nsq.Message)) error {
	var all []*client.Consumer
	defer func() {
		for _, c := range all {
			c.Stop()
		}
		for _, c := range all {
			<-c.StopChan
		}
	}()
	for _, topic := range s.topics {
		c, err := s.consumer(ctx, topic, handlers, func(m *nsq.Message) { handle(topic, m) })
		if err != nil {
			return err
		}
		all = append(all, c)
	}
	<-ctx.Done()
	return nil
}

// consumer makes a consumer of one topic and connects it.
func (s *source) consumer(ctx context.Context, topic string, handlers int, handle func(m *nsq.Message)) (*client.Consumer, error) {
	c, err := client.NewConsumer(topic, s.channel, s.opts)
	if err != nil {
		return nil, err
	}
	c.KeepOptions(s.givenOpts...)
	level := nsq.LogLevelWarning
	if s.verbose {
		level = nsq.LogLevelInfo
	}
	c.SetDialer(s.mesh.Dialer(s.opts))
	c.SetLogger(s.console, level)
	detector := &refusalDetector{nodes: s.cluster.Nodes, refused: s.refused}
	c.SetSubscribeHandler(detector.recordAttempt)
	c.SetBehaviorDelegate(discovery(func(found []string) []string {
		found = s.mesh.Reach(ctx, found)
		detector.expect(found)
		return found
	}))
	c.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error {
		m.DisableAutoResponse()
		handle(m)
		return nil
	}), handlers)
	if len(s.lookupds) > 0 {
		go func() {
			if found, err := s.mesh.Lookup(ctx, topic); err == nil && len(found) == 0 {
				s.console.Say("no node has the topic %s yet: waiting for it", topic)
			}
		}()
		err = c.Follow(client.Mesh{Lookups: s.lookupds, HTTP: s.watcher}) // it does not wait, so a node that hangs delays no other topic
	} else {
		err = s.connect(ctx, c)
	}
	if err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

// discovery rewrites the addresses from lookups to ones that are reachable from here.
type discovery func(found []string) []string

// Filter implements nsq.DiscoveryFilter.
func (d discovery) Filter(found []string) []string { return d(found) }

// connect dials the named nodes at the same time. It returns when one is reached, and fails if none is. The consumer reconnects by
// itself to nodes that it has reached once; redial retries the others.
func (s *source) connect(ctx context.Context, c *client.Consumer) error {
	nodes := unique(s.cluster.Nodes)
	results := make(chan error, len(nodes))
	reached := make(chan struct{})
	for _, address := range nodes {
		go func() {
			err := c.ConnectToNSQD(address)
			if err == nil {
				results <- nil
				return
			}
			err = fmt.Errorf("connect to %s: %w", address, err)
			results <- err
			select {
			case <-reached:
				if ctx.Err() == nil {
					s.console.Say("%v (trying again)", err)
					s.redial(ctx, c, address)
				}
			case <-c.StopChan:
			}
		}()
	}
	var failed []error
	for range nodes {
		err := <-results
		if err == nil {
			close(reached)
			return nil
		}
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

func (s *source) redial(ctx context.Context, c *client.Consumer, address string) {
	for sleep.For(ctx, s.opts.LookupdPollInterval) {
		if err := c.ConnectToNSQD(address); err == nil || errors.Is(err, nsq.ErrAlreadyConnected) {
			return
		}
	}
}

// unique returns the words without duplicates.
func unique(words []string) (all []string) {
	seen := map[string]bool{}
	for _, word := range words {
		if !seen[word] {
			seen[word] = true
			all = append(all, word)
		}
	}
	return all
}
