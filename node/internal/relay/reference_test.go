package relay

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// reference stands for plain NSQ: independent nodes, each of which deals its messages in turn to whoever has room.
type reference struct {
	stage *stage
	nodes []plainNode
}

type plainNode struct {
	stage    *stage
	waiting  []int
	line     []*plainClient // the next in turn first
	inFlight map[int]*plainFlight
}

type plainClient struct {
	node        *plainNode
	deliver     func(message.ID, int)
	ready, held int
}

type plainFlight struct{ to *plainClient }

func newReference(s *stage) *reference {
	r := &reference{stage: s}
	for range s.nodes {
		r.nodes = append(r.nodes, plainNode{stage: s, inFlight: map[int]*plainFlight{}})
	}
	return r
}

func (r *reference) publish(node int, jobs []int) { r.nodes[node].put(jobs...) }

func (r *reference) entry(p program) int {
	if r.stage.layout == onePublisher {
		return 0
	}
	return p.node
}

func (r *reference) subscribe(node int, _ string, deliver func(message.ID, int)) server {
	c := &plainClient{node: &r.nodes[node], deliver: deliver}
	c.node.line = append(c.node.line, c)
	return c
}

func (n *plainNode) put(jobs ...int) {
	n.waiting = append(n.waiting, jobs...)
	n.deal()
}

func (n *plainNode) deal() {
	for ; len(n.waiting) > 0; n.waiting = n.waiting[1:] {
		i := slices.IndexFunc(n.line, func(c *plainClient) bool { return c.held < c.ready })
		if i < 0 {
			return
		}
		c, job := n.line[i], n.waiting[0]
		n.line = append(slices.Delete(n.line, i, i+1), c)
		c.hold(job)
		c.deliver(message.ID(job), job)
	}
}

// hold puts a job in flight, until its timeout.
func (c *plainClient) hold(job int) {
	n, f := c.node, &plainFlight{c}
	n.inFlight[job] = f
	c.held++
	n.stage.after(n.stage.timeout, func() {
		if n.inFlight[job] == f {
			n.stage.failures++
			c.release(job)
			n.put(job)
		}
	})
}

// release ends the flight of a job, and reports whether it was in flight to this client.
func (c *plainClient) release(job int) bool {
	if f := c.node.inFlight[job]; f == nil || f.to != c {
		return false
	}
	delete(c.node.inFlight, job)
	c.held--
	return true
}

func (c *plainClient) setReady(n int) {
	c.ready = n
	c.node.deal()
}

func (c *plainClient) finish(id message.ID) {
	c.release(int(id))
	c.node.deal()
}

func (c *plainClient) requeue(id message.ID, delay time.Duration) {
	if c.release(int(id)) {
		c.node.stage.after(delay, func() { c.node.put(int(id)) })
		c.node.deal()
	}
}

func (c *plainClient) touch(id message.ID) {
	if c.release(int(id)) {
		c.hold(int(id))
	}
}
