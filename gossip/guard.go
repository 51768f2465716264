package gossip

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// memberlist's message types that matter here.
const (
	mlPing       = 0
	mlAck        = 2
	mlPushPull   = 6
	mlCompound   = 7
	mlCompressed = 9
	mlEncrypted  = 10
	mlChecksum   = 12
	mlError      = 13
	mlLabel      = 244
)

const checksumSize = 5 // the type and four bytes

// admitPacket rejects packets that our memberlist never sends and that are expensive to decode: compressed messages, at the top or
// inside a compound, and nested compounds. Nothing is checked if the key is required, because only members have it.
// Otherwise an encrypted packet passes too: it begins with its version, 0 or 1, which is none of those types.
func admitPacket(b []byte, label string, requiresKey bool) bool {
	if requiresKey {
		return true
	}
	headerSize := 2 + len(label) // a type byte, a length byte and the label
	if len(b) < headerSize || b[0] != mlLabel {
		return true // memberlist rejects and logs it
	}
	b = b[headerSize:]
	if len(b) >= checksumSize && b[0] == mlChecksum { // nearly every packet has a checksum
		b = b[checksumSize:]
	}
	if len(b) == 0 || b[0] == mlCompressed {
		return false
	}
	return b[0] != mlCompound || admitCompound(b[1:])
}

// admitCompound reports whether a batch of memberlist messages is well formed, with no compressed or nested part, which
// would be costly to decode. The layout is a count byte, a two-byte length for each part, then the parts.
func admitCompound(b []byte) bool {
	if len(b) < 1 {
		return false
	}
	count := int(b[0])
	lengths := b[1:]
	if len(lengths) < 2*count {
		return false
	}
	parts := lengths[2*count:]
	for i := range count {
		n := int(binary.BigEndian.Uint16(lengths[2*i:]))
		if n == 0 || n > len(parts) {
			return false
		}
		if parts[0] == mlCompressed || parts[0] == mlCompound {
			return false
		}
		parts = parts[n:]
	}
	return true
}

const (
	maxStreamBytes = 24 << 20 // memberlist's own limits end at 20 MiB

	// maxListed limits the members in one push/pull.
	maxListed = 64 << 10

	// versionFields is the length that memberlist assumes for listEntry.Vsn.
	versionFields = 6
)

var errStreamRefused = errors.New("gossip stream refused")

// streamGuard strips the envelope of a memberlist stream and checks the stream, as admitPacket does for packets. It decodes an
// unencrypted push/pull before memberlist does, because memberlist 0.6 panics on a member without its six version fields and trusts
// any size in a header. This costs decoding the members twice, a few times a minute.
type streamGuard struct {
	// self is this node's id. A stream that names another id as its recipient is refused.
	self string

	// plain is set if gossip need not be encrypted, so that anybody may have written the stream.
	plain bool

	// cluster is the label that an accepted stream must have. It is empty for a dialled stream,
	// because answers have no label.
	cluster string

	// content yields the checked stream without its envelope. It is nil before the first read.
	content io.Reader
}

// errOtherCluster begins like errOtherMesh, so that earlier releases take it for a refusal too.
var errOtherCluster = fmt.Errorf("%w: the cluster names differ", errOtherMesh)

// otherClusterAnswer is errOtherCluster as one of memberlist's error messages. memberlist itself would just hang up, as
// does a proxy without backends.
var otherClusterAnswer = errorMessage(errOtherCluster.Error())

func errorMessage(text string) []byte {
	answer := bytes.NewBuffer([]byte{mlError})
	codec.NewEncoder(answer, &codec.MsgpackHandle{}).MustEncode(struct{ Error string }{text})
	return answer.Bytes()
}

// Refusal returns the answer that tells a joining node why a Network has turned its connection away. first is the first
// byte that it has sent, if any. A link, which begins with a zero, gets no answer, because it has no words for one.
func Refusal(why string, first []byte) []byte {
	if len(first) == 0 || first[0] == 0 {
		return nil
	}
	return errorMessage(notAdmitted + why)
}

// notAdmitted begins the text of a Refusal.
const notAdmitted = "not admitted: "

// listHeader mirrors the header of memberlist's push/pull. msgpack matches the fields by name.
type listHeader struct {
	Nodes, UserStateLen int
	Join                bool
}

// listEntry mirrors one member in memberlist's push/pull.
type listEntry struct {
	Name        string
	Addr        []byte
	Port        uint16
	Meta        []byte
	Incarnation uint32
	State       int
	Vsn         []uint8
}

// read reads the content of a stream. The first call checks the stream.
func (g *streamGuard) read(conn io.Reader, b []byte) (n int, err error) {
	if g.content == nil {
		if g.content, err = g.open(conn); err != nil {
			return 0, err
		}
	}
	return g.content.Read(b)
}

// open checks that a stream is meant for this node, and returns its content with a size limit. It validates an
// unencrypted stream first, because malformed input can crash memberlist.
func (g *streamGuard) open(conn io.Reader) (io.Reader, error) {
	opened, err := openStream(conn, g.self)
	if err != nil {
		return nil, err
	}
	content := bufio.NewReader(io.LimitReader(opened, maxStreamBytes)) // the decoder reads each field by itself, some thirty for a member
	if g.showsOtherCluster(content) {
		return nil, errOtherCluster
	}
	if !g.plain {
		return content, nil
	}
	var head bytes.Buffer // read, checked, and not yet passed on
	if err := checkStream(io.TeeReader(content, &head)); err != nil {
		return nil, err
	}
	return io.MultiReader(&head, content), nil
}

// showsOtherCluster reports whether the peer has another cluster name. An accepted stream shows that
// by its memberlist label, and a dialled one by the peer's refusal, otherClusterAnswer. It consumes
// nothing, and leaves errors to the next read.
func (g *streamGuard) showsOtherCluster(r *bufio.Reader) bool {
	switch first, err := r.Peek(1); {
	case err != nil:
	case first[0] == mlError && g.cluster == "":
		answer, _ := r.Peek(len(otherClusterAnswer)) // the peer hangs up after any error, so a shorter one does not block
		return bytes.Equal(answer, otherClusterAnswer)
	case first[0] == mlLabel && g.cluster != "":
		want := appendText([]byte{mlLabel}, g.cluster)
		if size, err := r.Peek(2); err != nil || size[1] != want[1] {
			return err == nil
		}
		label, err := r.Peek(len(want))
		return err == nil && !bytes.Equal(label, want)
	}
	return false
}

// checkStream reads and validates the part of a stream that is unsafe to pass to memberlist unchecked.
func checkStream(r io.Reader) error {
	kind, err := streamKind(r)
	if err != nil {
		return err
	}
	switch kind {
	case mlPushPull:
		return checkPushPull(r)
	case mlPing, mlAck, mlError, mlEncrypted:
		return nil
	}
	return fmt.Errorf("%w: unexpected message type", errStreamRefused)
}

// streamKind skips the label and returns the message type. Only a stream without a single byte ends in io.EOF.
func streamKind(r io.Reader) (byte, error) {
	var b [256]byte
	if _, err := io.ReadFull(r, b[:1]); err != nil || b[0] != mlLabel {
		return b[0], err
	}
	if _, err := io.ReadFull(r, b[:1]); err != nil {
		return 0, io.ErrUnexpectedEOF
	}
	label := int(b[0])
	if _, err := io.ReadFull(r, b[:label+1]); err != nil {
		return 0, io.ErrUnexpectedEOF
	}
	return b[label], nil
}

// checkPushPull validates a peer's member list, because memberlist trusts its sizes and panics on missing versions.
func checkPushPull(r io.Reader) error {
	dec := codec.NewDecoder(r, &codec.MsgpackHandle{})
	var h listHeader
	if err := dec.Decode(&h); err != nil {
		return fmt.Errorf("%w: %w", errStreamRefused, err)
	}
	if h.Nodes < 0 || h.Nodes > maxListed || h.UserStateLen < 0 || h.UserStateLen > maxStreamBytes {
		return fmt.Errorf("%w: %d members and %d bytes of state", errStreamRefused, h.Nodes, h.UserStateLen)
	}
	for range h.Nodes {
		var e listEntry
		if err := dec.Decode(&e); err != nil {
			return fmt.Errorf("%w: %w", errStreamRefused, err)
		}
		if len(e.Vsn) != versionFields {
			return fmt.Errorf("%w: a member without versions", errStreamRefused)
		}
	}
	return nil
}
