package registry

import (
	"encoding/binary"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// The first byte of a key says what an entry is about; names follow, each after a slash, which no name contains. Kinds that this
// release does not know are kept and passed on like all others.
const (
	kindNode        = 'n' // n                        the owner's addresses and the like
	kindTopic       = 't' // t/topic                  the owner has it
	kindChannel     = 'c' // c/topic/channel          the same
	kindNsqd        = 'g' // g/nsqd                   a stock nsqd that registered with the owner
	kindNsqdTopic   = 'r' // r/nsqd/topic             that nsqd has it
	kindNsqdChannel = 'h' // h/nsqd/topic/channel     the same
	kindName        = 'k' // k/topic[/channel]        a producer had it once, so it stays listed without one
	kindTombstone   = 'x' // x/topic/owner[/nsqd]     hides that producer of the topic for a while
	kindCreate      = 'm' // m/topic[/channel]        intents
	kindDelete      = 'd' // d/topic[/channel]
	kindPause       = 'p' // p/topic[/channel]
	kindPolicy      = 'q' // q/pattern                settings for the topics that match; repeated by every node
	kindEdit        = 'e' // e/pattern                what the owner's last change of that policy has built on
	kindHome        = 'o' // o/topic                  where its home is; repeated by every node
	kindDeclined    = 'z' // z/topic/channel          the owner has deleted it for itself alone, and takes no copy
	kindDeparture   = 'f' // f                        a node was forgotten, and may return until this expires
	kindRetirement  = 'b' // b                        the same for a permanent node
	kindJoined      = 'y' // y                        the stamp under which the owner joined its mesh
)

// subject is a parsed key.
type subject struct {
	// kind is the key's first byte, such as kindCreate, which says what sort of entry it names.
	kind byte

	topic, channel string

	// owner and nsqd identify a producer. Only a tombstone has an owner, which is a node's id. nsqd
	// is the id of a registered stock nsqd, or empty for the node itself.
	owner, nsqd string

	// pattern is the pattern of a policy, or the topic of a home.
	pattern string
}

// isRegistration reports whether entries of a kind say that a producer has a topic or channel.
func isRegistration(kind byte) bool {
	return kind == kindTopic || kind == kindChannel || kind == kindNsqdTopic || kind == kindNsqdChannel
}

// listsName reports whether entries of a kind put a topic or channel into lookups. Explicit creates are handled apart.
func listsName(kind byte) bool { return isRegistration(kind) || kind == kindName }

func (s subject) isIntent() bool {
	return s.kind == kindCreate || s.kind == kindDelete || s.kind == kindPause
}

// hasStamp reports whether the entry's value begins with the stamp of a topic, a channel or an intent.
func (s subject) hasStamp() bool { return s.topic != "" && s.kind != kindTombstone }

func (s subject) ephemeral() bool { return !nonEphemeral(s.topic, s.channel) }

func nonEphemeral(topic, channel string) bool {
	return !names.Ephemeral(topic) && !names.Ephemeral(channel)
}

// registrationKey returns the key under which a node registers a channel, or the topic for "".
func registrationKey(topic, channel string) string {
	if channel == "" {
		return key(kindTopic, topic)
	}
	return key(kindChannel, topic, channel)
}

// key joins a kind and the parts that are not empty with slashes, as in "c/topic/channel".
func key(kind byte, parts ...string) string {
	k := append(make([]byte, 0, 128), kind) // on the stack
	for _, p := range parts {
		if p != "" {
			k = append(append(k, '/'), p...)
		}
	}
	return string(k)
}

// parseKey splits a key into its kind and names. It returns false for a malformed key, a note, or a kind that this
// release does not know.
func parseKey(k string) (subject, bool) {
	if len(k) < 2 || k[1] != '/' {
		if k == key(kindNode) || k == key(kindDeparture) || k == key(kindRetirement) || k == key(kindJoined) {
			return subject{kind: k[0]}, true
		}
		return subject{}, false
	}
	s := subject{kind: k[0]}
	first, rest, _ := strings.Cut(k[2:], "/")
	switch s.kind {
	case kindNsqd:
		s.nsqd = first
		return s, rest == "" && first != ""
	case kindPolicy, kindEdit, kindHome:
		s.pattern = first
		return s, rest == "" && validPattern(first)
	case kindTombstone:
		s.topic = first
		s.owner, s.nsqd, _ = strings.Cut(rest, "/")
		return s, names.ValidTopic(s.topic) && validID(s.owner)
	case kindNsqdTopic, kindNsqdChannel:
		s.nsqd = first
		s.topic, s.channel, _ = strings.Cut(rest, "/")
		return s, s.nsqd != "" && s.validNames(s.kind == kindNsqdChannel)
	case kindTopic, kindChannel, kindDeclined:
		s.topic, s.channel = first, rest
		return s, s.validNames(s.kind != kindTopic)
	case kindName, kindCreate, kindDelete, kindPause:
		s.topic, s.channel = first, rest
		return s, s.validNames(rest != "")
	}
	return s, false
}

// validNames reports whether the topic's name is valid, and the channel's name is valid if
// needsChannel is set and empty otherwise.
func (s subject) validNames(needsChannel bool) bool {
	if needsChannel {
		return names.ValidTopic(s.topic) && names.ValidChannel(s.channel)
	}
	return names.ValidTopic(s.topic) && s.channel == ""
}

// Stamp is a Lamport timestamp. It says which of two changes was the later one, as far as either node could know.
type Stamp struct {
	Counter uint64
	Node    string // owner id of the node that made the change
}

// Less reports whether s is older than o.
func (s Stamp) Less(o Stamp) bool {
	return s.Counter < o.Counter || (s.Counter == o.Counter && s.Node < o.Node)
}

// IsZero reports whether s is no stamp, which is older than every stamp.
func (s Stamp) IsZero() bool { return s == Stamp{} }

// String returns the stamp as "counter.node".
func (s Stamp) String() string { return strconv.FormatUint(s.Counter, 10) + "." + s.Node }

// MarshalText makes stamps readable on disk.
func (s Stamp) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText is the reverse of MarshalText.
func (s *Stamp) UnmarshalText(b []byte) error {
	counter, node, found := strings.Cut(string(b), ".")
	n, err := strconv.ParseUint(counter, 10, 64)
	if err != nil || !found || !validID(node) || n > maxNumber {
		return fmt.Errorf("read stamp %q: not counter.node", b)
	}
	s.Counter, s.Node = n, node
	return nil
}

func later(a, b Stamp) Stamp {
	if a.Less(b) {
		return b
	}
	return a
}

const (
	flagSet     = 1 // see stamped.flag
	flagForeign = 2 // the stamp was made by another node than the document's owner, whose id follows
	flagShared  = 4 // see stamped.shared
)

// stamped is the value of registrations, intents and policies.
type stamped struct {
	// flag depends on the kind of the entry. In a registration or a pause it means paused, and in a
	// delete Intent.ByNsqd. For kindName it says that the name is inherited from a departed node,
	// and for kindJoined that the node had a history before it joined.
	flag bool

	// shared is Channel.Shared, in an entry about a channel. A delete uses the same bit for isEcho.
	shared bool

	stamp Stamp

	// text is an encoded policy, edit or home or, in an intent, the result of Intent.text.
	text string
}

// isEcho reports whether the value of a delete is that of an echo.
func (s stamped) isEcho() bool { return s.shared }

// asEcho returns the value of a delete, marked as an echo.
func (s stamped) asEcho() stamped {
	s.shared = true
	return s
}

// encode returns the value as it is stored in owner's document. The stamp's node is left out if it is that owner.
func (s stamped) encode(owner string) string {
	flags := bit(s.flag)*flagSet | bit(s.shared)*flagShared
	if s.stamp.Node != owner {
		flags |= flagForeign
	}
	b := binary.AppendUvarint(append(make([]byte, 0, 32), flags), s.stamp.Counter)
	if s.stamp.Node != owner {
		b = appendOwner(b, s.stamp.Node)
	}
	return string(b) + s.text
}

// decodeStamped decodes a value of owner's document. A malformed one gets the zero stamp, which is older than every
// delete.
func decodeStamped(value, owner string) stamped {
	r := reader{b: []byte(value)}
	flags := r.octet()
	s := stamped{flag: flags&flagSet != 0, shared: flags&flagShared != 0, stamp: Stamp{Counter: r.number(), Node: owner}}
	if flags&flagForeign != 0 {
		s.stamp.Node = r.owner()
	}
	s.text = string(r.b)
	if r.bad {
		return stamped{}
	}
	return s
}

// tombstone names the registration that it hides. A later one of the same producer is not hidden.
type tombstone struct {
	// generation and stamp are those of the producer's document and of its registration, at the
	// time when the tombstone was set.
	generation uint64
	stamp      Stamp
}

func (t tombstone) encode(owner string) string {
	b := binary.AppendUvarint(nil, t.generation)
	return string(b) + stamped{stamp: t.stamp}.encode(owner)
}

func decodeTombstone(value, owner string) tombstone {
	r := reader{b: []byte(value)}
	generation := r.number()
	return tombstone{generation, decodeStamped(string(r.b), owner).stamp}
}

// Node holds what a node publishes about itself. All of it changes rarely.
type Node struct {
	Name, Hostname, BroadcastAddress string

	// TCPPort and HTTPPort are the ports of its nsqd, as clients dial them. TCPPort is 0 if the
	// node runs no nsqd.
	TCPPort, HTTPPort int

	LookupTCPPort, LookupHTTPPort int
	Version, Zone, Region         string

	// Draining is set while publishers should go elsewhere.
	Draining bool

	// NodeID is the small number that the node puts into its message ids. It is not the owner id.
	NodeID int

	NodeIDOrigin NodeIDOrigin

	// Relays is set if the node relays messages to the consumers of other nodes.
	Relays bool

	// Sidecar is set if the node comes and goes, and so gets no replica, home or vote.
	Sidecar bool

	// Stopping is set, together with Draining, from the beginning of a stop. The node is expected back.
	Stopping bool
}

// Producer is an nsqd as lookups list it: a node's own, or a stock one that registered with a node.
type Producer struct {
	RemoteAddress    string `json:"remote_address"`
	Hostname         string `json:"hostname"`
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"`
	Version          string `json:"version"`
	TopologyZone     string `json:"topology_zone"`
	TopologyRegion   string `json:"topology_region"`
}

// Producer returns the node's own nsqd.
func (n Node) Producer() Producer {
	return Producer{
		RemoteAddress: net.JoinHostPort(n.BroadcastAddress, strconv.Itoa(n.TCPPort)),
		Hostname:      n.Hostname, BroadcastAddress: n.BroadcastAddress,
		TCPPort: n.TCPPort, HTTPPort: n.HTTPPort,
		Version: n.Version, TopologyZone: n.Zone, TopologyRegion: n.Region,
	}
}

// Later releases append fields to the two encodings below: a reader ignores the rest, and reads zeros where the writer
// wrote less.

func (n Node) encode() string {
	b := appendTexts(nil, n.Name, n.Hostname, n.BroadcastAddress, n.Version, n.Zone, n.Region)
	for _, p := range []int{n.TCPPort, n.HTTPPort, n.LookupTCPPort, n.LookupHTTPPort} {
		b = binary.AppendVarint(b, int64(p))
	}
	b = append(b, bit(n.Draining), byte(n.NodeIDOrigin))
	b = append(binary.AppendVarint(b, int64(n.NodeID)), bit(n.Relays))
	if n.Sidecar || n.Stopping {
		b = append(b, bit(n.Sidecar))
	}
	if n.Stopping {
		b = append(b, 1)
	}
	return string(b)
}

func decodeNode(value string) Node {
	r := reader{b: []byte(value)}
	return Node{
		Name: r.text(maxText), Hostname: r.text(maxText), BroadcastAddress: r.text(maxText),
		Version: r.text(maxText), Zone: r.text(maxText), Region: r.text(maxText),
		TCPPort: r.signed(), HTTPPort: r.signed(), LookupTCPPort: r.signed(), LookupHTTPPort: r.signed(),
		Draining: r.octet() == 1, NodeIDOrigin: NodeIDOrigin(r.octet()), NodeID: r.signed(),
		Relays: r.octet() == 1, Sidecar: r.octet() == 1, Stopping: r.octet() == 1,
	}
}

// encodeNsqd encodes the description of a registered stock nsqd. silent says that it has stopped
// pinging, so that lookups hide it.
func encodeNsqd(p Producer, silent bool) string {
	b := appendTexts(nil, p.RemoteAddress, p.Hostname, p.BroadcastAddress, p.Version, p.TopologyZone, p.TopologyRegion)
	b = binary.AppendVarint(binary.AppendVarint(b, int64(p.TCPPort)), int64(p.HTTPPort))
	return string(append(b, bit(silent)))
}

func decodeNsqd(value string) (p Producer, silent bool) {
	r := reader{b: []byte(value)}
	p = Producer{
		RemoteAddress: r.text(maxText), Hostname: r.text(maxText), BroadcastAddress: r.text(maxText),
		Version: r.text(maxText), TopologyZone: r.text(maxText), TopologyRegion: r.text(maxText),
		TCPPort: r.signed(), HTTPPort: r.signed(),
	}
	return p, r.octet() == 1
}

// maxText limits each text of a node or an nsqd, so that all of them together stay below maxValue.
const maxText = 512

// appendTexts appends each text behind its length, cut to maxText bytes.
func appendTexts(b []byte, texts ...string) []byte {
	for _, s := range texts {
		b = appendText(b, s[:min(len(s), maxText)])
	}
	return b
}

func bit(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func (r *reader) signed() int {
	n, size := binary.Varint(r.b)
	if size <= 0 {
		r.b, r.bad = nil, true
		return 0
	}
	r.b = r.b[size:]
	return int(n)
}
