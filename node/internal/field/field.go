// Package field finds the part of a message's body that a policy names: a key, an id, or the value that a filter compares. NSQ's messages
// have no headers, so this is how unchanged clients pass such values.
package field

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
	"unique"
)

// Field names a part of a body, or several. Fields are comparable, and the zero value is none.
type Field struct {
	text string
	part
	several unique.Handle[parts] // a handle, because a slice is not comparable
}

// parts are several fields, up to the first that is none.
type parts [8]part

type part struct {
	kind     kind
	path     string // of a pointer: its names without escapes, each followed by endOfName
	from, to int    // of a range
}

type kind uint8

const (
	none kind = iota
	pointer
	byteRange
	wholeBody
	wholeTopic
)

// endOfName cannot be part of a name, because Parse refuses control characters.
const endOfName = "\x00"

// maxText limits the length of a field's name.
const maxText = 256

// Parse reads a field. Its errors continue a sentence that begins with the text.
//
//	/customer/id   a JSON pointer (RFC 6901)
//	bytes:0-16     the bytes from 0 up to 16, without byte 16
//	body           the whole body
//	topic          the same value for all messages
//	/source,/id    up to eight pointers or ranges together
func Parse(text string) (Field, error) {
	text = strings.TrimSpace(text)
	f, err := parseOne(text)
	if all, ok := parseSeveral(text); ok {
		return Field{text, f.part, unique.Make(all)}, nil // "/a,/b" is also one valid pointer, which Value tries first
	}
	return f, err
}

// nextPart finds a comma between two fields. Any other one belongs to a name.
var nextPart = regexp.MustCompile(`, *(/|(?i:bytes:))`)

// parseSeveral parses a composite field such as /source,/id, whose parts must be JSON pointers or byte ranges.
func parseSeveral(text string) (all parts, ok bool) {
	commas := nextPart.FindAllStringIndex(text, -1)
	if len(commas) == 0 || len(commas) >= len(all) || len(text) > maxText {
		return all, false
	}
	from := 0
	for i, comma := range append(commas, []int{len(text)}) {
		f, err := parseOne(text[from:comma[0]])
		if err != nil || (f.kind != pointer && f.kind != byteRange) {
			return all, false
		}
		all[i], from = f.part, comma[0]+1
	}
	return all, true
}

func parseOne(text string) (Field, error) {
	text = strings.TrimSpace(text)
	word := strings.ToLower(text)
	switch {
	case len(text) > maxText:
		return Field{}, errors.New("is too long for a field")
	case strings.HasPrefix(text, "/"):
		return parsePointer(text)
	case strings.HasPrefix(word, "bytes:"):
		return parseRange(word)
	case word == "body":
		return Field{text: word, part: part{kind: wholeBody}}, nil
	case word == "topic":
		return Field{text: word, part: part{kind: wholeTopic}}, nil
	}
	return Field{}, errors.New("must name a field: a JSON pointer such as /customer/id, a range such as bytes:0-16, body or topic")
}

func parsePointer(text string) (Field, error) {
	switch {
	case !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		return Field{}, errors.New("must not have control characters or invalid UTF-8")
	case strings.Count(text, "~") != strings.Count(text, "~0")+strings.Count(text, "~1"):
		return Field{}, errors.New("is not a JSON pointer: write ~0 for a ~ in a name, and ~1 for a /")
	}
	path := strings.NewReplacer("/", endOfName, "~1", "/", "~0", "~").Replace(text[1:] + "/")
	return Field{text: text, part: part{kind: pointer, path: path}}, nil
}

func parseRange(text string) (Field, error) {
	first, last, _ := strings.Cut(strings.TrimPrefix(text, "bytes:"), "-")
	from, errFrom := strconv.ParseUint(first, 10, 31)
	to, errTo := strconv.ParseUint(last, 10, 31)
	if errFrom != nil || errTo != nil || from >= to {
		return Field{}, errors.New("must be a range such as bytes:0-16, which is the first 16 bytes")
	}
	return Field{text: text, part: part{kind: byteRange, from: int(from), to: int(to)}}, nil
}

// IsZero reports whether f is no field.
func (f Field) IsZero() bool { return f.text == "" }

// Several reports whether f is a composite field, such as /source,/id. Only Value supports those.
func (f Field) Several() bool { return f.several != unique.Handle[parts]{} }

// Includes reports whether f has all parts of another field, so that bodies which agree in f agree in that too.
func (f Field) Includes(other Field) bool {
	return !slices.ContainsFunc(other.parts(), func(p part) bool { return !slices.Contains(f.parts(), p) })
}

// Encloses is like Includes, but a part of the other field may also lie inside one of f, as /order/id does in /order.
func (f Field) Encloses(other Field) bool {
	for _, inner := range other.parts() {
		if !slices.ContainsFunc(f.parts(), inner.liesIn) {
			return false
		}
	}
	return true
}

func (p part) liesIn(outer part) bool {
	switch outer.kind {
	case wholeBody:
		return p.kind != none
	case pointer:
		return p.kind == pointer && strings.HasPrefix(p.path, outer.path)
	case byteRange:
		return p.kind == byteRange && outer.from <= p.from && p.to <= outer.to
	}
	return false
}

func (f Field) parts() []part {
	if !f.Several() {
		return []part{f.part}
	}
	all := f.several.Value()
	return slices.DeleteFunc(all[:], func(p part) bool { return p.kind == none })
}

// String returns the text that Parse reads.
func (f Field) String() string { return f.text }

// Of returns the field's text in a body; see Value for keys and ids. It usually shares the body's memory, so a caller that keeps it should clone it.
//
// A JSON string is returned without quotes and escapes, and any other value as it is written, so 7 equals "7" but not 7.0. A null counts as
// missing, and so does a range that the body does not fill. Of reads only as far as the value: the first of two equal names wins, and what
// follows need not be valid.
func (f Field) Of(body string) (value string, found bool) { return f.rawValue(body) }

// rawValue returns the field's text without normalizing it. The field "topic" is "" for every message.
func (p part) rawValue(body string) (value string, found bool) {
	switch p.kind {
	case pointer:
		return find(body, p.path)
	case byteRange:
		if len(body) < p.to {
			return "", false
		}
		return body[p.from:p.to], true
	case wholeBody:
		return body, true
	default:
		return "", p.kind == wholeTopic
	}
}
