package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
)

// address holds the addresses that a node listens on. Restarts keep them, unless they move the node.
type address struct {
	host, tcp, http, lookup, gossip string
	all                             []string // of all TCP listeners
}

// newAddress returns an address for n that differs from its current one.
func (t *torture) newAddress(n *node) (*address, error) {
	if t.net == nil {
		ports, err := freePorts(loopback())
		return addressOf(loopback(), ports), err
	}
	host := hostAddresses(n.index)[0]
	if old := n.address.Load(); old != nil && old.host == host {
		host = hostAddresses(n.index)[1]
	}
	return addressOf(host, [6]int{4150, 4151, 4160, 4161, 4155, 4156}), nil
}

func addressOf(host string, ports [6]int) *address {
	a := &address{host: host}
	for _, port := range ports {
		a.all = append(a.all, net.JoinHostPort(host, strconv.Itoa(port)))
	}
	a.tcp, a.http, a.lookup, a.gossip = a.all[0], a.all[1], a.all[3], a.all[4]
	return a
}

func (a *address) flags() []string {
	return []string{"--broadcast-address=" + a.host, "--tcp-address=" + a.tcp, "--http-address=" + a.http, "--https-address=", "--admin-http-address=",
		"--lookup-tcp-address=" + a.all[2], "--lookup-http-address=" + a.lookup, "--gossip-address=" + a.gossip, "--cluster-address=" + a.all[5]}
}

// newNode returns a node with a data directory and an address. It does not start it.
func (t *torture) newNode(index int, name string) (*node, error) {
	n := &node{cfg: t.cfg, bin: t.cfg.bin, index: index, dir: filepath.Join(t.cfg.dir, name)}
	if err := os.MkdirAll(n.dir, 0o700); err != nil {
		return nil, err
	}
	if t.net != nil {
		n.within = t.net.within(index)
	}
	if slices.Contains(t.cfg.faults, "flood") {
		n.within = append(n.within, "sh", "-c", fmt.Sprintf(`ulimit -n %d; exec "$0" "$@"`, fewFiles))
	}
	first, err := t.newAddress(n)
	if err != nil {
		return nil, err
	}
	n.address.Store(first)
	n.flags = settings[t.cfg.setting].flags
	n.seeds = func() (seeds []string) { // all other nodes, so that the start order does not matter
		for _, other := range t.members() {
			if other != n {
				seeds = append(seeds, other.where().gossip)
			}
		}
		return seeds
	}
	t.mu.Lock()
	t.created = append(t.created, n)
	t.mu.Unlock()
	return n, errors.Join(t.mount(n), t.giveClock(n))
}

// Ids of the mesh and of the second one of strikeReuse.
const ourMesh, otherMesh = "00000000000000a1", "00000000000000b2"

// writeMeshID gives a new node the final mesh id that it would have after a minute. Younger meshes may still be merged by a seed.
func (n *node) writeMeshID(mesh string) error {
	f, err := os.Create(filepath.Join(n.dir, "nsqmesh.mesh"))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, `{"format":1,"mesh":%q,"final":true}`, mesh)
	return errors.Join(err, f.Sync(), f.Close())
}

// freePorts returns free ports below the ephemeral range, so that no outgoing connection takes one while its node is down.
func freePorts(host string) (ports [6]int, err error) {
	for i := range ports {
		if ports[i], err = freePort(host); err != nil {
			break
		}
	}
	return ports, err
}

// loopback returns a loopback address of this process alone, if the system offers all of 127.0.0.0/8. On a shared address another run or
// program could take the ports of a node that is down.
func loopback() string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 1+pid>>16&63, pid>>8&255, pid&255)
}

// lastPort counts the ports that this process has handed out, so that parallel runs and the listeners of a node get different ones.
var lastPort atomic.Uint32

func freePort(host string) (int, error) {
	for range 1000 {
		port := 5000 + int(lastPort.Add(1)%5000)
		address := net.JoinHostPort(host, strconv.Itoa(port))
		l, err := net.Listen("tcp", address)
		if err != nil {
			continue
		}
		l.Close()
		if u, err := net.ListenPacket("udp", address); err == nil {
			u.Close()
			return port, nil
		}
	}
	return 0, fmt.Errorf("found no free port")
}
