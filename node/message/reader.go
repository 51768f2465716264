package message

import (
	"encoding/binary"
	"unsafe"
)

// Reader decodes the wire format between nodes: numbers as varints, and texts prefixed with their length. After an error it returns only
// zero values.
type Reader struct {
	// Rest is the input that has not been read yet.
	Rest []byte

	// Bad is set once the input has ended early or was malformed, so a caller checks it once at the
	// end.
	Bad bool
}

// Uint reads a number.
func (r *Reader) Uint() uint64 {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 {
		r.Rest, r.Bad = nil, true
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Bytes returns the next n bytes.
func (r *Reader) Bytes(n uint64) []byte {
	if n > uint64(len(r.Rest)) {
		r.Rest, r.Bad = nil, true
		return nil
	}
	b := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return b
}

// Text reads a text without copying it, so the underlying memory must not be modified afterwards.
func (r *Reader) Text() string {
	b := r.Bytes(r.Uint())
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// AppendText appends s prefixed with its length, as Text expects it.
func AppendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// AppendRecords appends the record of each message prefixed with its length, as Records expects it.
func AppendRecords(b []byte, batch []Message) []byte {
	var header [HeaderSize]byte
	for i := range batch {
		m := &batch[i]
		binary.BigEndian.PutUint64(header[:], uint64(m.Timestamp))
		binary.BigEndian.PutUint16(header[8:], m.Attempts)
		if i == 0 || m.ID>>32 != batch[i-1].ID>>32 { // the upper half rarely changes within a batch
			binary.BigEndian.PutUint64(header[10:], toHex(uint64(m.ID>>32)))
		}
		binary.BigEndian.PutUint64(header[18:], toHex(uint64(uint32(m.ID))))
		b = binary.AppendUvarint(b, uint64(HeaderSize+len(m.Body)))
		b = append(append(b, header[:]...), m.Body...)
	}
	return b
}

// Records appends all remaining messages to batch. Their bodies share the underlying memory. Unlike ParseRecord it does not check the
// digits of ids, because these records never come from a stock nsqd.
func (r *Reader) Records(batch []Message) []Message {
	for b := r.Rest; len(b) > 0; {
		size, n := binary.Uvarint(b)
		if n <= 0 || size < HeaderSize || size > uint64(len(b)-n) {
			r.Bad = true
			break
		}
		header, body := (*[HeaderSize]byte)(b[n:]), b[n+HeaderSize:n+int(size)]
		b = b[n+int(size):]
		batch = append(batch, Message{})
		m := &batch[len(batch)-1] // a whole Message would be built elsewhere and copied
		m.Timestamp, m.Attempts = int64(binary.BigEndian.Uint64(header[:])), binary.BigEndian.Uint16(header[8:])
		m.ID = ID(fromHex(binary.BigEndian.Uint64(header[10:]))<<32 | fromHex(binary.BigEndian.Uint64(header[18:])))
		m.Body = unsafe.String(unsafe.SliceData(body), len(body))
	}
	r.Rest = nil
	return batch
}
