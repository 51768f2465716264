// Package safetext makes the text of strangers safe to show, in terminals, logs and pages.
package safetext

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// OneLine returns text with escapes, such as \n and \x1b, for the characters that would steer a terminal, end the line, or change the
// direction of writing, for invisible ones, and for bytes that are not UTF-8.
func OneLine(text string) string { return escape(text, "") }

// Lines is like OneLine, but keeps newlines and tabs.
func Lines(text string) string { return escape(text, "\n\t") }

// escape replaces invalid, invisible and control characters with Go escapes, but keeps the control characters in
// except.
func escape(text, except string) string {
	if plainPrefix(text, except) == len(text) {
		return text
	}
	var b strings.Builder
	b.Grow(len(text))
	var before rune
	for text != "" {
		if n := plainPrefix(text, except); n > 0 {
			b.WriteString(text[:n])
			before, text = rune(text[n-1]), text[n:]
			continue
		}
		r, size := utf8.DecodeRuneInString(text)
		char := text[:size]
		if !utf8.ValidString(char) || isInvisible(r, before) || controlsLayout(r) {
			char = strings.Trim(strconv.QuoteToASCII(char), `"`)
		}
		b.WriteString(char)
		before, _ = utf8.DecodeLastRuneInString(char) // as it is written, because a joiner cannot shape an escape
		text = text[size:]
	}
	return b.String()
}

// plainPrefix returns how many bytes at the beginning of text are printable ASCII, or in except.
func plainPrefix(text, except string) int {
	for i := range len(text) {
		if c := text[i]; (c < ' ' || c > '~') && strings.IndexByte(except, c) < 0 {
			return i
		}
	}
	return len(text)
}

func controlsLayout(r rune) bool {
	return unicode.IsControl(r) || unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// isInvisible reports whether a character has no shape, so that two different texts look the same. A joiner or variation selector that shapes the
// character before it, as in emoji and Persian, is a part of that character.
func isInvisible(r, before rune) bool {
	switch {
	case r < utf8.RuneSelf:
		return false
	case unicode.Is(unicode.Join_Control, r):
		return before < utf8.RuneSelf || !unicode.IsPrint(before)
	case unicode.Is(unicode.Variation_Selector, r):
		return before < utf8.RuneSelf || !unicode.IsPrint(before) || unicode.Is(unicode.Variation_Selector, before)
	}
	return unicode.In(r, unicode.Cf, unicode.Other_Default_Ignorable_Code_Point)
}

// CutMark stands for the part of a text that is left out.
const CutMark = "..."

// Brief is OneLine in at most limit bytes, of which the last three are "..." if text was cut. Its cost does not grow with the length of
// text, and a second call changes nothing.
func Brief(text string, limit int) string {
	line := OneLine(text[:min(len(text), limit+utf8.UTFMax)])
	if len(line) <= limit {
		return line
	}
	end := limit - len(CutMark)
	for end > 0 && !utf8.RuneStart(line[end]) {
		end--
	}
	return line[:end] + CutMark
}
