package commands

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"
)

// jsonRecords splits JSON into the elements of its outermost arrays and its other outermost values. Numbers, escapes and the order of
// keys stay as they are; only the spaces between tokens go.
type jsonRecords struct {
	in      *countingReader
	decoder *jsontext.Decoder
}

func newJSONRecords(text io.Reader, linesBefore int) *jsonRecords {
	in := &countingReader{in: text, lines: linesBefore}
	// The strict check of UTF-8 would also refuse the escape of a lone surrogate, so value checks the bytes itself.
	return &jsonRecords{in: in, decoder: jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))}
}

func (j *jsonRecords) inArray() bool { return j.decoder.StackDepth() > 0 }

// next returns the next top-level JSON value. A top-level array is unpacked, so that each element becomes a message.
func (j *jsonRecords) next() ([]byte, error) {
	for {
		kind := j.decoder.PeekKind()
		if kind != ']' && (kind != '[' || j.inArray()) {
			return j.value()
		}
		if _, err := j.decoder.ReadToken(); err != nil {
			return nil, j.explain(err)
		}
	}
}

func (j *jsonRecords) value() ([]byte, error) {
	raw, err := j.decoder.ReadValue()
	if err != nil {
		return nil, j.explain(err)
	}
	unread := j.decoder.UnreadBuffer()
	if j.inArray() && raw.Kind() == '0' && len(unread) == 0 { // the input ends in a number, which may be cut off
		return nil, j.explain(io.ErrUnexpectedEOF)
	}
	if !utf8.Valid(raw) {
		return nil, fmt.Errorf("line %d: %w", j.lineOf(slices.Concat(raw, unread)), errNotUTF8)
	}
	var compact bytes.Buffer
	err = json.Compact(&compact, raw)
	return compact.Bytes(), err
}

// lineOf returns the line number at which rest begins. rest must be a suffix of the input that was read so far.
func (j *jsonRecords) lineOf(rest []byte) int { return j.in.lines + 1 - bytes.Count(rest, newline) }

var newline = []byte{'\n'}

// explain adds the line number to an error of the decoder. It returns io.EOF at the proper end of the input.
func (j *jsonRecords) explain(err error) error {
	unread := j.decoder.UnreadBuffer()
	rest := bytes.TrimLeft(unread, ", \t\r\n") // from the record on
	switch syntax, isSyntax := errors.AsType[*jsontext.SyntacticError](err); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the JSON ends in the middle, so the input is cut off")
	case errors.Is(err, io.EOF):
		return io.EOF
	case isSyntax:
		rest = unread[min(max(syntax.ByteOffset-j.decoder.InputOffset(), 0), int64(len(unread))):]
		err = fmt.Errorf("not JSON: %w", syntax.Err)
	}
	return fmt.Errorf("line %d: %w", j.lineOf(rest), err)
}

// spansLinesOrIsArray reports whether an input begins with JSON that is not one record a line: a value that goes on in the next line, or a
// single array.
func spansLinesOrIsArray(head []byte) bool {
	head = bytes.TrimSpace(head)
	if len(head) < 2 || (head[0] != '[' && head[0] != '{') {
		return bytes.Equal(head, []byte("["))
	}
	var first json.RawMessage
	if err := json.NewDecoder(bytes.NewReader(head)).Decode(&first); errors.Is(err, io.ErrUnexpectedEOF) {
		first = head // the first value goes on beyond head
	} else if err != nil {
		return false
	}
	isSingleArray := head[0] == '[' && len(first) == len(head)
	return bytes.Contains(first, newline) || isSingleArray
}
