package transfer

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// minPaced and maxPaced bound the bytes that a Pacer lets be under way.
	minPaced = queue.MoveBytes
	maxPaced = 8 << 20

	// quickBatch is the longest time for a batch after which a Pacer lets more be under way.
	quickBatch = 2 * time.Second
)

// Pacer limits the bytes of backlogs that are on their way to other nodes. If all queues sent at once, a
// slow link would carry a part of each batch, and none within its timeout. Like a congestion window, the
// limit rises while batches are stored quickly, and otherwise falls. The zero value is ready for use.
type Pacer struct {
	mu sync.Mutex

	// underWay is the bytes of the turns that have come and not ended.
	underWay int

	// limit bounds underWay, unless it is below minPaced. A single batch may exceed both.
	limit int

	// waiting holds the turns that have yet to come, the oldest first.
	waiting []*turn
}

// turn is the place of one batch in a Pacer.
type turn struct {
	bytes int

	// come is closed when the batch may go.
	come chan struct{}
}

// Send calls send when it is the turn of a batch. It returns the error of that, or why ctx has ended first.
func (p *Pacer) Send(ctx context.Context, batch []message.Message, send func() error) error {
	t := p.enqueue(batch)
	defer p.end(t)
	if !sleep.Until(ctx, t.come) {
		return context.Cause(ctx)
	}
	began := time.Now()
	err := send()
	p.adapt(time.Since(began), err)
	return err
}

func sizeOf(batch []message.Message) (bytes int) {
	for i := range batch {
		bytes += message.HeaderSize + len(batch[i].Body)
	}
	return bytes
}

func (p *Pacer) enqueue(batch []message.Message) *turn {
	t := &turn{bytes: sizeOf(batch), come: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = append(p.waiting, t)
	p.advance()
	return t
}

// adapt sets the limit after a batch. It rises only to twice what the link has been seen to carry.
func (p *Pacer) adapt(took time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if took > quickBatch {
		p.limit /= 2
	} else if err == nil {
		p.limit = max(p.limit, min(2*p.underWay, maxPaced))
	}
}

// end gives back the bytes of a turn, or its place among the waiting ones.
func (p *Pacer) end(t *turn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.waiting, t); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
	} else {
		p.underWay -= t.bytes
	}
	p.advance()
}

// advance lets waiting batches go in order, as long as they fit. p.mu is held.
func (p *Pacer) advance() {
	for len(p.waiting) > 0 {
		next := p.waiting[0]
		if p.underWay > 0 && p.underWay+next.bytes > max(p.limit, minPaced) {
			return
		}
		p.underWay += next.bytes
		p.waiting = p.waiting[1:]
		close(next.come)
	}
}
