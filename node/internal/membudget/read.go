package membudget

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

var pieces = sync.Pool{New: func() any { return new([SmallBody]byte) }}

// ReadAll returns head and what follows it in r, up to the end of r or to limit bytes in all. With an error it returns
// the bytes so far. Until then it holds only one piece more than has arrived, whereas a growing buffer would hold a
// multiple, and the result has no spare room.
func ReadAll(head []byte, r io.Reader, limit int64) ([]byte, error) {
	var err error
	parts := append(make([][]byte, 0, 20), head) // enough for a megabyte, on the stack
	for left := limit - int64(len(head)); left > 0 && err == nil; {
		piece, filled := pieces.Get().(*[SmallBody]byte)[:min(left, SmallBody)], 0
		for filled < len(piece) && err == nil { // io.ReadFull would not tell the end of r from its io.ErrUnexpectedEOF
			var n int
			n, err = r.Read(piece[filled:])
			filled += n
		}
		parts = append(parts, piece[:filled])
		left -= int64(filled)
	}
	body := bytes.Join(parts, nil)
	for _, piece := range parts[1:] {
		pieces.Put((*[SmallBody]byte)(piece[:SmallBody]))
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return body, err
}
