package tools

import (
	"bytes"
	"encoding/json"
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
	decoder *json.Decoder
	inArray bool
}

func newJSONRecords(text io.Reader, linesBefore int) *jsonRecords {
	in := &countingReader{in: text, lines: linesBefore}
	return &jsonRecords{in: in, decoder: json.NewDecoder(in)}
}

// next returns the next top-level JSON value. A top-level array is unpacked, so that each element becomes a message.
func (j *jsonRecords) next() ([]byte, error) {
	for {
		more := j.decoder.More()
		if more && (j.inArray || j.peek() != '[') {
			return j.value()
		}
		_, err := j.decoder.Token() // a bracket, or the error that More has met
		if err != nil {
			return nil, j.explain(err)
		}
		j.inArray = more // true after "[", and false after "]"
	}
}

func (j *jsonRecords) value() ([]byte, error) {
	var raw json.RawMessage
	if err := j.decoder.Decode(&raw); err != nil {
		return nil, j.explain(err)
	}
	last := raw[len(raw)-1]
	isNumber := '0' <= last && last <= '9'
	if j.inArray && isNumber && j.peek() == 0 { // the input ends in a number, which may be cut off
		return nil, j.explain(io.ErrUnexpectedEOF)
	}
	if !utf8.Valid(raw) {
		return nil, fmt.Errorf("line %d: %w", j.lineOf(slices.Concat(raw, j.unread())), errNotUTF8)
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, raw)
	return compact.Bytes(), err
}

// lineOf returns the line number at which rest begins. rest must be a suffix of the input that was read so far.
func (j *jsonRecords) lineOf(rest []byte) int { return j.in.lines + 1 - bytes.Count(rest, newline) }

var newline = []byte{'\n'}

// peek returns the next byte if it has arrived, or 0.
func (j *jsonRecords) peek() byte {
	var b [1]byte
	_, _ = j.decoder.Buffered().Read(b[:])
	return b[0]
}

func (j *jsonRecords) unread() []byte {
	rest, _ := io.ReadAll(j.decoder.Buffered())
	return rest
}

// explain adds the line number to an error of the decoder. It returns io.EOF at the proper end of the input.
func (j *jsonRecords) explain(err error) error {
	if errors.Is(err, io.EOF) && !j.inArray {
		return io.EOF
	}
	rest := bytes.TrimLeft(j.unread(), ", \t\r\n")
	if _, syntax := errors.AsType[*json.SyntaxError](err); syntax {
		// The decoder's own offset leaves out the bytes between records, so the record is read again.
		if at, ok := errors.AsType[*json.SyntaxError](json.NewDecoder(bytes.NewReader(rest)).Decode(new(json.RawMessage))); ok {
			rest = rest[at.Offset-1:] // from the offending byte on
		}
		err = fmt.Errorf("not JSON: %w", err)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the JSON ends in the middle, so the input is cut off")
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
