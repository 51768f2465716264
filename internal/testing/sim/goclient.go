package sim

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// follow starts a consumer of node/client, in place of the one that had its id. It finds its nodes by the lookups of the present members.
// Its handler fails the first time that it gets a message whose number is a multiple of fail-every, which causes a backoff.
func (w *world) follow(s Step) {
	w.closeConsumer(s)
	config := nsq.NewConfig()
	config.MaxInFlight, config.MaxAttempts, config.DefaultRequeueDelay, config.MaxBackoffDuration = s.number("ready", 1), 0, 0, 4*time.Second
	config.HeartbeatInterval, config.ReadTimeout = 5*time.Second, 12*time.Second
	config.RDYRedistributeInterval, config.LowRdyIdleTimeout, config.LowRdyTimeout = time.Second, 2*time.Second, 5*time.Second
	config.AuthSecret = w.users.client
	who := model.Consumer{Node: s.node(), Topic: s.topic(), Channel: s.text("channel", "billing")}
	c, err := client.NewConsumer(who.Topic, who.Channel, config)
	must(err)
	c.SetLogger(clientLog{w}, nsq.LogLevelInfo)

	var seen sync.Map
	work, failEvery := s.duration("work", 100*time.Millisecond), s.number("fail-every", 0)
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		_, again := seen.Swap(string(m.Body), true)
		time.Sleep(work)
		if !again && failEvery > 0 && numberOf(string(m.Body))%failEvery == 0 {
			return errors.New("try again")
		}
		return nil
	}))
	c.SetDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		conn, err := w.dial(ctx, address)
		if err != nil {
			return nil, err
		}
		t := &tap{Conn: conn, w: w, who: who, seen: &seen, bodies: map[string]string{}}
		for node := 1; ; node++ {
			if t.who.Node = node; address == ip(node)+tcpPort {
				return t, nil
			}
		}
	})
	mesh := client.Mesh{HTTP: &http.Client{Transport: w.http.Transport}}
	for _, n := range w.members() {
		mesh.Lookups = append(mesh.Lookups, ip(n.number)+lookupPort)
	}
	if err := c.Follow(mesh); err != nil {
		return // no member is left
	}
	running := &consumer{Consumer: who, w: w, ended: make(chan struct{})}
	running.address.Store("")
	running.stop = func() {
		c.Stop()
		<-c.StopChan
		close(running.ended)
	}
	w.consumers[s.number("id", 1)] = running
}

// awaitEmpty waits until the consumers that are running have emptied a channel on all nodes.
func (w *world) awaitEmpty(s Step) {
	queue := [2]string{s.topic(), s.text("channel", "billing")}
	fewest := math.MaxInt
	for began := time.Now(); ; time.Sleep(model.Settle) {
		counts, complete := w.counts()
		if complete && counts[queue] == (model.Counts{}) {
			return
		}
		if left := counts[queue].Waiting + counts[queue].InFlight; complete && left < fewest && w.mayCrawl(s.topic()) {
			began, fewest = time.Now(), left // each job gets the whole patience
		}
		if time.Since(began) > patience {
			w.broken("progress", "after %v the consumers have left %+v in %s/%s", patience, counts[queue], queue[0], queue[1])
			return
		}
	}
}

// newProducer returns a producer of node/client that tries some nodes in turn.
func (w *world) newProducer(nodes ...int) *client.Producer {
	var addresses []string
	for _, node := range nodes {
		addresses = append(addresses, ip(node)+tcpPort)
	}
	config := nsq.NewConfig()
	config.AuthSecret = w.users.client
	p, err := client.NewProducer(strings.Join(addresses, ","), config)
	must(err)
	p.SetLogger(clientLog{w}, nsq.LogLevelWarning)
	p.SetDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		conn, err := w.dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return producerTap{conn, w}, nil
	})
	return p
}

// producerTap is a connection of a producer of node/client. It notes the one command that only such a producer sends.
type producerTap struct {
	net.Conn
	w *world
}

func (t producerTap) Write(b []byte) (int, error) {
	if bytes.HasPrefix(b, []byte("EPOCH ")) {
		t.w.use("EPOCH")
	}
	return t.Conn.Write(b)
}

// sendByClient publishes with a producer of node/client. It has one node, because the model must know where a message is.
func (w *world) sendByClient(node int, topic, body string, delay time.Duration) answer {
	p := w.newProducer(node)
	defer p.Stop()
	p.SetTimeout(patience)
	var err error
	if delay > 0 {
		err = p.DeferredPublish(topic, delay, []byte(body))
	} else {
		err = p.Publish(topic, []byte(body))
	}
	switch {
	case err == nil:
		return answer{outcome: model.OK, text: "OK"}
	case errors.Is(err, client.ErrUnconfirmed):
		return answer{outcome: model.Unknown, text: err.Error()}
	}
	return answer{outcome: model.Refused, text: err.Error()}
}

// clientLog adds the log of a client to the trace.
type clientLog struct{ w *world }

func (l clientLog) Output(_ int, line string) error {
	l.w.say("  client: %s", line)
	return nil
}

// tap is a connection of a consumer of node/client. It tells the model what passes, and checks that no message is finished unseen.
// The world's lock guards its fields.
type tap struct {
	net.Conn
	w    *world
	who  model.Consumer
	seen *sync.Map // bodies that the handler has got

	unread  []byte            // the beginning of a frame
	bodies  map[string]string // by id
	created func(model.Outcome)
	ended   func() // nil unless it is subscribed
}

// Write gets whole commands.
func (t *tap) Write(b []byte) (int, error) {
	if !bytes.HasPrefix(b, nsq.MagicV2) {
		t.w.tell(func(m *model.Model) {
			for line := range strings.Lines(string(b)) {
				t.command(m, strings.Fields(line))
			}
		})
	}
	return t.Conn.Write(b)
}

func (t *tap) command(m *model.Model, words []string) {
	t.w.say("  client says to %s: %v", nodeName(t.who.Node), words)
	switch words[0] {
	case "SUB":
		t.ended, t.created = m.Connect(t.who), m.Subscribe(t.who.Node, t.who.Topic, t.who.Channel)
	case "TOUCH":
		m.Touched(t.who, t.bodies[words[1]])
	case "REQ":
		if words[len(words)-1] == "unhandled" {
			m.Returned(t.who, t.bodies[words[1]])
			return
		}
		delay, _ := time.ParseDuration(words[2] + "ms")
		m.Requeued(t.who, t.bodies[words[1]], delay)
	case "FIN":
		body := t.bodies[words[1]]
		if _, seen := t.seen.Load(body); !seen {
			m.Broken("unseen", "the client finished %s, which its handler never got", model.Name(body))
		}
		m.Finished(t.who, body)
	}
}

func (t *tap) Read(b []byte) (int, error) {
	n, err := t.Conn.Read(b)
	t.w.tell(func(m *model.Model) {
		for t.unread = append(t.unread, b[:n]...); len(t.unread) >= 8; {
			end := 4 + int(binary.BigEndian.Uint32(t.unread))
			if end > len(t.unread) {
				return
			}
			t.frame(m, binary.BigEndian.Uint32(t.unread[4:]), t.unread[8:end])
			t.unread = t.unread[end:]
		}
	})
	return n, err
}

func (t *tap) frame(m *model.Model, kind uint32, data []byte) {
	switch {
	case kind == messageFrame:
		attempts, id, body := int(binary.BigEndian.Uint16(data[8:])), string(data[10:26]), string(data[26:])
		t.w.say("  client gets %s from %s, id %s, attempt %d", model.Name(body), nodeName(t.who.Node), id, attempts)
		t.bodies[id] = body
		m.Delivered(t.who, body, attempts)
		m.Numbered(t.who, body, id)
	case t.created != nil && string(data) == "OK":
		t.created(model.OK)
		t.created = nil
	}
}

func (t *tap) Close() error {
	t.w.tell(func(*model.Model) {
		if t.created != nil {
			t.created(model.Unknown)
		}
		if t.ended != nil {
			t.ended()
		}
		t.created, t.ended = nil, nil
	})
	return t.Conn.Close()
}
