// Package ports finds ports for nodes of tests that stop and start again.
package ports

import (
	"fmt"
	"net"
)

// Reserve returns a port of 127.0.0.1 that is free for TCP and UDP. No TCP socket that asks for any free port gets it before
// release is called.
func Reserve() (port int, release func(), err error) {
	const tries = 100
	for range tries {
		if port, release, err = reserveTCP(); err != nil {
			break
		}
		var udp net.PacketConn
		if udp, err = net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
			udp.Close()
			return port, release, nil
		}
		release()
	}
	return 0, nil, fmt.Errorf("reserve a port: %w", err)
}
