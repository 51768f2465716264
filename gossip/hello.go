package gossip

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	linkMagic = "NSQM"
	nonceSize = 16

	// asDialler and asListener name the sides of a handshake, as values of a parameter "dialler".
	asDialler, asListener = true, false

	// anyNode addresses a hello to whichever node answers.
	anyNode = ""

	// purposeLink asks for a link. Any other purpose asks for a Stream.
	purposeLink = ""
)

// hello is the first message that each end of a link sends.
type hello struct {
	meta
	cluster string

	// uptime is the time since the sender started, in milliseconds. Of two nodes with one name or id,
	// the younger yields.
	uptime uint64

	// gossip is the sender's advertised gossip address.
	gossip netip.AddrPort

	// purpose is purposeLink, or names the service that the dialler wants a stream to.
	purpose string

	// keyed is set if the sender has gossip keys, and wants a proof that the other end holds one.
	keyed bool

	// nonce is random, so that the proofs of one handshake cannot be replayed in another.
	nonce [nonceSize]byte

	// to is the id of the node that must answer, or anyNode.
	to string

	// encrypts offers to go on in TLS without certificates (encrypt.go).
	encrypts bool

	// counter is the logical clock of the sender's state (history.go). If it is 0, neither it nor the
	// fields below are sent.
	counter uint64

	// unused is set if the sender's mesh is still forming, and has no topic. A node may then bring its
	// own policies into that mesh.
	unused bool

	// policies is a hash of the policies of the sender's mesh (Config.PolicyDigest), or 0. A node that
	// joins for the first time uses it to check that it would do no harm there.
	policies uint64
}

func (h hello) encode() []byte {
	b := append([]byte(linkMagic), h.protocol)
	b = appendText(b, h.cluster)
	b = appendText(b, h.id)
	b = appendText(b, h.name)
	b = binary.BigEndian.AppendUint64(b, h.instance)
	b = binary.BigEndian.AppendUint64(b, h.uptime)
	b = appendAddress(b, h.gossip)
	b = appendAddress(b, h.link)
	b = appendText(b, h.purpose)
	b = append(b, bit(h.keyed, 1))
	b = append(b, h.nonce[:]...)
	b = binary.BigEndian.AppendUint64(b, h.mesh.number)
	b = append(b, bit(h.mesh.final, 1))
	b = append(appendText(b, h.to), bit(h.encrypts, 1))
	if h.counter != 0 {
		b = binary.BigEndian.AppendUint64(b, h.counter)
		if h.unused || h.policies != 0 {
			b = append(b, bit(h.unused, 1))
		}
		if h.policies != 0 {
			b = binary.BigEndian.AppendUint64(b, h.policies)
		}
	}
	return b
}

// decodeHello parses a hello. It ignores trailing bytes, so that later releases can add fields.
func decodeHello(b []byte) (hello, error) {
	r := reader{rest: b}
	magic, version := string(r.take(len(linkMagic))), r.uint8()
	if magic != linkMagic {
		return hello{}, errMalformed
	}
	if version == 0 {
		return hello{}, errRefused{refusedVersion}
	}
	h := hello{cluster: r.text(), meta: meta{id: r.text(), name: r.text(), instance: r.uint64()}, uptime: r.uint64()}
	h.gossip, h.link, h.purpose, h.keyed = r.address(), r.address(), r.text(), r.uint8() == 1
	copy(h.nonce[:], r.take(nonceSize))
	if r.bad || h.id == "" || len(h.id) > maxName || len(h.name) > maxName {
		return hello{}, errMalformed
	}
	h.protocol, h.mesh, h.to = version, meshID{r.uint64(), r.uint8() == 1}, r.text()
	h.encrypts = r.uint8() == 1
	if r.bad { // the hello of an outdated release ends before these fields
		return hello{}, ErrOutdated
	}
	if len(r.rest) >= 8 {
		h.counter = r.uint64()
		h.unused = h.counter != 0 && len(r.rest) > 0 && r.uint8() == 1
	}
	if h.counter != 0 && len(r.rest) >= 8 {
		h.policies = r.uint64()
	}
	return h, r.err()
}

// refusal says why a handshake was refused. It travels as its number, so new ones go to the end.
type refusal uint8

const (
	refusedCluster refusal = iota + 1
	refusedVersion
	refusedKey
	refusedBusy
	refusedStandby
	refusedPurpose
	refusedMesh
	refusedAddress
)

var refusals = map[refusal]string{
	refusedCluster: "it belongs to another cluster",
	refusedVersion: "it speaks another version of the link protocol",
	refusedKey:     "it does not hold our gossip key",
	refusedBusy:    "it has too many links",
	refusedStandby: "it is not serving",
	refusedPurpose: "nobody there serves that stream",
	refusedMesh:    "it belongs to another mesh",
	refusedAddress: "another node has that address now",
}

// errRefused is a refusal as an error, whichever end it came from.
type errRefused struct{ why refusal }

func (e errRefused) Error() string {
	return cmp.Or(refusals[e.why], "it refused for an unknown reason")
}

// handshake is one side of opening a link: hello both ways, then proofs both ways. The dialler speaks first, and shows its
// proof first, so that a listener gives nothing to strangers but its hello.
type handshake struct {
	mine hello

	// keys holds the gossip keys, the primary first.
	keys [][]byte

	// step says when this side does without its keys.
	step KeyStep

	// admit may refuse a hello that has passed all other checks. It is optional.
	admit func(hello) error

	// policies returns the hash of this node's policies for its hello. It may have to read thousands
	// of policies, so it is called only for a link, over which a node may join, and not for a stream.
	// It may be nil.
	policies func() uint64
}

func newNonce() (n [nonceSize]byte) {
	_, _ = rand.Read(n[:]) // never fails
	return n
}

// handshakeResult holds what a peer has said and proved in a handshake.
type handshakeResult struct {
	hello
	credential

	// ours is the hello that this node sent. Decisions use it rather than the current state, so that
	// both ends decide alike.
	ours hello
}

// run performs the handshake on a new connection. It returns the connection to go on with.
func (hs handshake) run(conn net.Conn, dialler bool, timeout time.Duration) (_ net.Conn, peer handshakeResult, err error) {
	defer setTimeout(conn, timeout)()
	if dialler && hs.step.sendsPlain() {
		hs.omitKeys()
	}
	var mine []byte
	sayHello := func() []byte { // a listener knows the purpose by now
		if hs.policies != nil && hs.mine.purpose == purposeLink && peer.purpose == purposeLink {
			hs.mine.policies = hs.policies()
		}
		peer.ours, mine = hs.mine, hs.mine.encode()
		return mine
	}
	theirs, err := hs.exchange(conn, dialler, frameHello, sayHello, func(theirs []byte) (err error) {
		if peer.hello, err = decodeHello(theirs); err != nil {
			return err
		}
		if !dialler && !peer.keyed && hs.step.admitsPlain() {
			hs.omitKeys()
		}
		return hs.checkHello(peer.hello)
	})
	if err != nil {
		return nil, handshakeResult{}, err
	}
	hellos := [2][]byte{theirs, mine}
	if dialler {
		hellos = [2][]byte{mine, theirs}
	}
	peer.credential, err = hs.exchangeProofs(conn, dialler, hellos, "") // not bound to a TLS session
	if secure, ok := conn.(*tls.Conn); ok {
		peer.certified = new(secure.ConnectionState())
	}
	if err == nil && hs.mine.encrypts && peer.encrypts {
		conn, peer.credential, err = hs.encrypt(conn, dialler, hellos)
	}
	return conn, peer, err
}

// omitKeys makes this one handshake that of a node without keys. Its hello must not be sent yet.
func (hs *handshake) omitKeys() { hs.keys, hs.mine.keyed, hs.mine.encrypts = nil, false, false }

// exchangeProofs makes both ends prove that they hold a gossip key, by a MAC over both hellos, the dialler's first.
// binding is empty, or a secret of the TLS session that makes the proofs useless on any other connection.
func (hs handshake) exchangeProofs(conn net.Conn, dialler bool, hellos [2][]byte, binding string) (credential, error) {
	own, other := "dialler"+binding, "listener"+binding
	if !dialler {
		own, other = other, own
	}
	c := credential{session: sha256.Sum256(slices.Concat(hellos[0], hellos[1], []byte(binding)))}
	prove := func() []byte { return hs.prove(own, hellos[0], hellos[1]) }
	_, err := hs.exchange(conn, dialler, frameProof, prove, func(shown []byte) error {
		c.key = hs.provenKey(other, hellos[0], hellos[1], shown)
		if c.key == nil && len(hs.keys) > 0 {
			return errRefused{refusedKey}
		}
		return nil
	})
	return c, err
}

// exchange sends a frame and receives one of the same type. The second side sends its own only if it accepts that of the first.
func (hs handshake) exchange(conn net.Conn, first bool, t frameType, mine func() []byte, accept func([]byte) error) (theirs []byte, err error) {
	if first {
		if _, err := conn.Write(plainFrame(t, mine())); err != nil {
			return nil, err
		}
	}
	if theirs, err = expectFrame(conn, t); err != nil {
		return nil, err
	}
	if err := accept(theirs); err != nil {
		if refused, ok := errors.AsType[errRefused](err); ok { // the peer gets the reason
			_, _ = conn.Write(plainFrame(frameRefusal, []byte{byte(refused.why)}))
		}
		return nil, err
	}
	if !first {
		_, err = conn.Write(plainFrame(t, mine()))
	}
	return theirs, err
}

// checkHello returns an error if this node must refuse the peer.
func (hs handshake) checkHello(peer hello) error {
	switch {
	case peer.cluster != hs.mine.cluster:
		return errRefused{refusedCluster}
	case peer.keyed != (len(hs.keys) > 0):
		return errRefused{refusedKey}
	case peer.to != anyNode && peer.to != hs.mine.id:
		return errRefused{refusedAddress}
	case !hs.mine.mesh.admits(peer.mesh):
		return errRefused{refusedMesh}
	case hs.admit != nil:
		return hs.admit(peer)
	}
	return nil
}

// prove shows that this side holds a key: a MAC over both hellos, hence over both nonces, and over the side, so that a
// proof cannot be sent back to the one who made it.
func (hs handshake) prove(side string, dialler, listener []byte) []byte {
	if len(hs.keys) == 0 {
		return nil
	}
	return proof(hs.keys[0], side, dialler, listener)
}

// provenKey returns the gossip key with which the peer made its proof, shown, or nil if no key fits.
// It tries all keys, because members have different primary keys during a rotation.
func (hs handshake) provenKey(side string, dialler, listener, shown []byte) []byte {
	for _, key := range hs.keys {
		if hmac.Equal(shown, proof(key, side, dialler, listener)) {
			return key
		}
	}
	return nil
}

func proof(key []byte, side string, dialler, listener []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(appendText([]byte("nsqmesh-link"), side))
	mac.Write(appendBlock(nil, dialler))
	mac.Write(appendBlock(nil, listener))
	return mac.Sum(nil)
}

// expectFrame reads the next frame of a handshake. It does not buffer, so it consumes nothing beyond that frame.
func expectFrame(r io.Reader, want frameType) ([]byte, error) {
	t, payload, err := readFrame(r, maxHandshakeFrame)
	switch {
	case err != nil:
		return nil, err
	case t == frameRefusal && len(payload) == 1:
		return nil, fmt.Errorf("refused by peer: %w", errRefused{refusal(payload[0])})
	case t != want:
		return nil, fmt.Errorf("%w: frame %d in a handshake", errMalformed, t)
	}
	return payload, nil
}

func setTimeout(conn net.Conn, timeout time.Duration) (reset func()) {
	_ = conn.SetDeadline(time.Now().Add(timeout))
	return func() { _ = conn.SetDeadline(time.Time{}) }
}
