package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	publishPurpose = "publish"
	publishTimeout = 5 * time.Second       // for other nodes to store what this one cannot take
	targetTimeout  = 2 * time.Second       // for one of them
	quorumPause    = 20 * time.Millisecond // between two tries to find a quorum, at first
	maxQuorumPause = 200 * time.Millisecond
)

// Forward publishes a batch on another node after this one has rejected it with reason. If no node accepts it, the error wraps reason.
// Messages that some local channels stored before a disk failure become duplicates, as if the publisher had retried. While a
// replicated topic has no leader, Forward keeps trying for about publishTimeout; if a leader refuses the batch itself, that is the error.
func (n *Node) Forward(topic string, batch []message.Message, reason error) error {
	for pause := quorumPause; ; pause = min(2*pause, maxQuorumPause) {
		others, err := n.forward(topic, batch)
		if err == nil {
			n.outage.end()
			return nil
		}
		if refusal, ok := errors.AsType[batchRefusal](err); ok && errors.Is(reason, queue.ErrNoQuorum) {
			return refusal
		}
		if !errors.Is(reason, queue.ErrNoQuorum) || n.outage.tooLate() {
			if others == 0 {
				return reason
			}
			if repeated, ok := n.logLimit.Allow(topic); ok {
				n.o.Log.Warn("failed to forward publish", "topic", topic, "reason", reason, "err", err, "repeated", repeated)
			}
			return fmt.Errorf("%w, and %d other nodes cannot take it either", reason, others)
		}
		time.Sleep(pause)
		if t := n.broker.FindTopic(topic); t != nil {
			if reason = t.Put(batch); reason == nil || queue.Refused(reason) {
				n.outage.end()
				return reason
			}
		}
	}
}

var errNoOtherNode = errors.New("there is no other node")

// forward sends a batch to the first node that accepts it. If none does, it returns how many it tried.
func (n *Node) forward(topic string, batch []message.Message) (others int, failed error) {
	if n.publisher.streams == nil {
		return 0, errNoOtherNode
	}
	ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
	defer cancel()
	b := transferBatch{topic: topic, messages: batch}
	targets := n.publisher.answeringFirst(n.targets(b))
	for _, to := range targets {
		one, cancel := context.WithTimeout(ctx, targetTimeout)
		err := n.publisher.send(one, to.owner, to.encode(b))
		cancel()
		if err == nil {
			return 0, nil
		}
		failed = errors.Join(failed, fmt.Errorf("%s: %w", to.name, recognize(err)))
	}
	return len(targets), cmp.Or(failed, errNoOtherNode)
}

// batchRefusal is another node's error for which queue.Refused is true.
type batchRefusal struct{ error }

func (r batchRefusal) Unwrap() error { return r.error }

// recognize turns the text of another node's error back into that error, if the sender has to tell it from others.
func recognize(err error) error {
	if err == nil {
		return nil
	}
	for _, kind := range []error{queue.ErrFull, queue.ErrTooLate, queue.ErrTooLarge} {
		if detail, is := strings.CutPrefix(err.Error(), kind.Error()+": "); is {
			return batchRefusal{fmt.Errorf("%w: %s", kind, detail)}
		}
	}
	for _, kind := range []error{queue.ErrAway, queue.ErrNoQuorum} {
		if detail, is := strings.CutPrefix(err.Error(), kind.Error()); is {
			return fmt.Errorf("%w%s", kind, detail)
		}
	}
	return err
}

// outage tracks a period in which publishes to replicated topics find no quorum. During its first publishTimeout they wait for a
// quorum; later ones are refused at once.
type outage struct {
	mu          sync.Mutex
	began, last time.Time
}

func (o *outage) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last = time.Time{}
}

func (o *outage) tooLate() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if now.Sub(o.last) > publishTimeout {
		o.began = now
	}
	o.last = now
	return now.Sub(o.began) > publishTimeout
}

// RunForwarding accepts publishes that other nodes forward, until ctx is done.
func (n *Node) RunForwarding(ctx context.Context) error {
	if n.publisher.streams == nil {
		return nil
	}
	n.receiveBatches(ctx, n.publisher.streams.StreamListener(publishPurpose), n.receiveForwarded)
	n.publisher.close()
	return nil
}
