package e2e

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// The messages that hollow members exchange with real nodes, in a mesh without keys.

const (
	hollowCluster = "nsqmesh"
	addresseeMark = 245
	labelMark     = 244
)

// memberlist's types of messages.
const (
	listPing, listIndirectPing, listAck = 0, 1, 2
	listSuspect, listAlive, listDead    = 3, 4, 5
	listExchange, listCompound          = 6, 7
	listNack, listChecksum              = 11, 12
)

// The types of a link's frames, and of its answers.
const (
	linkHello, linkProof, linkRefusal     = 1, 2, 3
	linkPing, linkPong, linkPush          = 4, 5, 6
	linkRequest, linkResponse             = 7, 8
	linkGoodbye, linkSuspect, linkLeft    = 10, 11, 12
	linkCompressed                        = 0x80
	answerLast, answerMore, answerUnknown = 0, 1, 4
	refusedPurpose                        = 6
)

// listMessage has the fields of all of memberlist's messages, and of the entries of its list.
type listMessage struct {
	_struct bool `codec:",omitempty"` //nolint:unused // the codec reads its tag

	SeqNo, Incarnation uint32
	Node, Name, From   string
	Addr, Meta, Vsn    []byte
	Port               uint16
	State, Nodes       int
}

var msgpack codec.MsgpackHandle

func encodeList(kind byte, messages ...listMessage) []byte {
	b := bytes.NewBuffer([]byte{kind})
	encoder := codec.NewEncoder(b, &msgpack)
	for _, m := range messages {
		encoder.MustEncode(m)
	}
	return b.Bytes()
}

// readList reads a ping, or an exchange of members with its entries.
func readList(conn net.Conn) (kind byte, head listMessage, entries []listMessage, err error) {
	r := bufio.NewReader(conn)
	for kind, err = r.ReadByte(); kind == addresseeMark || kind == labelMark; kind, err = r.ReadByte() {
		size, _ := r.ReadByte()
		r.Discard(int(size))
	}
	if err != nil {
		return 0, head, nil, err
	}
	decoder := codec.NewDecoder(r, &msgpack)
	err = decoder.Decode(&head)
	entries = make([]listMessage, head.Nodes)
	for i := 0; i < len(entries) && err == nil; i++ {
		err = decoder.Decode(&entries[i])
	}
	return kind, head, entries, err
}

func labelled(b []byte) []byte { return append(withText([]byte{labelMark}, hollowCluster), b...) }

// compound joins messages for one packet.
func compound(messages [][]byte) []byte {
	b := []byte{listCompound, byte(len(messages))}
	for _, m := range messages {
		b = binary.BigEndian.AppendUint16(b, uint16(len(m)))
	}
	return append(b, slices.Concat(messages...)...)
}

// packetMessages returns the messages of a packet.
func packetMessages(packet []byte) (messages [][]byte) {
	f := wireFields(packet)
	switch packet[0] {
	case addresseeMark, labelMark:
		f.take(1)
		f.text()
	case listChecksum:
		f.take(5)
	case listCompound:
		for size := range slices.Chunk(f.take(2*int(f.take(2)[1])), 2) {
			messages = append(messages, f.take(int(binary.BigEndian.Uint16(size))))
		}
		return messages
	default:
		return [][]byte{packet}
	}
	return packetMessages(f)
}

// wireFields is the unread rest of a message.
type wireFields []byte

func (f *wireFields) take(n int) (b []byte) {
	b, *f = (*f)[:n], (*f)[n:]
	return b
}

func (f *wireFields) text() string   { return string(f.take(int(f.take(1)[0]))) }
func (f *wireFields) number() uint64 { return binary.BigEndian.Uint64(f.take(8)) }

func withText(b []byte, s string) []byte   { return append(append(b, byte(len(s))), s...) }
func withNumber(b []byte, n uint64) []byte { return binary.BigEndian.AppendUint64(b, n) }

// nodeMeta is what a node says about itself in memberlist.
type nodeMeta struct {
	id, name       string
	instance, mesh uint64
	linkPort       uint16
}

func (m nodeMeta) encode() []byte {
	const finalMeshAndSidecar = 0b1110
	b := withText(withText(withNumber([]byte{gossip.Protocol, finalMeshAndSidecar}, m.instance), m.id), m.name)
	b = binary.BigEndian.AppendUint16(append(b, net.IPv4(127, 0, 0, 1)...), m.linkPort)
	return withNumber(b, m.mesh)
}

func decodeNodeMeta(b []byte) nodeMeta {
	f := wireFields(b[2:])
	m := nodeMeta{instance: f.number(), id: f.text(), name: f.text()}
	m.linkPort, m.mesh = binary.BigEndian.Uint16(f.take(18)[16:]), f.number()
	return m
}

// process names one run of a node in the frames of a link.
func (m nodeMeta) process() []byte { return withNumber(withText(nil, m.id), m.instance) }

// hello opens a link, without a purpose or a key.
func (m nodeMeta) hello(gossipPort uint16, counter uint64) []byte {
	b := withText(withText(withText(append([]byte("NSQM"), gossip.Protocol), hollowCluster), m.id), m.name)
	b = withNumber(withNumber(b, m.instance), 1) // its uptime
	b = withText(withText(b, loopbackPort(gossipPort).String()), loopbackPort(m.linkPort).String())
	b = withNumber(append(b, make([]byte, 1+1+16)...), m.mesh) // no purpose, no key, a nonce
	return withNumber(append(b, 1, 0, 0), counter)             // the mesh id is final, any node may answer, no encryption
}

// decodeHello returns who sent a hello, and the purpose of the stream if it is not for a link.
func decodeHello(b []byte) (id, purpose string) {
	f := wireFields(b[len("NSQM")+1:])
	_, id, _ = f.text(), f.text(), f.text()
	f.take(16)
	_, _, purpose = f.text(), f.text(), f.text()
	return id, purpose
}

func linkFrame(kind byte, payload []byte) []byte {
	return append(append(binary.BigEndian.AppendUint32(nil, uint32(1+len(payload))), kind), payload...)
}

func readLinkFrame(r io.Reader) (kind byte, payload []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size == 0 || size > 2<<20 { // such as the start of an HTTP request
		return 0, nil, io.ErrUnexpectedEOF
	}
	payload = make([]byte, size-1)
	_, err = io.ReadFull(r, payload)
	return head[4], payload, err
}
