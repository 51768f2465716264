package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Streams connects this node to others, which know and trust each other.
type Streams interface {
	DialStream(ctx context.Context, owner, purpose string) (net.Conn, error)
	StreamListener(purpose string) net.Listener
}

// On a stream, a batch follows its length. The answer is the length of an error and its text, or a length of 0.
const (
	transferPurpose  = "hand-over"
	transferTimeout  = 30 * time.Second // for one batch to be stored
	maxTransfer      = 256 << 20        // of a batch, in addition to its largest message: enough for the largest publish of a durable topic
	maxTransferError = 1 << 10
)

var errNoTarget = errors.New("no node available to receive messages")

// transferAll moves the messages of all topics. Topics and channels go one after another, so that each keeps its order.
// If inFlight is set, it also moves the messages that consumers have not answered.
func (d *Drainer) transferAll(ctx context.Context, to *sender, inFlight bool) error {
	var failed error
	for _, t := range d.node.broker.Topics() {
		if names.Ephemeral(t.Name()) {
			continue
		}
		if err := d.transferHistory(ctx, to, t); err != nil {
			failed = fmt.Errorf("transfer topic %s: %w", t.Name(), err)
		}
		_, err := t.Transfer(d.send(ctx, to, transferBatch{topic: t.Name()}))
		for _, ch := range t.Channels() {
			if err == nil && !names.Ephemeral(ch.Name()) {
				_, err = ch.Transfer(d.send(ctx, to, transferBatch{topic: t.Name(), channel: ch.Name()}), inFlight)
			}
		}
		if err != nil && !errors.Is(err, queue.ErrExiting) { // it was deleted meanwhile
			failed = fmt.Errorf("transfer topic %s: %w", t.Name(), err)
		}
	}
	return failed
}

// transferHistory moves the retained messages of a topic, if any node can take them. Otherwise they stay, and the status says so.
func (d *Drainer) transferHistory(ctx context.Context, to *sender, t *queue.Topic) error {
	err := durable.Of(t).TransferHistory(d.send(ctx, to, transferBatch{topic: t.Name(), history: true}))
	if errors.Is(err, errNoTarget) {
		return nil
	}
	return err
}

// send returns a function that sends messages, in batches like kind, to the first target that stores them.
func (d *Drainer) send(ctx context.Context, to *sender, kind transferBatch) func([]message.Message) error {
	var targets []target
	return func(batch []message.Message) error {
		if targets == nil && to.streams != nil {
			targets = to.answeringFirst(d.node.targets(kind))
		}
		kind.messages = batch
		failed := cmp.Or(ctx.Err(), errNoTarget)
		for len(targets) > 0 && ctx.Err() == nil {
			one, cancel := context.WithTimeout(ctx, transferTimeout)
			err := d.node.sendOrigins(one, targets[0].owner, batch)
			if err == nil {
				err = to.send(one, targets[0].owner, targets[0].encode(kind))
			}
			cancel()
			if err == nil {
				d.countMoved(kind, targets[0].name)
				return nil
			}
			failed = fmt.Errorf("%s: %w", targets[0].name, err)
			targets = targets[1:]
		}
		return failed
	}
}

func (d *Drainer) countMoved(b transferBatch, to string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := int64(len(b.messages)); b.history {
		d.status.HistoryMoved += n
	} else {
		d.status.Moved += n
		d.status.MovedTo[to] += n
	}
}

// target is a node that may receive messages.
type target struct {
	owner, name string
	hasTopic    bool
	order       uint64        // random, but the same for one channel
	safety      policy.Safety // that it is told to give them; 0 for a release that cannot be told
}

func (to target) encode(b transferBatch) []byte {
	b.safety = to.safety
	return b.encode()
}

// targets returns the nodes that are up, are not draining, and can store a batch as safely as this node would. Those that have the topic
// come first, because consumers are already connected to them.
func (n *Node) targets(b transferBatch) (all []target) {
	has := map[string]bool{}
	if t := n.registry.View().Topic(b.topic); t != nil {
		for _, p := range t.Producers() {
			has[p.RemoteAddress] = true
		}
	}
	rules, canBeTold, safety := n.Policies(), n.nodesWith(readsBatch2), policy.Safety(0)
	if !names.Ephemeral(b.topic) {
		safety = rules.For(b.topic).Safety()
	}
	mustBeTold := b.history || safety > 0 && safety > rules.SharedSafety(b.topic)
	for _, doc := range n.registry.Documents() {
		if !doc.Alive || doc.Node.Draining || doc.Owner == n.registry.ID() || mustBeTold && !canBeTold[doc.Owner] {
			continue
		}
		h := fnv.New64a()
		_, _ = h.Write([]byte(doc.Owner + b.topic + ":" + b.channel))
		to := target{owner: doc.Owner, name: doc.Node.Name, hasTopic: has[doc.Node.Producer().RemoteAddress], order: h.Sum64()}
		if canBeTold[doc.Owner] {
			to.safety = safety
		}
		all = append(all, to)
	}
	slices.SortFunc(all, func(a, b target) int {
		if a.hasTopic != b.hasTopic {
			if a.hasTopic {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.order, b.order)
	})
	return all
}

// sender sends batches to other nodes. A stream carries one at a time, and is kept for the next.
type sender struct {
	streams Streams // nil if there are no other nodes
	purpose string

	mu       sync.Mutex
	idle     map[string][]net.Conn // by node
	failedAt map[string]time.Time  // by node: when it last gave no answer
}

const (
	maxIdleStreams = 16          // streams to one node
	avoidFor       = time.Minute // a node that gave no answer is asked last for this long
)

func newSender(s Streams, purpose string) *sender {
	return &sender{streams: s, purpose: purpose, idle: map[string][]net.Conn{}, failedAt: map[string]time.Time{}}
}

// answeringFirst moves the nodes that lately gave no answer to the end. The mesh calls a node alive as long as any other one reaches it, and
// each batch would wait for it first.
func (s *sender) answeringFirst(all []target) []target {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.failedAt, func(_ string, at time.Time) bool { return time.Since(at) > avoidFor })
	slices.SortStableFunc(all, func(a, b target) int { return s.failedAt[a.owner].Compare(s.failedAt[b.owner]) })
	return all
}

// failed notes that a node gave no answer, and returns why.
func (s *sender) failed(owner string, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failedAt[owner] = time.Now()
	return err
}

// send returns once the other node has stored the batch. After an error it may have stored it as well, so a retry can create
// duplicates. Streams of an earlier run of that node break at once, and the next one is tried.
func (s *sender) send(ctx context.Context, owner string, batch []byte) error {
	for {
		conn := s.takeIdle(owner)
		used := conn != nil
		if !used {
			var err error
			if conn, err = s.streams.DialStream(ctx, owner, s.purpose); err != nil {
				return s.failed(owner, err)
			}
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		refusal, err := exchange(conn, batch)
		if stop() && err == nil {
			s.putIdle(owner, conn)
			if len(refusal) > 0 {
				return errors.New(string(refusal))
			}
			return nil
		}
		_ = conn.Close()
		if !used || ctx.Err() != nil {
			return s.failed(owner, errors.Join(err, ctx.Err()))
		}
	}
}

// takeIdle returns an idle stream, or nil.
func (s *sender) takeIdle(owner string) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := s.idle[owner]
	if len(idle) == 0 {
		return nil
	}
	s.idle[owner] = idle[:len(idle)-1]
	return idle[len(idle)-1]
}

func (s *sender) putIdle(owner string, conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle[owner]) < maxIdleStreams {
		s.idle[owner] = append(s.idle[owner], conn)
	} else {
		_ = conn.Close()
	}
}

func (s *sender) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, idle := range s.idle {
		for _, conn := range idle {
			_ = conn.Close()
		}
	}
	clear(s.idle)
}

func exchange(conn net.Conn, batch []byte) (refusal []byte, err error) {
	if err := writeFrame(conn, batch); err != nil {
		return nil, fmt.Errorf("send messages: %w", err)
	}
	if refusal, err = readFrame(conn, maxTransferError); err != nil {
		return nil, fmt.Errorf("wait for messages to be stored: %w", err)
	}
	return refusal, nil
}

func writeFrame(w io.Writer, b []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readFrame(r io.Reader, limit int64) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(head[:]))
	if n > limit {
		return nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, limit)
	}
	b := bytes.NewBuffer(make([]byte, 0, min(n, 1<<20)+bytes.MinRead)) // a length alone must not cost much memory
	_, err := io.CopyN(b, r, n)
	return b.Bytes(), err
}

// receiveBatches stores batches of other nodes until ctx is done. It waits for those that are being stored.
func (n *Node) receiveBatches(ctx context.Context, l net.Listener, store func(batch []byte) error) {
	serveStreams(ctx, l, func(conn net.Conn) {
		for {
			batch, err := readFrame(conn, n.o.MaxMsgSize+maxTransfer)
			if err != nil {
				return
			}
			refusal := ""
			if err := store(batch); err != nil {
				refusal = err.Error()
			}
			if writeFrame(conn, []byte(refusal[:min(len(refusal), maxTransferError)])) != nil {
				return
			}
		}
	})
}

// serveStreams serves streams of other nodes until ctx is done, and waits for the last ones.
func serveStreams(ctx context.Context, l net.Listener, serve func(net.Conn)) {
	var conns sync.WaitGroup
	defer conns.Wait()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		conns.Go(func() {
			defer func() { _ = conn.Close() }()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			serve(conn)
		})
	}
}
