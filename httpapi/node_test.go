package httpapi

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/nsqd"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// testNode is a standalone node behind the API.
type testNode struct {
	*queue.Broker
	o   NsqdOptions
	api *Nsqd
}

func newTestNode(t testing.TB, adapt ...func(*NsqdOptions)) *testNode {
	t.Helper()
	broker := queue.New(queue.Options{
		DataPath: t.TempDir(), MemQueueSize: 10000, MaxBytesPerFile: 1 << 20, MaxMsgSize: 1 << 20,
		MsgTimeout: time.Minute, MaxMsgTimeout: time.Hour, MaxReqTimeout: time.Hour,
	})
	if err := broker.Load(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })
	n := &testNode{Broker: broker, o: NsqdOptions{
		Queues:  broker,
		Topic:   broker.Topic,
		Publish: (*queue.Topic).Put,
		Withdraw: func(_ context.Context, t *queue.Topic, c *queue.Channel, w queue.Withdrawal) (int, error) {
			return broker.Withdraw(t, c, w)
		},
		Metadata: localMetadata{broker},
		Draining: serving{},
		Clients:  func() []nsqd.ClientStats { return nil },
		Config:   &fakeConfig{},
		Info:     api.Info{Version: "1.2.3", StartTime: time.Now().Unix()},
		Limits:   Limits{MaxMsgSize: 16, MaxBodySize: 60, MaxReqTimeout: time.Hour},
		Log:      slog.New(slog.DiscardHandler),
	}}
	for _, f := range adapt {
		f(&n.o)
	}
	n.api = NewNsqd(n.o)
	return n
}

type drainer = Draining

// serving does not drain.
type serving struct{ drainer }

func (serving) Draining() bool { return false }

// localMetadata is the metadata of a standalone node.
type localMetadata struct{ *queue.Broker }

func (m localMetadata) CreateTopic(_ context.Context, topic string) error {
	_, err := m.Topic(topic)
	return err
}

func (m localMetadata) DeleteTopic(_ context.Context, topic string) error {
	return m.Broker.DeleteTopic(topic)
}

func (m localMetadata) PauseTopic(_ context.Context, topic string, paused bool) error {
	t := m.FindTopic(topic)
	if t == nil {
		return queue.ErrTopicNotFound
	}
	t.Pause(paused)
	return m.Persist()
}

func (m localMetadata) CreateChannel(_ context.Context, topic, channel string) error {
	t := m.FindTopic(topic)
	if t == nil {
		return queue.ErrTopicNotFound
	}
	_, err := t.Channel(channel)
	return err
}

func (m localMetadata) DeleteChannel(_ context.Context, topic, channel string) error {
	t := m.FindTopic(topic)
	if t == nil {
		return queue.ErrTopicNotFound
	}
	return t.DeleteChannel(channel)
}

func (m localMetadata) Empty(_ context.Context, topic, channel string) error {
	t := m.FindTopic(topic)
	if t == nil {
		return queue.ErrTopicNotFound
	}
	return t.EmptyQueue(channel)
}

func (m localMetadata) PauseChannel(_ context.Context, topic, channel string, paused bool) error {
	t := m.FindTopic(topic)
	if t == nil {
		return queue.ErrTopicNotFound
	}
	c := t.FindChannel(channel)
	if c == nil {
		return queue.ErrChannelNotFound
	}
	c.Pause(paused)
	return m.Persist()
}

// names lists the topics with their channels: "a(c d) b()".
func (n *testNode) names() string {
	var all []string
	for _, t := range n.Topics() {
		var channels []string
		for _, c := range t.Channels() {
			channels = append(channels, c.Name())
		}
		all = append(all, t.Name()+"("+strings.Join(channels, " ")+")")
	}
	return strings.Join(all, " ")
}

type consumer struct{}

func (consumer) Wake()          {}
func (consumer) String() string { return "" }
func (consumer) Close()         {}

// messages returns the bodies that a new channel of the topic receives.
func (n *testNode) messages(t *testing.T, topic string) []string {
	t.Helper()
	found := n.FindTopic(topic)
	if found == nil {
		t.Fatalf("no topic %s", topic)
	}
	c, err := found.Channel("reader")
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.Subscribe(consumer{}, queue.Terms{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.SetReady(1000)
	var bodies []string
	for range 30_000 { // the topic may still be copying messages to the channel
		for _, m := range s.Take(make([]message.Message, 0, 1000)) {
			bodies = append(bodies, m.Body)
		}
		if int64(len(bodies)) == n.Stats(topic, "")[0].MessageCount {
			break
		}
		time.Sleep(time.Millisecond)
	}
	return bodies
}

func (n *testNode) post(uri, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	n.api.ServeHTTP(w, httptest.NewRequest("POST", uri, strings.NewReader(body)))
	return w
}

func failure(text string) string { return `{"message":"` + text + `"}` }
