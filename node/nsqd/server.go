// Package nsqd speaks NSQ's TCP protocol V2 with publishers and consumers.
//
// Each connection (conn.go) has a goroutine that reads commands and executes them. The reader (reader.go) hands out command lines
// and bodies, the writer (writer.go) sends frames, and a consumer (consumer.go) delivers messages after SUB, when needed with a
// second goroutine. Heartbeats are a timer.
//
// Commands are gathered as they are read: publishes become one Broker.Publish for each topic (put.go), consecutive FINs one
// Subscription.Finish, and their answers are sent in one write, in order. Before the reader waits for input, and before any command that
// depends on them, the gathered commands are executed and answered. Durable publishes are gathered over several reads (linger.go).
//
// An idle connection holds no buffers: they come from pools while there is something to read or to deliver.
//
// The writer's lock may be held while a channel is asked for messages. No other lock is held together with another one.
// The package stores nothing, and knows neither HTTP nor other nodes. It never logs a message.
//
// This package is a part of the program and may change, except for the types that the API of cmd/server reaches.
package nsqd

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/proxyheader"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
	"github.com/nsqmesh/nsqmesh/node/internal/stack"
	"github.com/nsqmesh/nsqmesh/node/internal/tcpserver"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Options are the limits and defaults for connections. Most are a stock nsqd's flags of the same
// name. Start from Defaults: New fills in nothing, so a limit of 0 does not mean unlimited.
type Options struct {
	// Version is reported to clients in the answer to IDENTIFY.
	Version string

	MaxMsgSize  int64 // largest message, in bytes
	MaxBodySize int64 // largest body of MPUB, IDENTIFY and AUTH, in bytes

	// MsgTimeout is the message timeout of clients that ask for none.
	MsgTimeout time.Duration

	// MaxMsgTimeout is the longest message timeout that a client may ask for.
	MaxMsgTimeout time.Duration

	// MaxReqTimeout is the longest delay of REQ and DPUB, unless a policy allows more.
	MaxReqTimeout time.Duration

	// ClientTimeout is the silence after which a client is disconnected, unless it has negotiated its
	// heartbeats. They come twice as often.
	ClientTimeout time.Duration

	// MaxHeartbeatInterval is the longest time between heartbeats that a client may ask for.
	MaxHeartbeatInterval time.Duration

	// MaxRdyCount is the most messages in flight that a consumer may ask for with RDY.
	MaxRdyCount int64

	// MaxChannelConsumers only appears in the text of the error. The queue enforces the limit.
	MaxChannelConsumers int

	// Clients may ask how long and how much output is held back. The answers are as in stock, but nothing is ever held back.
	OutputBufferTimeout    time.Duration
	MinOutputBufferTimeout time.Duration
	MaxOutputBufferTimeout time.Duration
	MaxOutputBufferSize    int64

	Deflate         bool // offered to clients
	MaxDeflateLevel int
	Snappy          bool // offered to clients

	TLS *tls.Config // nil if TLS is not offered

	// TLSRequired refuses every command but IDENTIFY on a connection without TLS.
	TLSRequired bool

	Auth Authorizer // nil is off

	// TopologyRegion and TopologyZone say where this node runs. They may be empty.
	TopologyRegion string
	TopologyZone   string

	// TopologyAware prefers consumers of this node's zone, and then those of its region.
	TopologyAware bool

	Log *slog.Logger // must not be nil
}

// Defaults returns the options of a stock nsqd without flags.
func Defaults() Options {
	return Options{
		MaxMsgSize:             1 << 20,
		MaxBodySize:            5 << 20,
		MsgTimeout:             time.Minute,
		MaxMsgTimeout:          15 * time.Minute,
		MaxReqTimeout:          time.Hour,
		ClientTimeout:          time.Minute,
		MaxHeartbeatInterval:   time.Minute,
		MaxRdyCount:            2500,
		OutputBufferTimeout:    250 * time.Millisecond,
		MinOutputBufferTimeout: 25 * time.Millisecond,
		MaxOutputBufferTimeout: 30 * time.Second,
		MaxOutputBufferSize:    64 << 10,
		Deflate:                true,
		MaxDeflateLevel:        6,
		Snappy:                 true,
		Log:                    slog.New(slog.DiscardHandler),
	}
}

// Broker is the node behind the protocol. It returns topics and channels by their valid names, and creates those that are missing.
type Broker interface {
	Topic(name string) (*queue.Topic, error)
	Channel(topic, channel string) (*queue.Channel, error)
	Publish(t *queue.Topic, batch []message.Message) error
	Policies() policy.Rules
	Cancel(ctx context.Context, topic, id string) (message.Cancellation, error)

	// These refuse a command that its producer has given up. Interrupt is a cancel that also stops a running job.
	PublishInEpoch(e fence.Epoch, t *queue.Topic, batch []message.Message) error
	CancelInEpoch(ctx context.Context, e fence.Epoch, topic, id string) (message.Cancellation, error)
	Interrupt(ctx context.Context, e fence.Epoch, topic, id string) (message.Cancellation, error)
}

// Server serves the connections of publishers and consumers.
type Server struct {
	// Refused is called when a publish is refused: with a reason if the protocol refuses it, and
	// otherwise with the node's error. Publishes that only fail behind it are not reported. It may be
	// set before Serve.
	Refused func(topic string, reason api.Reason, err error)

	// LockedOut is called when a client's connection ends before it could try to log in, or for lack
	// of TLS. It may be set before Serve.
	LockedOut func(entry access.Door, from string, why error)

	// TurnedAway is called for each consumer that is not let in, and for each client that fails to log
	// in. Its topic and channel are as the client has sent them. It may be nil.
	TurnedAway func(api.Lockout)

	// IgnoresAuth answers AUTH with success although Options.Auth is nil. nsqjs sends its token unasked,
	// and must have it before logins are required. The token is not checked, because other libraries do
	// not send theirs yet, so a check would vouch for only this one.
	IgnoresAuth bool

	// Find returns a topic if the node has it, and otherwise nil. Without Find, a connection stores
	// its pending publishes before its first publish to each topic, in case creating that takes long.
	// It may be set before Serve.
	Find func(topic string) *queue.Topic

	// StartPublish begins a publish that shares a write with other batches of g, and passes its
	// result to done later. If it is nil or returns false, the batch goes to Broker.Publish on a
	// goroutine of its own. It may be set before Serve.
	StartPublish func(g *queue.PutGroup, t *queue.Topic, batch []message.Message, done func(error)) bool

	// Uploads bounds the memory for large bodies. Nil is no limit. It may be set before Serve.
	Uploads *membudget.Uploads

	// lingering counts the input of all connections that waits for a shared write, in bytes.
	// maxLingeringInNode limits it.
	lingering atomic.Int64

	// dismissing is set for good by DismissIdleConsumers.
	dismissing atomic.Bool

	// deliveries provides the goroutines for consumer.run.
	deliveries stack.Pool

	o      Options
	broker Broker

	tcp *tcpserver.Server[*conn]

	// proxies recognises and logs a PROXY protocol header, which a load balancer sends in place of
	// the magic.
	proxies proxyheader.Detector
}

// New returns a Server without connections.
func New(o Options, b Broker) *Server {
	s := &Server{o: o, broker: b}
	s.tcp = tcpserver.New(o.Log, func(raw net.Conn) *conn { return newConn(s, raw) })
	return s
}

// Serve accepts connections until Close, or until l is closed. It returns an error if accepting ends for any other reason.
func (s *Server) Serve(l net.Listener) error { return s.tcp.Serve(l) }

// ServeConn serves a connection that was accepted elsewhere. It does not wait for its end.
func (s *Server) ServeConn(conn net.Conn) { s.tcp.Start(conn) }

const (
	// stopGrace is how long Close lets connections answer the commands that have arrived.
	stopGrace = time.Second

	// answerGrace is how long Close first waits for publishes that are with a disk or another node. A
	// shorter wait makes publishers repeat stored messages, and a longer one holds up the stop.
	answerGrace = 10 * time.Second
)

// Close stops accepting, answers the commands that have arrived, closes all connections and waits for their goroutines. As with a stock
// nsqd, clients get no frame that announces it.
func (s *Server) Close() {
	// A publisher that is cut off from its answers repeats what has been stored.
	deadline := time.Now().Add(answerGrace)
	for _, c := range s.tcp.Sessions() {
		for c.owesAnswers.Load() && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
	}
	s.tcp.Stop(stopGrace)
}

// Connections returns the number of connections.
func (s *Server) Connections() int { return s.tcp.Len() }

// Disconnect closes the connections from a remote address, written as in ClientStats, and returns how many there were. Their
// messages in flight time out, as after any lost connection.
func (s *Server) Disconnect(address string) (n int) {
	for _, c := range s.tcp.Sessions() {
		if c.raw.RemoteAddr().String() == address {
			c.raw.Close()
			n++
		}
	}
	return n
}

// Clients returns the statistics of all connections, oldest first.
func (s *Server) Clients() []ClientStats {
	conns := s.tcp.Sessions()
	stats := make([]ClientStats, len(conns))
	for i, c := range conns {
		stats[i] = c.stats()
	}
	return stats
}
