package server

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/keyring"
)

// tlsConfigs holds the TLS configurations of a node.
type tlsConfigs struct {
	clients  *tls.Config // of the TCP protocol and HTTPS; nil is off
	outgoing *tls.Config // requests to authorization servers
	peers    *tls.Config // requests of the admin pages to other nodes
	cluster  *tls.Config // links between nodes, both ends; nil is off
	admin    *tls.Config // of the admin pages; nil is off
	files    []*credentials
}

// loadTLS reads the files that opts name.
func loadTLS(o *Options) (c tlsConfigs, err error) {
	if err := c.loadClients(o); err != nil {
		return c, fmt.Errorf("failed to build TLS config - %w", err)
	}
	if c.outgoing, err = outgoingTLS(o); err != nil {
		return c, fmt.Errorf("failed to build client TLS config - %w", err)
	}
	if c.peers = c.outgoing.Clone(); c.clients != nil { // they may ask their clients for a certificate
		c.peers.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.clients.GetCertificate(nil) }
	}
	if err := c.loadCluster(o); err != nil {
		return c, fmt.Errorf("failed to build cluster TLS config - %w", err)
	}
	if err := c.loadAdmin(o); err != nil {
		return c, fmt.Errorf("failed to build admin TLS config - %w", err)
	}
	return c, nil
}

// CheckFiles reads the certificates and keys that the options name, as a start does.
func (o *Options) CheckFiles() error {
	_, err := loadTLS(o)
	_, keysErr := keyring.ReadFile(o.GossipKeyFile)
	return errors.Join(err, keysErr)
}

// open loads a certificate and registers it for reloading.
func (c *tlsConfigs) open(purpose, cert, key, ca string) (*credentials, error) {
	own := &credentials{purpose: purpose, cert: cert, key: key, ca: ca}
	c.files = append(c.files, own)
	return own, own.read()
}

func (c *tlsConfigs) loadClients(o *Options) error {
	if o.TLSCert == "" && o.TLSKey == "" {
		return nil
	}
	own, err := c.open("the client ports", o.TLSCert, o.TLSKey, o.TLSRootCAFile)
	if err != nil {
		return err
	}
	c.clients = &tls.Config{GetCertificate: own.forClient, MinVersion: o.TLSMinVersion}
	switch o.TLSClientAuthPolicy {
	case "require":
		c.clients.ClientAuth = tls.RequireAnyClientCert
	case "require-verify":
		c.clients.ClientAuth = tls.RequireAndVerifyClientCert
		c.clients.ClientCAs = own.current.Load().authorities
		c.clients.GetConfigForClient = withAuthorities(c.clients.Clone(), own)
	}
	return nil
}

// withAuthorities returns a GetConfigForClient that verifies clients with the most recently loaded authorities.
func withAuthorities(base *tls.Config, own *credentials) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	return func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := base.Clone()
		c.ClientCAs = own.current.Load().authorities
		return c, nil
	}
}

func outgoingTLS(o *Options) (*tls.Config, error) {
	pool, err := cluster.Authorities(o.TLSRootCAFile)
	if err != nil {
		return nil, err
	}
	return &tls.Config{RootCAs: pool, MinVersion: o.TLSMinVersion}, nil
}

// loadCluster requires a certificate signed by the cluster's authority at both ends of a link. Host names are not verified, because
// the addresses of nodes change.
func (c *tlsConfigs) loadCluster(o *Options) error {
	if o.ClusterTLSCert == "" {
		return nil
	}
	own, err := c.open("cluster links", o.ClusterTLSCert, o.ClusterTLSKey, o.ClusterTLSCA)
	if err != nil {
		return err
	}
	c.cluster = &tls.Config{
		GetCertificate:       own.forClient,
		GetClientCertificate: own.forServer,
		MinVersion:           tls.VersionTLS13,
		ClientAuth:           tls.RequireAnyClientCert,
		InsecureSkipVerify:   true, // of the name only: VerifyConnection checks the chain, on both ends
		VerifyConnection:     own.verify,
	}
	return nil
}

func (c *tlsConfigs) loadAdmin(o *Options) error {
	if o.AdminTLSCert == "" {
		return nil
	}
	own, err := c.open("the admin pages", o.AdminTLSCert, o.AdminTLSKey, "")
	if err != nil {
		return err
	}
	c.admin = &tls.Config{GetCertificate: own.forClient, MinVersion: tls.VersionTLS12}
	return nil
}

// credentials holds a certificate, its key and the authorities that verify the other side. A reload replaces them atomically, and
// only if all files are valid. New handshakes use the latest ones; existing connections are unaffected.
type credentials struct {
	purpose       string // what they are for, in log lines
	cert, key, ca string
	current       atomic.Pointer[keyMaterial]
}

type keyMaterial struct {
	pair        tls.Certificate
	authorities *x509.CertPool // nil is the system's
}

func (c *credentials) read() error {
	pair, err := tls.LoadX509KeyPair(c.cert, c.key)
	if err != nil {
		return err
	}
	authorities, err := cluster.Authorities(c.ca)
	if err != nil {
		return err
	}
	c.current.Store(&keyMaterial{pair, authorities})
	return nil
}

func (c *credentials) forClient(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return &c.current.Load().pair, nil
}

func (c *credentials) forServer(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return &c.current.Load().pair, nil
}

// verify checks the peer's certificate chain, ignoring host names.
func (c *credentials) verify(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 {
		return errors.New("peer sent no certificate")
	}
	intermediates := x509.NewCertPool()
	for _, cert := range s.PeerCertificates[1:] {
		intermediates.AddCert(cert)
	}
	_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{
		Roots: c.current.Load().authorities, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	return err
}

// reloadCertificates reloads all certificates. It keeps the old one where the files are invalid.
func (s *Server) reloadCertificates() {
	for _, c := range s.tls.files {
		if err := c.read(); err != nil {
			s.log.Error("failed to reload certificate, keeping the old one", "for", c.purpose, "file", c.cert, "err", err)
			continue
		}
		s.log.Info("certificate reloaded", "for", c.purpose, "file", c.cert, "until", c.current.Load().pair.Leaf.NotAfter)
	}
}
