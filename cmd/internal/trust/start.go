package trust

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// Unsaid returns the error of a program that is evidently meant for other hosts, but has not been told which. sign says
// what shows that.
func Unsaid(sign string) error {
	return fmt.Errorf(`%s, but nothing says which other hosts may use it without a login: add trusted_networks = ["10.0.0.0/24"] `+
		`to the config file, with the networks of your clients and nodes, or set --trusted-network or NSQMESH_TRUSTED_NETWORK. `+
		`Everybody there may read and delete all messages. Other values are "private", "all" as in NSQ, and "none" for this host alone`, sign)
}

// IsLocal reports whether a host, with or without a port, is certainly loopback. It asks no name server.
func IsLocal(address string) bool {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	ip, _ := netip.ParseAddr(strings.Trim(address, "[]"))
	return ip.IsLoopback() || strings.HasSuffix("."+strings.ToLower(nameIn(address)), ".localhost")
}
