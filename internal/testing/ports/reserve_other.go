//go:build !linux

package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// reserveTCP cannot hold the port itself, which would keep the node from listening there. So it picks
// an even port below those that macOS and Windows give to any socket, and holds the next one as a
// lock against other tests.
func reserveTCP() (port int, release func(), err error) {
	const lowest, pairs, tries = 20_000, 6_000, 100
	for range tries {
		port = lowest + 2*rand.N(pairs)
		var lock, probe net.Listener
		if lock, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+1)); err != nil {
			continue
		}
		if probe, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			probe.Close()
			return port, func() { lock.Close() }, nil
		}
		lock.Close()
	}
	return 0, nil, err
}
