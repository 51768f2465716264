package admin

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// Bodies, and the names that clients give themselves, may hold anything. These functions make them safe for pages and terminals alike.

// OneLine returns text with escapes, such as \n and \x1b, for the characters that would steer a terminal, end the line, or change the
// direction of writing.
func OneLine(text string) string { return safetext.OneLine(text) }

// The formats of FormatBody besides the empty one, which indents JSON.
const (
	AsText = "text"
	AsHex  = "hex"
)

// IsText reports whether a body is meant to be read as text.
func IsText(body []byte) bool { return utf8.Valid(body) && !bytes.ContainsRune(body, 0) }

// FormatBody returns a body for people: JSON indented, other text with escapes, and anything else as a hex dump.
func FormatBody(body []byte, as string) string {
	if as == AsHex || !IsText(body) {
		return strings.TrimSuffix(hex.Dump(body), "\n")
	}
	text := bytes.TrimPrefix(body, []byte("\ufeff"))
	var indented bytes.Buffer
	indented.Write(body[:len(body)-len(text)]) // the mark stays visible, because a consumer may fail on it
	if as != AsText && nesting(body) <= maxNesting && json.Indent(&indented, bytes.TrimSpace(text), "", "  ") == nil {
		body = indented.Bytes()
	}
	return safetext.Lines(string(body))
}

// maxNesting limits the JSON that is indented: 20 KB of brackets would become 200 MB.
const maxNesting = 20

// nesting returns how deep the brackets of JSON go.
func nesting(text []byte) (deepest int) {
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[' || c == '{':
			depth++
			deepest = max(deepest, depth)
		case c == ']' || c == '}':
			depth--
		}
	}
	return deepest
}
