package timetable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// These bound the work for a value. Both are well above what fits into a policy, whose own check tells the user how
// much that is.
const (
	maxValue   = 32 << 10
	maxEntries = 200
)

// Error says what is wrong with a value.
type Error struct {
	// Text is the wrong entry, as far as it was read, or the whole value.
	Text string

	// Line is where the entry begins, counted from 1. It is 0 if the value has only one line, or is wrong as a whole.
	Line int

	// Err continues a sentence that begins with Text.
	Err error
}

// shownRunes is how much of an entry an error repeats.
const shownRunes = 120

func (e *Error) Error() string {
	text := e.Text
	if utf8.RuneCountInString(text) > shownRunes {
		text = fmt.Sprintf("%.*s...", shownRunes, text)
	}
	if e.Line == 0 {
		return fmt.Sprintf("%#q %v", text, e.Err)
	}
	return fmt.Sprintf("line %d: %#q %v", e.Line, text, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

var errTooLong = errors.New("is too long for a schedule: spread the entries over several topics, or shorten their bodies")

// parse is Parse without the cache.
func parse(value string) (*Table, error) {
	// This comes first, because a line break within a plain schedule has always been a space.
	text, start := cutStart(value)
	if e, err := newEntry(strings.Fields(text), "", start); err == nil && !e.Off {
		return newTable([]Entry{e}), nil
	}
	if len(value) > maxValue {
		return nil, &Error{Text: value, Err: errTooLong}
	}
	var entries []Entry
	for rest := skipSeparators(value); rest != ""; {
		if len(entries) == maxEntries {
			return nil, &Error{Text: value, Err: errTooLong}
		}
		e, length, err := readEntry(rest)
		if err == nil {
			entries, err = add(entries, e)
		}
		if err != nil {
			return nil, &Error{strings.TrimSpace(rest[:length]), lineOf(value, rest), err}
		}
		rest = skipSeparators(rest[length:])
	}
	if entries == nil {
		return nil, &Error{Text: value, Err: errForm}
	}
	return newTable(entries), nil
}

func skipSeparators(text string) string {
	return strings.TrimLeftFunc(text, func(r rune) bool { return r == ';' || unicode.IsSpace(r) })
}

// lineOf returns the Error.Line of the entry with which the rest of a value begins.
func lineOf(value, rest string) int {
	if !strings.Contains(value, "\n") {
		return 0
	}
	return 1 + strings.Count(value[:len(value)-len(rest)], "\n")
}

// before returns a text up to the first of some characters, or all of it.
func before(text, characters string) string {
	if i := strings.IndexAny(text, characters); i >= 0 {
		return text[:i]
	}
	return text
}

// readEntry reads the entry with which a text begins, and returns its length even after an error. An entry ends at a
// semicolon or line break outside its body.
func readEntry(text string) (_ Entry, length int, _ error) {
	head := before(text, "{;\n")
	if strings.HasPrefix(head, "#") {
		return Entry{}, len(before(text, "\n")), errors.New("is a comment, which a schedule cannot have; write off in front of an entry to stop it")
	}
	if !strings.HasPrefix(text[len(head):], "{") {
		times, start := cutStart(head)
		e, err := newEntry(strings.Fields(times), "", start)
		return e, len(head), err
	}
	body, bodyLength, err := readBody(text[len(head):])
	if err != nil {
		return Entry{}, len(before(text, "\n")), err
	}
	tail := before(text[len(head)+bodyLength:], ";\n")
	length = len(head) + bodyLength + len(tail)
	extra, start := cutStart(tail)
	switch {
	case head == "":
		return Entry{}, length, errors.New("is a body without times; it must begin on the line of its entry")
	case strings.TrimSpace(extra) != "":
		return Entry{}, length, errors.New("goes on after its body; a semicolon or a new line must come before the next entry")
	}
	e, err := newEntry(strings.Fields(head), body, start)
	return e, length, err
}

// readBody reads the JSON object with which a text begins. It returns the form of Entry.Body, and the length in the text.
func readBody(text string) (body string, length int, _ error) {
	in := json.NewDecoder(strings.NewReader(text))
	var members map[string]json.RawMessage
	if err := in.Decode(&members); err != nil {
		return "", 0, fmt.Errorf("has a body that is no JSON object: %w", err)
	}
	text = text[:in.InputOffset()]
	switch {
	case members["at"] != nil:
		return "", 0, errors.New(`has "at" in its body, but each tick puts its own time there`)
	case !utf8.ValidString(text):
		return "", 0, errors.New("has a body that is not valid UTF-8")
	case len(members) == 0:
		return "", len(text), nil
	}
	var compact bytes.Buffer
	_ = json.Compact(&compact, []byte(text)) // it has just been decoded
	return escapeControls(compact.String()), len(text), nil
}

// escapeControls escapes the control characters that JSON allows in a string, because commands print a body to terminals.
func escapeControls(body string) string {
	var b strings.Builder
	for _, r := range body {
		if unicode.IsControl(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// newEntry makes an entry from the words in front of its body.
func newEntry(words []string, body string, start time.Time) (e Entry, err error) {
	e = Entry{Off: len(words) > 0 && strings.EqualFold(words[0], offWord), Body: body, Start: start}
	if e.Off {
		words = words[1:]
	}
	e.Times = strings.Clone(strings.Join(words, " ")) // a single word would keep the whole value in memory
	if e.times, err = parseTimes(e.Times); err != nil {
		return Entry{}, err
	}
	e.ID = Checksum(e.meaning + " " + body)
	return e, nil
}

// add appends an entry to the earlier ones, unless it repeats one of them.
func add(earlier []Entry, e Entry) ([]Entry, error) {
	if i := slices.IndexFunc(earlier, func(o Entry) bool { return o.ID == e.ID }); i >= 0 {
		if earlier[i].Off != e.Off {
			return nil, errors.New("is there twice, once off and once on")
		}
		return earlier, nil
	}
	// In a crontab a zone holds for all later lines, so its user would not expect UTC.
	followsZone := slices.ContainsFunc(earlier, func(o Entry) bool { return o.zone() != time.UTC })
	if followsZone && e.spec != nil && !e.zoned {
		return nil, errors.New("has no zone, but follows an entry with one: put its own in front, such as CRON_TZ=Europe/Berlin or CRON_TZ=UTC")
	}
	return append(earlier, e), nil
}
