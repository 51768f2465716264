package gossip

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// State is replicated by a mesh. Its methods are called concurrently, and never with a lock of the mesh held.
type State interface {
	// Hash is equal on two members if, and for all practical purposes only if, their states are.
	Hash() uint64
	// Digest is a compact summary of the state, some 20 bytes for every owner.
	Digest() []byte
	// Missing compares a digest with the state and returns a request for what the state lacks, nil for nothing.
	Missing(digest []byte) (want []byte)
	// Answer returns what a request asks for, in chunks of at most 1 MiB. It may leave out some of it, to be asked for again.
	Answer(want []byte) (chunks [][]byte)
	// Merge applies a chunk. It reports whether the chunk announces something that the state still lacks.
	Merge(chunk []byte) (lacking bool, err error)
}

// Network provides sockets: those of the operating system, or simulated ones.
type Network interface {
	ListenPacket(address string) (net.PacketConn, error)
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// Resolver finds the addresses of seeds. *net.Resolver is one.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// Config configures a Mesh.
type Config struct {
	ID      string // never used by another node, at most 64 bytes
	Name    string // unique among live members, at most 64 bytes
	Cluster string // members of other clusters are refused; "nsqmesh" if empty
	Sidecar bool   // the others remember this of the node, also when they lack its state

	Bind          string // host:port for gossip, UDP and TCP
	Advertise     string // host, host:port or :port that others dial; found by the route to a seed if empty
	LinkBind      string // host:port for links; no links are accepted if empty
	LinkAdvertise string

	Seeds       []string // host:port, DNS names (all addresses), srv+name, file:path (one a line, read again at every attempt)
	MembersFile string   // last known members, written here and looked for after a start; optional
	MeshFile    string   // the id of the mesh, written here; optional

	Keys    [][]byte    // gossip keys of 16, 24 or 32 bytes, the first encrypts; none: plain gossip
	TLS     *tls.Config // for both ends of links; it has to verify the other end, whatever its address; nil: Keys secure them
	Profile string      // "local", "lan" (also if empty) or "wan"

	State     State
	OnChange  func()          // called when a member's liveness or address changed, or it was forgotten; must not block
	OnRefused func(why error) // called when another live node has this name or id, and with nil once it is gone; must not block
	Retired   func() bool     // reports whether this node leaves for good, so that all others forget it; nil means false
	Log       *slog.Logger

	// Imposes returns an error if this node has something that would harm the topics of a mesh, such as a policy. It then
	// makes no first join to a mesh that is in use. InUse reports whether this node knows of a topic. Both are optional.
	Imposes func() error
	InUse   func() bool

	// PolicyDigest stands for the policies of this node's mesh, or is 0. Fits reports whether this node harms no mesh
	// with that digest, whatever Imposes says. Both are optional.
	PolicyDigest func() uint64
	Fits         func(digest uint64) bool

	Network  Network      // the real one if nil
	Disk     files.System // for MeshFile and MembersFile; the real one if nil
	Resolver Resolver     // the system's if nil
}

const (
	maxName        = 64
	maxCluster     = 200
	defaultCluster = "nsqmesh"
)

// ErrConfig means that a Config is not valid.
var ErrConfig = errors.New("bad gossip configuration")

func (c *Config) check() error {
	switch {
	case c.ID == "" || len(c.ID) > maxName:
		return fmt.Errorf("%w: the id must have 1 to %d bytes", ErrConfig, maxName)
	case c.Name == "" || len(c.Name) > maxName:
		return fmt.Errorf("%w: the name must have 1 to %d bytes", ErrConfig, maxName)
	case len(c.Cluster) > maxCluster:
		return fmt.Errorf("%w: the cluster's name must have at most %d bytes", ErrConfig, maxCluster)
	}
	if _, ok := profiles[c.Profile]; !ok {
		return fmt.Errorf("%w: unknown profile %q", ErrConfig, c.Profile)
	}
	return nil
}

func (c *Config) setDefaults() {
	c.Cluster = cmp.Or(c.Cluster, defaultCluster)
	if c.OnChange == nil {
		c.OnChange = func() {}
	}
	if c.OnRefused == nil {
		c.OnRefused = func(error) {}
	}
	if c.Retired == nil {
		c.Retired = func() bool { return false }
	}
	if c.Imposes == nil {
		c.Imposes = func() error { return nil }
	}
	if c.InUse == nil {
		c.InUse = func() bool { return true }
	}
	if c.PolicyDigest == nil {
		c.PolicyDigest = func() uint64 { return 0 }
	}
	if c.Fits == nil {
		c.Fits = func(uint64) bool { return false }
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Network == nil {
		c.Network = realNetwork{}
	}
	if c.Resolver == nil {
		c.Resolver = systemResolver{}
	}
}

// profile sets the pace of a mesh to suit its network.
type profile struct {
	beat            time.Duration // between probes, pings and all else that is due regularly (linker.go)
	probeTimeout    time.Duration
	suspicion       int           // memberlist's multiplier
	spread          time.Duration // between two rounds of spreadLoop
	pushPull        time.Duration // between two exchanges of all members
	pushPullTimeout time.Duration // for one such exchange
	dial            time.Duration
	confirmSilence  time.Duration // a link is silent for this long: ask other members about its peer
	silence         time.Duration // a link is silent for this long: it no longer proves that its peer is alive
	rejoin          time.Duration // between two attempts to join while a member is missing
	rejoinIdle      time.Duration // the same while none is
	syncBeats       int           // beats between two comparisons of the state
	idle            time.Duration // an unneeded link is closed after this long without a call
	fullMesh        int           // in a mesh with up to this many others, every pair is linked
}

var lan = profile{
	beat: 400 * time.Millisecond, probeTimeout: 200 * time.Millisecond, suspicion: 3,
	spread: 50 * time.Millisecond, pushPull: 15 * time.Second, pushPullTimeout: 3 * time.Second,
	dial: time.Second, confirmSilence: 1300 * time.Millisecond, silence: 1800 * time.Millisecond,
	rejoin: time.Second, rejoinIdle: 15 * time.Second, syncBeats: 2, idle: 5 * time.Second, fullMesh: fullMesh,
}

var profiles = map[string]profile{
	"":    lan,
	"lan": lan,
	"local": {
		beat: 300 * time.Millisecond, probeTimeout: 150 * time.Millisecond, suspicion: 3,
		spread: 25 * time.Millisecond, pushPull: 15 * time.Second, pushPullTimeout: 2 * time.Second,
		dial: 500 * time.Millisecond, confirmSilence: 1200 * time.Millisecond, silence: 1500 * time.Millisecond,
		rejoin: 500 * time.Millisecond, rejoinIdle: 10 * time.Second, syncBeats: 2, idle: 5 * time.Second, fullMesh: fullMesh,
	},
	"wan": {
		beat: 2 * time.Second, probeTimeout: time.Second, suspicion: 4,
		spread: 200 * time.Millisecond, pushPull: 60 * time.Second, pushPullTimeout: 15 * time.Second,
		dial: 5 * time.Second, confirmSilence: 6 * time.Second, silence: 8 * time.Second,
		rejoin: 3 * time.Second, rejoinIdle: 30 * time.Second, syncBeats: 1, idle: 20 * time.Second, fullMesh: fullMesh,
	},
}
