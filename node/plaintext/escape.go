package plaintext

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// OneLine returns text with escapes, such as \n and \x1b, for the characters that would steer a terminal, end the line, or change the
// direction of writing, and for bytes that are not UTF-8.
func OneLine(text string) string { return escape(text, "") }

// Lines is like OneLine, but keeps newlines and tabs.
func Lines(text string) string { return escape(text, "\n\t") }

func escape(text, except string) string {
	var b strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		char := text[:size]
		if !utf8.ValidString(char) || steers(r) && !strings.Contains(except, char) {
			char = strings.Trim(strconv.QuoteToASCII(char), `"`)
		}
		b.WriteString(char)
		text = text[size:]
	}
	return b.String()
}

func steers(r rune) bool {
	return unicode.IsControl(r) || unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
