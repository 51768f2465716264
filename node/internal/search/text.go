package search

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// People search for what they see: JSON that we have indented, or a name whose letters a library has escaped. So a body
// matches if it has the text as it is, or if both agree in a normal form without escapes and without JSON's layout.

// textMatcher looks for a text in bodies.
type textMatcher struct {
	// literal is the text as it was typed, or in lower case with ignoreCase.
	literal    string
	ignoreCase bool

	// words holds the parts that every spelling of the text has. They rule out most bodies cheaply.
	words []string

	// keepsQuoting is set if an escaped quote differs from a plain one, so that a field does not match
	// JSON inside a string.
	keepsQuoting bool
	// padded is set if the text begins or ends with spaces that a body must really have.
	padded bool

	// inProse and inJSON hold the normal forms to look for in plain bodies and in JSON. There are
	// several, because a text does not say whether it begins inside a string, nor whether its
	// backslashes are escapes.
	inProse, inJSON []string
}

// position says what quotes, spaces and brackets mean at a point of a text.
type position int

const (
	inProse       position = iota // outside JSON they are characters like any other
	inString                      // inside a JSON string, a quote ends it
	betweenValues                 // between JSON's values, spaces are layout
)

const (
	spaces = " \t\r\n"

	// maxLayers is how many layers of escapes are undone, for JSON inside a string of JSON.
	maxLayers = 3
)

// A normal form has these bytes, which UTF-8 never has.
const (
	gap          = "\xff" // marks a place where JSON allows spaces
	escapedQuote = "\xfe" // stands for \" if keepsQuoting is set
)

// class is what a character may mean in JSON.
type class uint8

const (
	ordinary class = iota
	space
	separator
	quoting
)

var classes = [256]class{
	' ': space, '\t': space, '\r': space, '\n': space,
	'{': separator, '}': separator, '[': separator, ']': separator, ':': separator, ',': separator,
	'"': quoting, '\\': quoting,
}

func classOf(r rune) class {
	if r >= utf8.RuneSelf {
		return ordinary
	}
	return classes[r]
}

// fieldName matches the name of a JSON field with its colon, or the end of one at the start of a text.
// It does not match quotes in a sentence, as in: Get "http://shop": timeout.
var fieldName = regexp.MustCompile(`(^|(^|[{,])\s*")[^"]*"\s*:`)

// isPartOfJSON reports whether a text has a field, or is a whole string, list or object.
func isPartOfJSON(text string) bool {
	value := strings.Trim(text, spaces+",:")
	return fieldName.MatchString(text) || (strings.ContainsAny(value, `"[{`) && json.Valid([]byte(value)))
}

// splitPadding cuts off the spaces at a text's ends that a body must really have, so that " 404 " finds
// a word in a sentence and no number in JSON. The indentation and the end of a pasted line are layout,
// and stay in the middle part.
func splitPadding(text string) (before, middle, after string) {
	middle = strings.Trim(text, spaces)
	before, after, _ = strings.Cut(text, middle)
	isPasted := middle != "" && ((before != "" && before != " ") || fieldName.MatchString(middle))
	if isPasted {
		before, middle = "", before+middle
	}
	if strings.ContainsAny(after, "\r\n") && (isPasted || isPartOfJSON(middle)) {
		middle, after = middle+after, ""
	}
	return before, middle, after
}

// newTextMatcher computes the words and normal forms of a query's text, once for all bodies.
func newTextMatcher(q *Query) textMatcher {
	text := string(q.Text)
	m := textMatcher{literal: text, ignoreCase: q.IgnoreCase, keepsQuoting: q.OwnFields && (isPartOfJSON(text) || strings.Contains(text, `\"`))}
	if q.IgnoreCase {
		m.literal = strings.ToLower(text)
	}
	if !utf8.ValidString(text) { // such bytes have no other spelling
		return m
	}
	for run := range strings.FieldsFuncSeq(m.literal, func(r rune) bool { return r != '\\' && classOf(r) != ordinary }) {
		if word, _, _ := strings.Cut(run, `\`); word != "" {
			m.words = append(m.words, word)
		}
	}
	before, middle, after := splitPadding(text)
	m.padded = middle != text
	for _, unescape := range []bool{true, false} {
		formAt := func(start position) string { return before + m.normal(middle, start, unescape) + after }
		m.inProse = append(m.inProse, formAt(inProse))
		m.inJSON = append(m.inJSON, formAt(inString), formAt(betweenValues))
	}
	m.inJSON = slices.Compact(slices.Sorted(slices.Values(append(m.inJSON, m.inProse...))))
	m.inProse = slices.Compact(m.inProse)
	return m
}

// matches reports whether a body has the text in any spelling.
func (m *textMatcher) matches(body string) bool {
	if m.literal == "" {
		return true
	}
	stored := body
	if m.ignoreCase {
		stored = strings.ToLower(body)
	}
	if strings.Contains(stored, m.literal) {
		return true
	}
	for _, word := range m.words {
		isStored := len(word) < len(m.literal) && strings.Contains(stored, word)
		if !isStored && !m.escapesPartOf(body, word) {
			return false
		}
	}
	if !looksLikeJSON(body) {
		return m.hasNormalForm(body, inProse, m.inProse)
	}
	// Only the normal form of prose keeps the spaces between JSON's values.
	return m.hasNormalForm(body, betweenValues, m.inJSON) || (m.padded && m.hasNormalForm(body, inProse, m.inProse))
}

// escapesPartOf reports whether a body may have one of a word's characters as an escape, in any layer.
func (m *textMatcher) escapesPartOf(body, word string) bool {
	for {
		i := strings.IndexByte(body, '\\')
		if i < 0 {
			return false
		}
		r, size := readEscape(body[i:])
		hidesMore := utf16.IsSurrogate(r) || (r == '\\' && size > len(`\\`))
		if size > 0 && (hidesMore || strings.ContainsRune(word, m.fold(r))) {
			return true
		}
		body = body[i+1:]
	}
}

// hasNormalForm reports whether a body has one of the forms, under any number of layers of escapes.
func (m *textMatcher) hasNormalForm(body string, start position, forms []string) bool {
	for range maxLayers {
		body, start = m.normal(body, start, true), inProse
		if slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(body, form) }) {
			return true
		}
		if !strings.Contains(body, `\`) {
			break
		}
	}
	return false
}

func looksLikeJSON(body string) bool {
	start := strings.TrimLeft(body, spaces+"\ufeff")
	return start != "" && (start[0] == '{' || start[0] == '[') && utf8.ValidString(start)
}

// normal returns the normal form of a text that begins at a position. Between JSON's values, it has one gap for any
// spaces and on both sides of a separator. Within strings spaces count, so "a, b" does not find "a,b".
// No gap follows a colon, because no line begins there: an indented "404" does not find a field's value.
func (m *textMatcher) normal(text string, at position, unescape bool) string {
	out := make([]byte, 0, len(text)+len(text)/2)
	addGap := func() {
		if len(out) == 0 || out[len(out)-1] != gap[0] {
			out = append(out, gap...)
		}
	}
	for text != "" {
		if c := text[0]; classes[c] == ordinary && !m.ignoreCase { // most bytes, which stay as they are
			out, text = append(out, c), text[1:]
			continue
		}
		r, size := utf8.DecodeRuneInString(text)
		isQuote := r == '"'
		if r == '\\' && unescape {
			if escaped, n := readEscapedRune(text); n > 0 {
				r, size = escaped, n
			}
		}
		switch {
		case r == utf8.RuneError && size == 1: // a byte that is not UTF-8
			out = append(out, text[0])
		case r == '"' && !isQuote && m.keepsQuoting:
			out = append(out, escapedQuote...)
		case at == betweenValues && r == ':':
			addGap()
			out = append(out, ':')
			size = len(text) - len(strings.TrimLeft(text[size:], spaces))
		case at == betweenValues && classOf(r) == space:
			addGap()
		case at == betweenValues && classOf(r) == separator:
			addGap()
			out = append(out, byte(r), gap[0])
		default:
			out = utf8.AppendRune(out, m.fold(r))
		}
		if isQuote && at == inString {
			at = betweenValues
		} else if isQuote && at == betweenValues {
			at = inString
		}
		text = text[size:]
	}
	return string(out)
}

// fold returns r in lower case if the search ignores case.
func (m *textMatcher) fold(r rune) rune {
	if m.ignoreCase {
		return unicode.ToLower(r)
	}
	return r
}

// readEscapedRune is like readEscape, but joins a pair of surrogates, and takes a single one for no escape.
func readEscapedRune(text string) (r rune, size int) {
	r, size = readEscape(text)
	if !utf16.IsSurrogate(r) {
		return r, size
	}
	low, more := readEscape(text[size:])
	if r = utf16.DecodeRune(r, low); r == utf8.RuneError {
		return 0, 0
	}
	return r, size + more
}

// readEscape reads the escape that a text begins with: one of JSON, or one of Go, as we print invisible characters. The
// size is 0 if there is none.
func readEscape(text string) (r rune, size int) {
	if len(text) < 2 || text[0] != '\\' {
		return 0, 0
	}
	var highest uint64
	switch text[1] {
	case 'x':
		size, highest = len(`\x1b`), unicode.MaxASCII
	case 'u':
		size, highest = len(`\u200b`), unicode.MaxRune
	case 'U':
		size, highest = len(`\U000e0001`), unicode.MaxRune
	default:
		if i := strings.IndexByte(`"\/abfnrtv`, text[1]); i >= 0 {
			return rune("\"\\/\a\b\f\n\r\t\v"[i]), 2
		}
		return 0, 0
	}
	if len(text) < size {
		return 0, 0
	}
	code, err := strconv.ParseUint(text[2:size], 16, 32)
	if err != nil || code > highest {
		return 0, 0
	}
	return rune(code), size
}
