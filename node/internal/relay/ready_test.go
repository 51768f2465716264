package relay

import (
	"slices"
	"time"
)

// A process divides its max-in-flight among its connections as the Consumer of go-nsq 1.1.0 does, with that library's defaults.
// The functions here are named after those of its consumer.go.
const (
	redistributeInterval = 5 * time.Second
	lowRDYIdleTimeout    = 10 * time.Second
	lowRDYTimeout        = 30 * time.Second
	retryRDYAfter        = 5 * time.Second
)

// divideRDY follows each new connection.
func (p *process) divideRDY() {
	for _, c := range p.connections {
		p.updateRDY(c, max(p.maxInFlight/len(p.connections), 1))
	}
}

func (p *process) totalRDY() (total int) {
	for _, c := range p.connections {
		total += c.ready
	}
	return total
}

// updateRDY sets the RDY of a connection, as far as the max-in-flight allows. A connection that gets none tries again later.
func (p *process) updateRDY(c *connection, count int) {
	c.updates++ // ends an earlier retry
	possible := p.maxInFlight - p.totalRDY() + c.ready
	if count > 0 && possible <= 0 {
		update := c.updates
		p.after(retryRDYAfter, func() {
			if c.updates == update && p.maxInFlight > 0 {
				p.updateRDY(c, count)
			}
		})
		return
	}
	if count > 0 {
		count, c.lastReady = min(count, possible), p.now()
	}
	if count != c.ready {
		c.ready = count
		p.after(c.latency, func() { c.setReady(count) })
	}
}

// redistributeRDY moves the RDY of a process that has more connections than its max-in-flight. It does so whether or not a job is running,
// so the process can hold more messages than its max-in-flight.
func (p *process) redistributeRDY() {
	for _, c := range p.connections {
		if c.ready > 0 && (p.now()-c.lastMessage > lowRDYIdleTimeout || p.now()-c.lastReady > lowRDYTimeout) {
			p.updateRDY(c, 0)
		}
	}
	possible := slices.Clone(p.connections)
	for range p.maxInFlight - p.totalRDY() {
		i := p.random.IntN(len(possible))
		p.updateRDY(possible[i], 1)
		possible = slices.Delete(possible, i, i+1)
	}
	p.after(redistributeInterval, p.redistributeRDY)
}
