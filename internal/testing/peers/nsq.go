package main

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// An nsqd is a server of the NSQ protocol, used by go-nsq or by nsqmesh's own client.
type nsqd struct {
	address string
	lookup  string // if set, workers connect to the nodes that it names
	alone   bool   // the lookup names no other node
	own     bool
	tls     *tls.Config
}

// A meshNode is an nsqd that retains messages.
type meshNode struct {
	nsqd
	web       string
	ownLookup string // the address at which it answers lookups
}

// byLookups returns the node for workers that connect to all nodes of their topic.
func (n meshNode) byLookups() meshNode {
	n.lookup = n.ownLookup
	return n
}

func (n meshNode) rewind() error {
	return post(n.web+"/channel/replay?topic=bench&channel=c&from=start", "")
}

type producer interface {
	PublishAsync(topic string, body []byte, done chan *nsq.ProducerTransaction, args ...any) error
	MultiPublish(topic string, bodies [][]byte) error
	Ping() error
	Stop()
}

// A mesh is a way to run and use nsqmesh. The zero value is the program in PATH, with go-nsq.
type mesh struct {
	release   string // the path of another binary
	ownClient bool
}

func startNsqmesh(v *server, l level) (broker, error) { return mesh{}.start(v, l) }

// startNode starts a node. The one with the number 0 listens at the seed.
func (m mesh) startNode(v *server, number int, seed string, flags ...string) (meshNode, error) {
	const any = "127.0.0.1:0"
	name, gossip := fmt.Sprint("n", number), any
	if number == 0 {
		gossip = seed
	}
	lookup, _ := freeAddress()
	n, web, err := startNSQ(v, name, append([]string{cmp.Or(m.release, "nsqmesh"), "serve", "--node-name=" + name, "--https-address=", "--lookup-tcp-address=" + any,
		"--lookup-http-address=" + lookup, "--admin-http-address=" + any, "--gossip-address=" + gossip, "--gossip-seed=" + seed,
		"--cluster-address=" + any}, flags...)...)
	n.own = m.ownClient
	return meshNode{n, web, lookup}, err
}

// policy returns the settings of the topics as members of a JSON object, or nothing if they need no policy.
func (m mesh) policy(v *server, l level) string {
	if l == unset && m.release != "" {
		l = fsync // 1.2.0 keeps messages in memory by default, and would do other work than today's nodes
	}
	settings := map[level]string{memory: `"durability":"memory"`, files: `"durability":"disk"`, fsync: `"durability":"fsync"`, copies: `"replicas":"3"`}[l]
	if v.setup.keyed {
		settings += `,"key":"bytes:24-26"`
	}
	if v.setup.atHome {
		settings += `,"home":"n0"`
	}
	if v.retain {
		settings += `,"retain":"1h"`
	}
	return strings.TrimPrefix(settings+v.settings, ",")
}

func (m mesh) start(v *server, l level) (broker, error) {
	seed, _ := freeAddress()
	var flags []string
	if l != unset {
		flags = []string{"--mem-queue-size=10000000"}
	}
	first, err := m.startNode(v, 0, seed, flags...)
	c := cluster{broker: first, nodes: []workNode{first}}
	if err == nil {
		c.leader = v.last()
	}
	for i := 1; l == copies && i < clusterNodes && err == nil; i++ {
		var n meshNode
		n, err = m.startNode(v, i, seed, flags...)
		c.other, c.nodes = n, append(c.nodes, n)
	}
	if settings := m.policy(v, l); err == nil && settings != "" {
		err = retry(func() error { return post(first.web+"/policy/set?pattern=bench*", "{"+settings+"}") }) // until the nodes have met
	}
	if err == nil {
		err = createChannels(first.web, v.setup)
	}
	if err != nil || l != copies {
		return first, err
	}
	return c, retry(first.hasAllCopies)
}

// journals returns the node's copies of replicated journals.
func (n meshNode) journals() ([]api.Journal, error) {
	var all api.Journals
	err := get(n.web+"/journals", &all)
	return all.Journals, err
}

// hasAllCopies returns an error until the node leads a journal of which all nodes have a complete copy.
func (n meshNode) hasAllCopies() error {
	all, err := n.journals()
	if err != nil {
		return err
	}
	for _, j := range all {
		if j.Role == "leader" && len(j.Members) == clusterNodes && !slices.ContainsFunc(j.Members, func(c api.JournalCopy) bool { return !c.Voter }) {
			return nil
		}
	}
	return fmt.Errorf("copies are missing: %+v", all)
}

func startNsqd(v *server, l level) (broker, error) {
	flags := map[level][]string{
		memory: {"--mem-queue-size=10000000"},
		files:  {"--mem-queue-size=0"},
		fsync:  {"--mem-queue-size=0", "--sync-every=1"}, // it confirms a message just before its fsync
	}[l]
	n, web, err := startNSQ(v, "n0", append([]string{"nsqd"}, flags...)...)
	if err == nil {
		err = createChannels(web, v.setup)
	}
	return n, err
}

func startNSQ(v *server, name string, words ...string) (n nsqd, web string, err error) {
	tcp, _ := freeAddress()
	http, _ := freeAddress()
	dir := filepath.Join(v.dir, name)
	words = append(words, "--tcp-address="+tcp, "--http-address="+http, "--broadcast-address=127.0.0.1", "--data-path="+dir)
	if v.setup.tls {
		words = append(words, "--tls-cert="+v.cert.file, "--tls-key="+v.cert.keyFile, "--tls-required=tcp-https", "--https-address=127.0.0.1:0")
	}
	if err = os.MkdirAll(dir, 0o700); err == nil {
		err = v.run(tcp, nil, words...)
	}
	if err == nil {
		err = awaitListening(http)
	}
	return nsqd{address: tcp, tls: v.cert.client}, "http://" + http, err
}

func createChannels(web string, of setup) error {
	for _, s := range of.subscriptions() {
		if err := post(web+"/topic/create?topic="+s.topic, ""); err != nil {
			return err
		}
		if err := post(web+"/channel/create?topic="+s.topic+"&channel="+s.channel(), ""); err != nil {
			return err
		}
	}
	return nil
}

func get(url string, document any) error {
	r, err := http.Get(url)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	return json.NewDecoder(r.Body).Decode(document)
}

func post(url, body string) error {
	r, err := http.Post(url, "", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, r.Status)
	}
	_, err = io.Copy(io.Discard, r.Body) // so that the connection is used again
	return err
}

func (n nsqd) config() *nsq.Config {
	config := nsq.NewConfig()
	config.TlsV1, config.TlsConfig = n.tls != nil, n.tls
	config.Logger = nil
	return config
}

func (n nsqd) newProducer() (producer, error) {
	if n.own {
		return client.NewProducer(n.address, n.config())
	}
	return nsq.NewProducer(n.address, n.config())
}

func (n nsqd) publish(j *job, window int, batch bool) error {
	p, err := n.newProducer()
	if err != nil {
		return err
	}
	defer p.Stop()
	if err := p.Ping(); err != nil { // connects before the first message is due, as the other clients do
		return err
	}
	if batch {
		for m := j.next(window); m != nil; m = j.next(window) {
			if err := p.MultiPublish(j.topics[0], m); err != nil {
				return err
			}
			j.confirmed.Add(int64(len(m)))
		}
		return nil
	}
	done := make(chan *nsq.ProducerTransaction, window)
	return j.publishWindowed(window,
		func(body []byte) error { return p.PublishAsync(j.topic(body), body, done) },
		func() error { return (<-done).Error })
}

func (n nsqd) consume(j *job, s subscription) (stop func(), err error) {
	config := n.config()
	handlers := 1
	if !j.untuned {
		config.MaxInFlight, handlers = prefetch, 4
		config.OutputBufferTimeout = 25 * time.Millisecond // or nsqd would keep the last messages of a turn for 250 ms
		config.OutputBufferSize = 64 << 10                 // the most that it allows
	}
	if j.took != nil {
		config.OutputBufferSize = -1 // nsqd holds messages back otherwise, until it has 16 KB of them or for 250 ms
	}
	if j.hold != nil {
		config.MsgTimeout = silence * 2 / 3 // after a crash a key waits for the timeout of its message
	}
	handler := nsq.HandlerFunc(func(m *nsq.Message) error { j.recordArrival(s, m.Body); return nil })
	if n.own {
		c, err := client.NewConsumer(s.topic, s.channel(), config)
		if err != nil {
			return nil, err
		}
		c.AddConcurrentHandlers(handler, handlers)
		return func() { c.Stop(); <-c.StopChan }, c.ConnectToNSQD(n.address)
	}
	config.Logger = nil
	c, err := nsq.NewConsumer(s.topic, s.channel(), config)
	if err != nil {
		return nil, err
	}
	c.AddConcurrentHandlers(handler, handlers)
	return func() { c.Stop(); <-c.StopChan }, c.ConnectToNSQD(n.address)
}
