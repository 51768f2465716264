package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"

	"github.com/klauspost/compress/zstd"
)

var errMalformed = errors.New("malformed message")

// reader decodes the fields of a message. After the first missing field it returns zero values, and err returns an error.
type reader struct {
	rest []byte

	// bad is set for good once a field was missing.
	bad bool
}

func (r *reader) take(n int) []byte {
	if r.bad || n < 0 || n > len(r.rest) {
		r.bad = true
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// number reads n bytes, the most significant first.
func (r *reader) number(n int) (v uint64) {
	for _, b := range r.take(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

func (r *reader) uint8() uint8   { return uint8(r.number(1)) }
func (r *reader) uint16() uint16 { return uint16(r.number(2)) }
func (r *reader) uint32() uint32 { return uint32(r.number(4)) }
func (r *reader) uint64() uint64 { return r.number(8) }

// text reads a string with a one-byte length. block reads bytes with a four-byte length.
func (r *reader) text() string  { return string(r.take(int(r.uint8()))) }
func (r *reader) block() []byte { return r.take(int(r.uint32())) }

// address reads an address in text form. The result is invalid if the text is empty or malformed.
func (r *reader) address() netip.AddrPort {
	a, _ := netip.ParseAddrPort(r.text())
	return a
}

func (r *reader) err() error {
	if r.bad {
		return errMalformed
	}
	return nil
}

func appendText(b []byte, s string) []byte {
	s = s[:min(len(s), 255)]
	return append(append(b, byte(len(s))), s...)
}

func appendAddress(b []byte, a netip.AddrPort) []byte {
	if !a.IsValid() {
		return appendText(b, "")
	}
	return appendText(b, a.String())
}

func appendBlock(b, block []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(block))), block...)
}

// encodeProcess encodes a member's id and the random number that tells its process from those of other starts.
func encodeProcess(id string, instance uint64) []byte {
	return binary.BigEndian.AppendUint64(appendText(nil, id), instance)
}

// frameType travels as its number, so new ones go to the end.
type frameType uint8

const (
	frameHello frameType = iota + 1
	frameProof
	frameRefusal
	framePing
	framePong
	framePush
	frameRequest
	frameResponse
	frameCancel
	frameGoodbye
	frameSuspect
	frameLeft   // a forwarded goodbye, for members without a link to the node that left
	frameForget // a member is gone for good

	// frameCompressed is a bit of the type: the payload is compressed.
	frameCompressed frameType = 0x80
)

const (
	// maxChunk is the size of the largest chunk that State.Answer may return.
	maxChunk = 1 << 20

	// maxFrame leaves room for a chunk and its headers.
	maxFrame = maxChunk + 64<<10

	// maxHandshakeFrame limits the frames of a peer that has not proved anything yet.
	maxHandshakeFrame = 4 << 10

	frameHeader = 5

	// minCompress is the size up to which a payload is not worth the CPU time to compress it.
	minCompress = 1 << 10
)

var errFrameTooLarge = errors.New("frame too large")

// framer makes and opens frames: four bytes of length, one of type, the payload.
type framer struct {
	enc *zstd.Encoder
	dec *zstd.Decoder
}

func newFramer() *framer {
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(2),
		zstd.WithWindowSize(256<<10), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
	if err != nil {
		panic(err) // the options are constants
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(2), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(maxFrame))
	if err != nil {
		panic(err)
	}
	return &framer{enc: enc, dec: dec}
}

// frame returns the bytes of one frame, compressed if that saves an eighth or more.
func (f *framer) frame(t frameType, payload []byte) []byte {
	if len(payload) > minCompress {
		b := make([]byte, frameHeader, frameHeader+len(payload))
		b = f.enc.EncodeAll(payload, b)
		if len(b)-frameHeader < len(payload)-len(payload)/8 {
			return putHeader(b, t|frameCompressed)
		}
	}
	return plainFrame(t, payload)
}

func plainFrame(t frameType, payload []byte) []byte {
	b := make([]byte, frameHeader, frameHeader+len(payload))
	return putHeader(append(b, payload...), t)
}

func putHeader(b []byte, t frameType) []byte {
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	b[4] = byte(t)
	return b
}

// open returns a frame's payload as it was before it was compressed.
func (f *framer) open(t frameType, payload []byte) (frameType, []byte, error) {
	if t&frameCompressed == 0 {
		return t, payload, nil
	}
	plain, err := f.dec.DecodeAll(payload, nil)
	if err != nil {
		return 0, nil, fmt.Errorf("unpack frame: %w", err)
	}
	if len(plain) > maxFrame {
		return 0, nil, errFrameTooLarge
	}
	return t &^ frameCompressed, plain, nil
}

// readFrame reads one frame of at most limit bytes. The caller owns the payload.
func readFrame(r io.Reader, limit int) (frameType, []byte, error) {
	var header [frameHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint32(header[:]))
	switch {
	case n < 1:
		return 0, nil, errMalformed
	case n-1 > limit:
		return 0, nil, errFrameTooLarge
	}
	payload := make([]byte, n-1)
	if _, err := io.ReadFull(r, payload); err != nil {
		return 0, nil, err
	}
	return frameType(header[4]), payload, nil
}

const (
	flagLeaving   = 1 << 0
	flagAddressed = 1 << 1 // the node supports envelopes and mesh ids, as every member does
	flagFinal     = 1 << 2 // the mesh id is final
	flagSidecar   = 1 << 3
)

// meta describes a node in each of memberlist's alive messages. It is small and rarely changes.
type meta struct {
	id, name string

	// instance is random for each membership. It is 0 for a member that this node has only read or
	// heard about.
	instance uint64

	// link is the address for links. Its port is 0 if the node accepts none.
	link netip.AddrPort

	// leaving is set while the node says goodbye.
	leaving bool

	sidecar bool

	// protocol is the version that the node speaks (version.go).
	protocol uint8

	mesh meshID
}

func bit(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

func (m meta) encode() []byte {
	flags := bit(m.leaving, flagLeaving) | flagAddressed | bit(m.mesh.final, flagFinal) | bit(m.sidecar, flagSidecar)
	b := []byte{m.protocol, flags}
	b = binary.BigEndian.AppendUint64(b, m.instance)
	b = appendText(b, m.id)
	b = appendText(b, m.name)
	ip := m.link.Addr().As16()
	b = append(b, ip[:]...)
	b = binary.BigEndian.AppendUint16(b, m.link.Port())
	return binary.BigEndian.AppendUint64(b, m.mesh.number)
}

// decodeMeta parses a meta. It ignores trailing bytes, so that later releases can add fields.
func decodeMeta(b []byte) (meta, error) {
	r := reader{rest: b}
	version, flags := r.uint8(), r.uint8()
	m := meta{instance: r.uint64(), id: r.text(), name: r.text(), leaving: flags&flagLeaving != 0}
	var ip [16]byte
	copy(ip[:], r.take(16))
	m.link = netip.AddrPortFrom(netip.AddrFrom16(ip).Unmap(), r.uint16())
	if !r.bad && flags&flagAddressed == 0 { // every supported release sets this flag
		return meta{}, ErrOutdated
	}
	m.sidecar = flags&flagSidecar != 0
	m.protocol, m.mesh = version, meshID{r.uint64(), flags&flagFinal != 0}
	if err := r.err(); err != nil {
		return meta{}, err
	}
	if version == 0 || m.id == "" || len(m.id) > maxName || len(m.name) > maxName {
		return meta{}, fmt.Errorf("%w: not a node of this mesh", errMalformed)
	}
	return m, nil
}

// peerName is the node's name inside memberlist. It is new at every start, so memberlist never has to reclaim an
// address, to refute an old death or to compare incarnations of two processes: a restarted node is simply a new one,
// and the table knows that both are the same member.
func (m meta) peerName() string { return fmt.Sprintf("%s~%016x", m.name, m.instance) }
