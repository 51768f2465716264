// Package guards compares how the nodes of a mesh guard its messages.
//
// Each node checks its own clients, but reaches the messages of all. So the mesh is as safe as its weakest node. Every node publishes a
// Note in the registry, which costs nothing until it changes, and any node can compare them without asking another.
package guards

import (
	"crypto/x509"
	"encoding/json"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// Note says how a node is guarded, by the names of its options. It holds no secret.
type Note struct {
	// Settings should be equal on all nodes. One that a node leaves out does not apply there, or is unknown to its release.
	Settings map[string]string `json:"settings"`

	Expiry     map[string]Expiry `json:"expiry,omitempty"`
	Unreadable []string          `json:"unreadable,omitempty"`  // options whose files the node cannot load any more
	PlainLinks bool              `json:"plain_links,omitempty"` // it requires TLS of clients, but not of nodes

	// KeyStep is set while the node's gossip key is optional. CertifiedLinks is set with it if links
	// need a certificate all the same.
	KeyStep        gossip.KeyStep `json:"key_step,omitempty"`
	CertifiedLinks bool           `json:"certified_links,omitempty"`
}

// The options whose settings stand for the contents of a file.
const (
	Users = "auth-file"
	Keys  = "gossip-key-file"
)

// NotSet is the setting of an option that a node was not given.
const NotSet = "not set"

func (n Note) has(option string) bool {
	return n.Settings[option] != "" && n.Settings[option] != NotSet
}

// Expiry is the end of a certificate, and the time from which it should have been renewed, in Unix seconds.
type Expiry struct {
	At   int64 `json:"at"`
	Warn int64 `json:"warn"`
}

// ExpiryOf returns when a certificate expires, and when to warn: 14 days before, but only in the last fifth of its life.
// Short-lived certificates are usually renewed when a third is left.
func ExpiryOf(cert *x509.Certificate) Expiry {
	ahead := min(14*24*time.Hour, cert.NotAfter.Sub(cert.NotBefore)/5)
	return Expiry{At: cert.NotAfter.Unix(), Warn: cert.NotAfter.Add(-ahead).Unix()}
}

// Encode returns the settings as JSON for the registry. Equal settings give equal text, so nodes can be grouped by it.
func (n Note) Encode() string {
	text, _ := json.Marshal(n) // plain data cannot fail
	return string(text)
}

// decode parses the security settings that a node has published. Unreadable text counts as no settings.
func decode(text string) (n Note) {
	if json.Unmarshal([]byte(text), &n) != nil {
		return Note{}
	}
	return n
}

// HasNoLogins reports whether a node has published that it has neither users nor an authorization
// server, and so takes no token. It returns false for an empty or unreadable note.
func HasNoLogins(note string) bool {
	settings := decode(note).Settings
	return settings[Users] == NotSet && settings["auth-http-address"] == NotSet
}
