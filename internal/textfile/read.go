// Package textfile reads text as people save it: in UTF-8, or in UTF-16 with its byte-order mark.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxSize is the length of the longest text that Read takes. A longer one is the wrong file.
const MaxSize = 8 << 20

const (
	bufferSize = 64 << 10
	headSize   = 4 << 10
)

// ErrTooLong means that a text exceeds MaxSize.
var ErrTooLong = fmt.Errorf("it is longer than %d MiB", MaxSize>>20)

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

// The encodings in which a text may be taken to be, unless it has a byte-order mark.
var (
	// UTF8 changes no byte, so that a parser can name the line of an invalid one.
	UTF8        encoding.Encoding = encoding.Nop
	Windows1252 encoding.Encoding = charmap.Windows1252
)

// NewReader returns a text in UTF-8, without a byte-order mark, or the error of Check. It waits only for the first bytes,
// so it suits a pipe that stays open.
func NewReader(in io.Reader, assumed encoding.Encoding) (*bufio.Reader, error) {
	text := bufio.NewReaderSize(transform.NewReader(in, unicode.BOMOverride(assumed.NewDecoder())), bufferSize)
	head, err := Head(text)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return text, Check(head)
}

// Head waits for the first bytes of an input and returns them, without taking them.
func Head(in *bufio.Reader) ([]byte, error) {
	if _, err := in.Peek(1); err != nil {
		return nil, err
	}
	return in.Peek(min(in.Buffered(), headSize))
}

// Check refuses the head of an input that has no lines of UTF-8, and would be misread without a word.
func Check(head []byte) error {
	switch {
	case bytes.IndexByte(head, 0) >= 0:
		return errors.New("it contains zero bytes, so it is compressed, binary or UTF-16: save it as UTF-8 text")
	case bytes.IndexByte(head, '\n') < 0 && bytes.IndexByte(bytes.TrimRight(head, "\r"), '\r') >= 0:
		return errors.New("its lines end in a carriage return alone: end them in a newline")
	}
	return nil
}
