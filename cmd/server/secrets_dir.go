package server

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/secretsdir"
	"github.com/nsqmesh/nsqmesh/cmd/internal/trust"
	"github.com/nsqmesh/nsqmesh/internal/files"
)

// ApplySecretsDir fills in the options that SecretsDir stands for, as far as they have their defaults and are not in Given. A
// start does that by itself, so call it only to see the result.
//
// While there is a GossipKeyStep, it fills in only the gossip key and the certificate, which lock nobody out.
func (o *Options) ApplySecretsDir() {
	if o.SecretsDir == "" {
		return
	}
	d := Defaults()
	open := func(flags ...string) bool {
		return !slices.ContainsFunc(flags, func(flag string) bool { return slices.Contains(o.Given, flag) })
	}
	if open("gossip-key-file") {
		o.GossipKeyFile = cmp.Or(o.GossipKeyFile, o.secret(secretsdir.GossipKeys))
	}
	if open("tls-min-version") && o.TLSMinVersion == d.TLSMinVersion {
		o.TLSMinVersion = tls.VersionTLS12
	}
	if open("tls-cert", "tls-key") && o.TLSCert == "" && o.TLSKey == "" {
		o.TLSCert, o.TLSKey = o.secret(secretsdir.Authorities), o.secret(secretsdir.AuthorityKey)
	}
	if open("tls-root-ca-file") && o.signsWith(o.TLSKey) {
		o.TLSRootCAFile = cmp.Or(o.TLSRootCAFile, o.TLSCert)
	}
	if o.GossipKeyStep != "" {
		return
	}

	if open("auth-file") {
		o.AuthFile = cmp.Or(o.AuthFile, o.secret(secretsdir.Users))
	}
	if open("auth-clients") && o.AuthFile != "" {
		o.AuthClients = true
	}
	if open("lookup-tcp-address") && o.AuthClients && o.LookupTCPAddress == d.LookupTCPAddress { // that port has no login
		o.LookupTCPAddress = ""
	}
	if o.TLSCert == "" {
		return
	}
	if open("tls-required") && o.TLSRequired == TLSNotRequired {
		o.TLSRequired = TLSRequiredEverywhere
	}
	if open("admin-tls-cert", "admin-tls-key") && o.AdminTLSCert == "" && o.AdminTLSKey == "" {
		o.AdminTLSCert, o.AdminTLSKey = o.TLSCert, o.TLSKey
	}
	if open("lookup-https-address") && o.LookupHTTPSAddress == "" {
		o.serveLookupsByHTTPS()
	}
}

// serveLookupsByHTTPS opens the HTTPS port for lookups no more widely than the plain one.
func (o *Options) serveLookupsByHTTPS() {
	switch host, port, err := net.SplitHostPort(o.LookupHTTPAddress); {
	case err != nil: // lookups are off
	case port == "0":
		o.LookupHTTPSAddress = o.LookupHTTPAddress
	default:
		o.LookupHTTPSAddress = net.JoinHostPort(host, "4162")
		o.OptionalAddresses = append(slices.Clip(o.OptionalAddresses), o.LookupHTTPSAddress)
	}
}

// secret returns the path of a file in SecretsDir.
func (o *Options) secret(name string) string { return filepath.Join(o.SecretsDir, name) }

// signsWith reports whether a key file is that of the authority in SecretsDir, with which the node signs its certificate.
func (o *Options) signsWith(key string) bool {
	return o.SecretsDir != "" && key == o.secret(secretsdir.AuthorityKey)
}

// useSecretsDir applies SecretsDir, and checks that the node can read the files that it needs there.
func (s *Server) useSecretsDir() error {
	o := s.opts
	if o.SecretsDir == "" {
		return nil
	}
	o.ApplySecretsDir()
	if err := secretsdir.Check(o.SecretsDir, o.GossipKeyFile, o.AuthFile, o.TLSCert, o.TLSKey); err != nil {
		return fmt.Errorf("--secrets-dir: %w", err)
	}
	if o.signsWith(o.TLSKey) && files.Exposed(o.TLSKey) {
		s.log.Warn("other users can read the authority's key: make the file readable only by this node", "file", o.TLSKey)
	}
	return nil
}

// certifiedHosts returns a function that lists the names and IP addresses by which the node may be reached. It reads those
// of the host anew for each certificate.
func (o *Options) certifiedHosts() func() []string {
	given := slices.Concat(o.ExternalAddresses, []string{
		o.BroadcastAddress, o.GossipAdvertise, o.ClusterAdvertise, "localhost", "127.0.0.1", "::1",
	})
	for _, listener := range []string{o.TCPAddress, o.HTTPSAddress, o.LookupHTTPSAddress, o.AdminHTTPAddress} {
		if _, _, err := net.SplitHostPort(listener); err == nil { // not a Unix socket
			given = append(given, listener)
		}
	}
	return func() []string {
		name, _ := os.Hostname() // the start has read it
		short, _, _ := strings.Cut(name, ".")
		hosts := append(slices.Clone(given), name, short)
		for _, ip := range trust.HostIPs() {
			hosts = append(hosts, ip.String())
		}
		for i, address := range hosts {
			hosts[i] = bareHost(address)
		}
		slices.Sort(hosts)
		return slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() })
	}
}

// bareHost returns a host without its port, its brackets, the zone of an IPv6 address, and a final dot.
func bareHost(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	address, _, _ = strings.Cut(strings.Trim(address, "[]"), "%")
	return strings.TrimSuffix(address, ".")
}
