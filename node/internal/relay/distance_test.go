package relay

import (
	"net"
	"slices"
	"sync"
	"time"
)

// distant is a connection whose writes arrive after a latency, in their order.
type distant struct {
	net.Conn
	latency time.Duration

	mu      sync.Mutex
	arrived chan struct{} // closed when the latest write has arrived; nil before the first
}

func (d *distant) Write(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	b, previous, arrived := slices.Clone(b), d.arrived, make(chan struct{})
	d.arrived = arrived
	time.AfterFunc(d.latency, func() {
		defer close(arrived)
		if previous != nil {
			<-previous
		}
		_, _ = d.Conn.Write(b) // the reader notices a closed connection
	})
	return len(b), nil
}

// SetWriteDeadline does nothing, because a write never waits.
func (d *distant) SetWriteDeadline(time.Time) error { return nil }
