package trust

import (
	"fmt"
	"net/netip"
)

// networkWords are the values of --trusted-network besides addresses and networks.
var networkWords = map[string][]string{
	"none":    nil,
	"private": {"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"},
	"all":     {"0.0.0.0/0", "::/0"},
}

// Networks is a set of IP addresses.
type Networks []netip.Prefix

// ParseNetworks parses the values of --trusted-network. Its error is meant to follow the option's name.
func ParseNetworks(values []string) (networks Networks, err error) {
	for _, value := range values {
		texts, isWord := networkWords[value]
		if !isWord {
			texts = []string{value}
		}
		for _, text := range texts {
			network, err := ParseNetwork(text)
			if err != nil {
				return nil, fmt.Errorf("must be an address, a network such as 10.0.0.0/24, private, all or none, not %q", text)
			}
			networks = append(networks, network)
		}
	}
	return networks, nil
}

// ParseNetwork parses a network such as 10.0.0.0/8. A bare address is a network with only that address. IPv4 in the
// notation of IPv6, as some logs show it, becomes plain IPv4.
func ParseNetwork(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		address = plainIP(address)
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	const bitsBeforeIPv4 = 96
	network, err := netip.ParsePrefix(text)
	if network.Addr().Is4In6() && network.Bits() >= bitsBeforeIPv4 {
		network = netip.PrefixFrom(network.Addr().Unmap(), network.Bits()-bitsBeforeIPv4)
	}
	return network, err
}

// Contains reports whether an address is in one of the networks.
func (n Networks) Contains(ip netip.Addr) bool {
	ip = plainIP(ip)
	for _, network := range n {
		if network.Contains(ip) {
			return true
		}
	}
	return false
}

// plainIP returns an address as prefixes match it: without a zone, and as IPv4 if a socket of IPv6 has mapped it.
func plainIP(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }
