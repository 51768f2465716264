// Package plaintext reads text as people save it, and makes the text of strangers safe to show.
//
// This package is a part of the program and may change.
package plaintext

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// MaxSize is the length of the longest text that Read takes. A longer one is the wrong file.
const MaxSize = 8 << 20

const (
	bufferSize = 64 << 10
	headSize   = 4 << 10
)

// ErrTooLong means that a text exceeds MaxSize.
var ErrTooLong = fmt.Errorf("it is longer than %d MiB", MaxSize>>20)

var newline, carriageReturn = []byte("\n"), []byte("\r")

// ReadFile is Read for a file. Its errors name the file.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := Read(f)
	if _, named := errors.AsType[*fs.PathError](err); err != nil && !named {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return text, err
}

// Read returns a whole text, as NewReader gives it.
func Read(in io.Reader) ([]byte, error) {
	decoded, err := NewReader(in, UTF8)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(decoded, MaxSize+1))
	if len(text) > MaxSize {
		return nil, ErrTooLong
	}
	return text, err
}

// Encoding is what a text is taken to be in, unless its first bytes show UTF-16 or a byte-order mark.
type Encoding int

const (
	UTF8 Encoding = iota
	Windows1252
)

// NewReader returns a text in UTF-8, without a byte-order mark, and with a newline at the end of its lines. It refuses what is no text.
// It waits only for the first bytes, so it suits a pipe that stays open.
func NewReader(in io.Reader, assumed Encoding) (*bufio.Reader, error) {
	text := buffered(in)
	first, err := text.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if order, wide := utf16Order(first); wide {
		text, assumed = buffered(unicode.UTF16(order, unicode.UseBOM).NewDecoder().Reader(text)), UTF8
	} else if string(first) == byteOrderMark[:2] {
		_, _ = text.Peek(3) // the rest of the mark
	}
	head, err := Head(text)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := checkFormat(head); err != nil {
		return nil, err
	}
	fromMac := hasMacLines(head)
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		_, _ = text.Discard(len(byteOrderMark)) // it has arrived
	} else if assumed == Windows1252 {
		text = buffered(charmap.Windows1252.NewDecoder().Reader(text))
	}
	if fromMac {
		text = buffered(macLines{text})
	}
	return text, nil
}

func buffered(in io.Reader) *bufio.Reader { return bufio.NewReaderSize(in, bufferSize) }

// utf16Order recognises UTF-16 by its mark, or by the zero byte of a first character in ASCII.
func utf16Order(first []byte) (order unicode.Endianness, wide bool) {
	if len(first) < 2 {
		return order, false
	}
	if string(first) == "\xfe\xff" || first[0] == 0 {
		return unicode.BigEndian, true
	}
	return unicode.LittleEndian, string(first) == "\xff\xfe" || first[1] == 0
}

// Head waits for the first bytes of an input and returns them, without taking them.
func Head(in *bufio.Reader) ([]byte, error) {
	if _, err := in.Peek(1); err != nil {
		return nil, err
	}
	return in.Peek(min(in.Buffered(), headSize))
}

// hasMacLines reports whether lines end in a carriage return alone, as in Excel's "CSV (Macintosh)".
func hasMacLines(head []byte) bool {
	return !bytes.Contains(head, newline) && bytes.Contains(bytes.TrimRight(head, "\r"), carriageReturn)
}

// macLines turns carriage returns into newlines.
type macLines struct{ in io.Reader }

func (m macLines) Read(p []byte) (int, error) {
	n, err := m.in.Read(p)
	copy(p, bytes.ReplaceAll(p[:n], carriageReturn, newline))
	return n, err
}
