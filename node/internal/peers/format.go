package peers

import (
	"encoding/gob"
	"encoding/json"
	"io"
)

// Format says how a question or an answer travels. On a stream, Read must find the end by itself and limit what it reads.
type Format[T any] struct {
	Write func(io.Writer, T) error
	Read  func(io.Reader) (T, error)
}

// JSON returns the format of one JSON value of up to limit bytes.
func JSON[T any](limit int64) Format[T] {
	return Format[T]{
		Write: func(w io.Writer, v T) error { return json.NewEncoder(w).Encode(v) },
		Read: func(r io.Reader) (v T, err error) {
			err = readJSON(io.LimitReader(r, limit), &v)
			return v, err
		},
	}
}

// readJSON reads a value and the newline after it. The decoder leaves that unread if the value just fills its buffer.
// Closing a connection with an unread byte resets it, which can destroy the answer on its way.
func readJSON(r io.Reader, into any) error {
	d := json.NewDecoder(r)
	if err := d.Decode(into); err != nil {
		return err
	}
	_, _ = io.CopyN(io.Discard, io.MultiReader(d.Buffered(), r), 1) // the value is whole without it
	return nil
}

// Gob returns the gob format, for values that carry many messages. Renaming their fields changes the protocol.
func Gob[T any]() Format[T] {
	const limit = 1 << 30
	return Format[T]{
		Write: func(w io.Writer, v T) error { return gob.NewEncoder(w).Encode(v) },
		Read: func(r io.Reader) (v T, err error) {
			err = gob.NewDecoder(io.LimitReader(r, limit)).Decode(&v)
			return v, err
		},
	}
}

// Body returns a format whose value fills a whole message. It is for calls on a link, which frames and limits messages.
func Body[T any](encode func(T) []byte, decode func([]byte) (T, error)) Format[T] {
	return Format[T]{
		Write: func(w io.Writer, v T) error {
			_, err := w.Write(encode(v))
			return err
		},
		Read: func(r io.Reader) (v T, err error) {
			b, err := io.ReadAll(r)
			if err != nil {
				return v, err
			}
			return decode(b)
		},
	}
}

// None is a question or an answer without content.
type None struct{}

// Formats for calls on a link.
var (
	Text    = Body(func(s string) []byte { return []byte(s) }, func(b []byte) (string, error) { return string(b), nil })
	Nothing = Body(func(None) []byte { return nil }, func([]byte) (None, error) { return None{}, nil })
)
