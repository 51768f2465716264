package receiver

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Receipt names one delivery of a message. It is no credential: whoever answers needs the right to consume its channel.
//
// Its text has two parts in base64, the origin and the delivery. The first is the same for all receipts of a worker, so
// it is encoded once, and decoded once for a batch.
type Receipt struct {
	*origin
	delivery
	text string
}

// origin says whom a message was delivered to. It names the channel, so that any node can check a caller's rights.
type origin struct {
	node nodeID

	// run identifies the start of the node (Service.run), so that a restart makes receipts stale.
	run uint64

	// worker is the worker's number within that run, above its timeout (timeoutBits).
	worker uint64

	topic, channel string
}

// nodeID is a node's id as bytes, the form in which a receipt holds it.
type nodeID [16]byte

// delivery tells the deliveries of a message apart. Its attempts cannot, because a postponement repeats them.
type delivery struct {
	id message.ID

	// number is unique among the deliveries since the node's start. It ends with the attempt (attemptBits).
	number uint64
}

const (
	// receiptVersion makes a receipt begin with a letter, so that no command takes it for a flag.
	receiptVersion = 1

	// originHeader is the size of the fixed part of an origin: version, node and run.
	originHeader = 1 + len(nodeID{}) + 8

	deliveryBytes = 16

	// deliveryLength is the length of deliveryBytes in base64.
	deliveryLength = 22

	// longestReceipt exceeds the length of a receipt with the longest names.
	longestReceipt = 256
)

var encoding = base64.RawURLEncoding.Strict()

// String returns the receipt as the worker has sent it.
func (r Receipt) String() string { return r.text }

// Channel returns the channel that the message was delivered from.
func (r Receipt) Channel() (topic, channel string) { return r.topic, r.channel }

func (o *origin) String() string {
	b := append(make([]byte, 0, longestReceipt), receiptVersion) // on the stack
	b = append(b, o.node[:]...)
	b = binary.BigEndian.AppendUint64(b, o.run)
	b = binary.AppendUvarint(b, o.worker)
	return encoding.EncodeToString(append(b, o.topic+":"+o.channel...))
}

func (d delivery) append(text []byte) []byte {
	var b [deliveryBytes]byte
	binary.BigEndian.PutUint64(b[:], uint64(d.id))
	binary.BigEndian.PutUint64(b[8:], d.number)
	return encoding.AppendEncode(text, b[:])
}

// ParseReceipts reads receipts from their texts. It fails for the first that is malformed.
func ParseReceipts(texts []string) ([]Receipt, error) {
	receipts := make([]Receipt, len(texts))
	var from *origin
	var fromText string
	for i, text := range texts {
		cut := len(text) - deliveryLength
		if cut <= 0 || len(text) > longestReceipt {
			return nil, invalidReceipt(text)
		}
		if text[:cut] != fromText {
			from, fromText = parseOrigin(text[:cut]), text[:cut]
		}
		d, ok := parseDelivery(text[cut:])
		if from == nil || !ok {
			return nil, invalidReceipt(text)
		}
		receipts[i] = Receipt{from, d, text}
	}
	return receipts, nil
}

func invalidReceipt(text string) error { return fmt.Errorf("%.40q is no receipt", text) }

// parseOrigin returns nil unless text is exactly what origin.String returns.
func parseOrigin(text string) *origin {
	b, err := encoding.DecodeString(text)
	if err != nil || len(b) < originHeader {
		return nil
	}
	o := &origin{node: nodeID(b[1:]), run: binary.BigEndian.Uint64(b[originHeader-8:])}
	var size int
	if o.worker, size = binary.Uvarint(b[originHeader:]); size <= 0 {
		return nil
	}
	o.topic, o.channel, _ = strings.Cut(string(b[originHeader+size:]), ":")
	if !names.ValidTopic(o.topic) || !names.ValidChannel(o.channel) || o.String() != text {
		return nil
	}
	return o
}

func parseDelivery(text string) (_ delivery, ok bool) {
	var b [deliveryBytes]byte
	n, err := encoding.Decode(b[:], []byte(text))
	return delivery{message.ID(binary.BigEndian.Uint64(b[:])), binary.BigEndian.Uint64(b[8:])}, err == nil && n == deliveryBytes
}
