// Package simnet is a network in memory for tests: hosts with packets and streams, latency, loss, cuts in one direction
// or both, hosts that crash, freeze or lose power. It is made for bubbles of testing/synctest, where minutes pass in
// milliseconds: everything that waits, waits for channels, conditions and timers of the bubble it was made in.
//
// One lock guards everything. A Network never reorders the bytes of a stream and never invents any.
package simnet

import (
	"container/list"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"time"
)

// Network is a set of hosts and the conditions between them.
type Network struct {
	mu   sync.Mutex
	seed uint64

	// links holds the random source for each pair of sender's and receiver's IP. See generator.
	links map[[2]string]*rand.Rand

	hosts map[string]*Host

	// cuts holds the pairs of sender and receiver between which nothing passes.
	cuts map[[2]*Host]bool

	latency time.Duration

	// perMille is how many of a thousand packets get lost.
	perMille int

	rate int // bytes a second on each stream; 0 is no limit

	// halves lists each *half whose reader has not closed it. A map would wake them in an order that
	// depends on their addresses in memory.
	halves list.List
}

// DefaultLatency is that of a new network.
const DefaultLatency = 200 * time.Microsecond

// New makes a network without loss. The seed decides which packets get lost.
func New(seed uint64) *Network {
	return &Network{
		seed: seed, links: make(map[[2]string]*rand.Rand), hosts: make(map[string]*Host), cuts: make(map[[2]*Host]bool),
		latency: DefaultLatency,
	}
}

// Host returns the host with an IP address, and creates it if needed. After a crash it returns a new host in the old one's place.
// Leftover goroutines keep the old host, on which they can do nothing.
func (n *Network) Host(ip string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[ip]
	if h == nil || h.dead {
		h = &Host{net: n, ip: ip, nextPort: 40000, listeners: make(map[int]*listener), sockets: make(map[int]*packetConn)}
		n.hosts[ip] = h
	}
	return h
}

// SetLatency sets the time that everything takes from host to host; packets take up to half as long again.
func (n *Network) SetLatency(d time.Duration) { n.change(func() { n.latency = d }) }

// SetLoss sets how many of a thousand packets get lost, and how many writes on a stream need a retransmission.
func (n *Network) SetLoss(perMille int) { n.change(func() { n.perMille = perMille }) }

// SetBandwidth sets how many bytes each direction of a stream carries in a second. 0 is no limit.
func (n *Network) SetBandwidth(bytes int) { n.change(func() { n.rate = bytes }) }

// Cut lets nothing through from one host to another. The other direction stays.
func (n *Network) Cut(from, to *Host) { n.change(func() { n.cuts[[2]*Host{from, to}] = true }) }

// Split lets nothing through between two groups of hosts.
func (n *Network) Split(some, others []*Host) {
	n.change(func() {
		for _, a := range some {
			for _, b := range others {
				n.cuts[[2]*Host{a, b}], n.cuts[[2]*Host{b, a}] = true, true
			}
		}
	})
}

// Heal removes all cuts.
func (n *Network) Heal() { n.change(func() { clear(n.cuts) }) }

// change calls f with the lock held, then wakes all streams so that they check the new conditions.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for h := range n.eachHalf {
		h.Broadcast()
	}
}

// From here on n.mu is held.

func (n *Network) blocked(from, to *Host) bool {
	return n.cuts[[2]*Host{from, to}] || from.silent() || to.silent()
}

// eachHalf yields both directions of all streams that their readers have not closed, the oldest first.
func (n *Network) eachHalf(yield func(*half) bool) {
	for e := n.halves.Front(); e != nil && yield(e.Value.(*half)); e = e.Next() {
	}
}

// generator returns the source of the losses and delays from one host to another. Each link has its own, so that these do
// not depend on the traffic of other links, or on the order in which hosts send at the same moment.
func (n *Network) generator(from, to *Host) *rand.Rand {
	link := [2]string{from.ip, to.ip}
	rng := n.links[link]
	if rng == nil {
		name := fnv.New64a()
		name.Write([]byte(from.ip + " " + to.ip))
		rng = rand.New(rand.NewPCG(n.seed, name.Sum64()))
		n.links[link] = rng
	}
	return rng
}

func (n *Network) loses(from, to *Host) bool {
	return n.perMille > 0 && n.generator(from, to).IntN(1000) < n.perMille
}

// retransmission is the delay that a lost segment adds to a stream.
const retransmission = 200 * time.Millisecond

func (n *Network) streamDelay(from, to *Host) time.Duration {
	if n.loses(from, to) {
		return n.latency + retransmission
	}
	return n.latency
}

// waiter is a condition variable under the network's lock. Its users also check a deadline.
type waiter struct{ sync.Cond }

func (w *waiter) wake() {
	w.L.Lock()
	defer w.L.Unlock()
	w.Broadcast()
}

// deadline is an adjustable time limit. The zero value never expires.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// set changes the deadline and wakes w when it expires. It takes the lock itself.
func (d *deadline) set(at time.Time, w *waiter) error {
	w.L.Lock()
	defer w.L.Unlock()
	d.at = at
	switch {
	case at.IsZero() && d.timer != nil:
		d.timer.Stop()
	case at.IsZero():
	case d.timer != nil:
		d.timer.Reset(time.Until(at))
	default:
		d.timer = time.AfterFunc(time.Until(at), w.wake)
	}
	return nil
}

// Connections returns the number of streams that each host has not closed.
func (n *Network) Connections() map[*Host]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	open := make(map[*Host]int)
	for half := range n.eachHalf {
		open[half.to]++
	}
	return open
}
