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

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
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
type Network = sockets.Network

// Resolver finds the addresses of seeds. *net.Resolver is one.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// Config configures a Mesh.
type Config struct {
	// ID identifies this node, and is never used by another one. It has 1 to 64 bytes.
	ID string

	// Name is unique among the live members. It has 1 to 64 bytes.
	Name string

	// Cluster names the cluster. Nodes of other clusters are refused. Empty means "nsqmesh".
	Cluster string

	// Sidecar marks this node as a sidecar. The others remember that even if they lack its state.
	Sidecar bool

	// Bind is the host:port on which gossip listens, by UDP and TCP.
	Bind string

	// Advertise is the host, host:port or :port that others dial. Missing parts are those of the
	// bound address. If that has no host either, the route to a seed decides.
	Advertise string

	// LinkBind and LinkAdvertise are like Bind and Advertise, for links. Without LinkBind this node
	// accepts none.
	LinkBind      string
	LinkAdvertise string

	// Seeds says where to look for members. Each is a host:port, a DNS name with all its addresses,
	// srv+name, or file:path. A file has one seed a line, and is read again at each look-up.
	Seeds []string

	// MembersFile keeps the last known members, which are looked for after a start. It is optional.
	MembersFile string

	// MeshFile keeps the id of the mesh. It is optional.
	MeshFile string

	// Keys are the gossip keys, of 16, 24 or 32 bytes. The first one encrypts. Without keys gossip is
	// plain.
	Keys [][]byte

	// KeyStep makes Keys optional while a running mesh gets its first key. Otherwise it is empty.
	KeyStep KeyStep

	// TLS serves both ends of links. It must verify the other end, whatever its address. If it is
	// nil, Keys secure the links.
	TLS *tls.Config

	// Profile sets the timeouts: "local", "lan" or "wan". Empty means "lan".
	Profile string

	// State is the data that the mesh replicates to all members. It is required.
	State State

	// OnChange is called when a member's liveness or address has changed, or it was forgotten. It must
	// not block. It is optional.
	OnChange func()

	// OnRefused is called when another live node has this name or id, and with nil once that node is
	// gone. It must not block. It is optional.
	OnRefused func(why error)

	// Retired reports whether this node leaves for good, so that all others forget it. It is
	// optional.
	Retired func() bool

	Log *slog.Logger // nil logs nothing

	// Imposes returns an error if this node has something that would harm the topics of a mesh, such as a policy. It then
	// makes no first join to a mesh that is in use. InUse reports whether this node knows of a topic. Both are optional.
	Imposes func() error
	InUse   func() bool

	// PolicyDigest returns a hash of the policies of this node's mesh, or 0, which peers get in the
	// handshake. Fits reports whether this node would do no harm to a mesh with that hash, and so may
	// join it even if Imposes fails. Both are optional.
	PolicyDigest func() uint64
	Fits         func(digest uint64) bool

	// Network, Disk and Resolver replace the operating system's unless they are nil. Disk holds
	// MeshFile and MembersFile.
	Network  Network
	Disk     files.System
	Resolver Resolver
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
		c.Network = SystemNetwork{}
	}
	if c.Resolver == nil {
		c.Resolver = systemResolver{}
	}
}

// profile sets the pace of a mesh to suit its network. Shorter times detect a failure sooner, but
// cost an idle node more, and make a slow member look dead.
type profile struct {
	// beat is the interval of probes, pings and all other periodic work (linker.go).
	beat time.Duration

	// probeTimeout is how long a UDP probe waits for its answer.
	probeTimeout time.Duration

	// suspicion is memberlist's SuspicionMult, which scales a suspect's time to refute its death.
	suspicion int

	// spread is the pause between two rounds of the extra pings that spread a membership change.
	spread time.Duration

	// pushPull is the interval at which memberlist exchanges its whole list with one member.
	pushPull time.Duration

	// pushPullTimeout limits one such exchange.
	pushPullTimeout time.Duration

	// dial limits the opening of a TCP connection.
	dial time.Duration

	// confirmSilence is how long a link may be silent before other members are asked about its peer.
	confirmSilence time.Duration

	// silence is for how long data on a link proves that its peer is alive.
	silence time.Duration

	// rejoin and rejoinIdle are the pauses between two rounds of joins, while a member is missing and
	// while none is.
	rejoin     time.Duration
	rejoinIdle time.Duration

	// syncBeats is the number of beats between two comparisons of the state.
	syncBeats int

	// idle is how long a link to a member that is no neighbour stays open after its last call.
	idle time.Duration

	// fullMesh is the highest number of other members with which every pair is linked.
	fullMesh int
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
