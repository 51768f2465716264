package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/guards"
	"github.com/nsqmesh/nsqmesh/cmd/internal/keyring"
	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

const (
	// pollInterval is the interval at which a node looks at its certificates, keys and users.
	pollInterval = time.Second
	// usersPropagation is the time in which a change of users reaches the notes of all nodes. Until then a difference means nothing.
	usersPropagation = access.ReloadInterval + 2*pollInterval
)

// securityMonitor publishes this node's security settings, and compares them with those of the other nodes.
type securityMonitor struct {
	// fixed holds the security settings that follow from the options, and never changes. The method
	// note adds those that follow from the files of users, keys and certificates.
	fixed guards.Note

	secrets  *secrets
	registry *registry.Registry
	mesh     *gossip.Mesh // nil when gossip is off

	// mu guards the fields below, and keeps the calls of publish in order.
	mu sync.Mutex

	// published is the encoding of this node's security settings that was last written to the
	// registry, so that an equal one is not gossiped again.
	published string

	// users and usersChanged are the last published digest of this node's users, and when it changed.
	// Just after a change, a difference from other nodes is not reported, as it may still be
	// spreading.
	users        string
	usersChanged time.Time
}

// newSecurityMonitor creates the monitor and publishes the settings. It must run before the node joins the mesh.
func (s *Server) newSecurityMonitor() {
	files := &secrets{certificates: s.tls.files, users: s.users, mesh: s.mesh, log: s.log, failures: map[string]string{}}
	if s.mesh != nil {
		files.keyFile = s.opts.GossipKeyFile
	}
	s.securityMonitor = &securityMonitor{fixed: securitySettings(s.opts, s.listeners), secrets: files, registry: s.registry, mesh: s.mesh}
	s.securityMonitor.publish()
}

// securitySettings returns the security options that should be equal on all nodes, as far as they apply to this one.
// Those for users and CAs start as "not set"; securityMonitor.note replaces that by a digest of their files.
func securitySettings(o *Options, l *listeners) guards.Note {
	given := map[bool]string{true: "set", false: guards.NotSet}
	settings := map[string]string{
		guards.Users:        guards.NotSet,
		"auth-http-address": given[len(o.AuthHTTPAddresses) > 0],
		"tls-cert":          given[o.TLSCert != ""],
	}
	if o.AuthFile != "" {
		settings["auth-clients"] = given[o.AuthClients]
	}
	switch {
	case o.AuthClients:
		settings["lookup-tcp-address"] = given[l.lookupTCP != nil] // that port has no login
		settings["auth-client-ca-file"] = guards.NotSet
	case o.AuthFile != "":
		settings["auth-guard-api"] = given[o.AuthGuardAPI]
	}
	if o.TLSCert != "" {
		settings["tls-required"] = map[TLSRequired]string{TLSNotRequired: "false", TLSRequiredTCP: "tcp-https", TLSRequiredEverywhere: "true"}[o.TLSRequired]
		settings["tls-client-auth-policy"] = cmp.Or(o.TLSClientAuthPolicy, guards.NotSet)
		settings["tls-min-version"] = tls.VersionName(o.TLSMinVersion)
		settings["tls-root-ca-file"] = guards.NotSet
	}
	if o.TLSCert != "" && l.lookupHTTP != nil {
		settings["lookup-https-address"] = given[l.lookupHTTPS != nil] // without it the plain port takes changes
	}
	if l.admin != nil {
		settings["admin-tls-cert"] = given[o.AdminTLSCert != ""]
	}
	n := guards.Note{Settings: settings, PlainLinks: o.TLSRequired == TLSRequiredEverywhere && o.admitsStrangers()}
	if o.GossipKeyStep != "" && o.GossipAddress != "" {
		n.KeyStep, n.CertifiedLinks = gossip.KeyStep(o.GossipKeyStep), !o.admitsStrangers()
	}
	return n
}

// run watches the files of certificates, gossip keys and users until ctx is done, and tells the mesh when this node's
// security settings change. A signal on reload applies the files at once.
func (m *securityMonitor) run(ctx context.Context, reload <-chan struct{}, report func(State)) error {
	var tick <-chan time.Time
	if m.secrets.hasFiles() {
		tick = time.Tick(pollInterval)
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-reload:
			report(Reloading)
			m.secrets.reload()
			report(Serving)
		case <-tick:
			m.secrets.poll()
		}
		m.publish()
	}
}

// note returns what this node tells the mesh about its security: its options, digests of its users, keys and CAs, the
// expiry of its certificates, and which of their files it cannot read.
func (m *securityMonitor) note() guards.Note {
	n := m.fixed
	n.Settings, n.Expiry = maps.Clone(n.Settings), map[string]guards.Expiry{}
	if users := m.secrets.users; users != nil {
		n.Settings[guards.Users] = users.Digest()
	}
	if m.secrets.keyFile != "" {
		n.Settings[guards.Keys] = keyIDs(m.mesh.Keys())
	}
	for _, c := range m.secrets.certificates {
		own, authority := c.Expiring()
		if own != nil {
			n.Expiry[c.certOption] = guards.ExpiryOf(own)
		}
		if authority != nil {
			n.Expiry[c.authoritiesOption] = guards.ExpiryOf(authority)
			n.Settings[c.authoritiesOption] = c.PoolID()
		}
	}
	n.Unreadable = m.secrets.unreadable()
	return n
}

// keyIDs joins the fingerprints of gossip keys. The encrypting key stays first, and the others are sorted.
func keyIDs(keys [][]byte) string {
	ids := cli.Map(keys, keyring.Fingerprint)
	slices.Sort(ids[1:])
	return strings.Join(ids, "+")
}

// publish writes this node's security settings to the registry if they have changed, so that other nodes can compare
// them with theirs. It returns when this node's users last changed.
func (m *securityMonitor) publish() (usersChanged time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.note()
	text, users := n.Encode(), n.Settings[guards.Users]
	if m.published != "" && users != m.users { // the first call finds no change
		m.usersChanged = time.Now()
	}
	if text != m.published {
		m.published, m.users = text, users
		m.registry.SetNote(registry.GuardNote, []byte(text))
	}
	return m.usersChanged
}

// weaknesses returns the security problems of the live nodes, such as settings that differ or certificates that expire
// soon. It ignores a difference in users just after a change, which may still be spreading.
func (m *securityMonitor) weaknesses() []api.Weakness {
	usersChanged := m.publish()
	nodes := map[string][]string{}
	for _, n := range m.registry.Notes(registry.GuardNote) {
		if n.Owner == m.registry.ID() || (m.mesh != nil && m.mesh.Alive(n.Owner)) {
			nodes[n.Text] = append(nodes[n.Text], n.Node.Name)
		}
	}
	return slices.DeleteFunc(guards.Compare(nodes, time.Now()), func(found api.Weakness) bool {
		return found.Kind == guards.Differs && found.Option == guards.Users && time.Since(usersChanged) < usersPropagation
	})
}

// expiry returns when this node's certificates expire, in Unix seconds by option.
func (m *securityMonitor) expiry() map[string]int64 {
	all := map[string]int64{}
	for option, e := range m.note().Expiry {
		all[option] = e.At
	}
	return all
}
