// Package errtext shortens the errors of workers, masks their passwords, and groups those that differ only in ids.
package errtext

import (
	"strings"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// MaxError is the number of bytes that a node keeps of a worker's error.
const MaxError = 256

// IsCutError reports whether a node has cut a stored error for its length.
func IsCutError(text string) bool {
	return len(text) > MaxError-utf8.UTFMax && strings.HasSuffix(text, safetext.CutMark) // a cut splits no character
}

// LooksCut reports whether a stored error probably lacks its end. Unlike IsCutError, it includes
// those that a worker has cut: at MaxError, or within a long query.
func LooksCut(text string) bool {
	return IsCutError(text) || len(text) == MaxError || strings.HasSuffix(text, "?"+safetext.CutMark)
}

// BriefError returns a worker's error as a node keeps it: on one line, within MaxError, and without
// passwords. A second call changes nothing.
func BriefError(text string) string {
	return WithoutPasswords(shortenError(WithoutPasswords(text))) // a cut can leave what looks like a password
}

// shortenError is Brief with the limit MaxError. In a longer text it first moves the stack frames to
// the end and leaves out the long queries of URLs, because the cause often follows those.
//
// The rule is narrow on purpose. Most errors name their cause early, so cutting out their middle
// loses more causes than it wins.
func shortenError(text string) string {
	if len(text) <= MaxError {
		return safetext.Brief(text, MaxError)
	}
	lineEnd := "\n"
	if !strings.Contains(text, lineEnd) { // a REQ is one line, and has escapes instead
		lineEnd = `\n`
	}
	var trace stackTrace
	var others, frames []byte
	for line := range strings.SplitSeq(text, lineEnd) {
		if trace.isInFrame(line) {
			frames = appendLine(frames, line)
		} else {
			others = appendLine(others, withoutLongQueries(line))
		}
		if len(others) >= 2*MaxError { // no later line can change the result
			break
		}
	}
	return safetext.Brief(strings.TrimPrefix(string(others)+string(frames), "\n"), MaxError)
}

// appendLine appends a line break and a line, until b has well more than Brief will read.
func appendLine(b []byte, line string) []byte {
	room := 2*MaxError - len(b)
	if room <= 0 {
		return b
	}
	return append(append(b, '\n'), line[:min(len(line), room)]...)
}

// stackTrace finds the frames among the lines of an error. A frame is an indented line that begins
// with "at" (Java, JavaScript), "File" (Python) or "from" (Ruby), and the deeper lines below it.
type stackTrace struct {
	// frameIndent is the indent of the current frame's first line, or 0 outside a frame.
	frameIndent int
}

// isInFrame reads the next line, and reports whether it belongs to a frame.
func (s *stackTrace) isInFrame(line string) bool {
	rest := strings.TrimLeft(line, " \t")
	indent := len(line) - len(rest)
	switch word, _, _ := strings.Cut(rest, " "); {
	case s.frameIndent > 0 && indent > s.frameIndent: // Python quotes the code of a frame
	case word == "at", word == "File", word == "from":
		s.frameIndent = indent
	default:
		s.frameIndent = 0
	}
	return s.frameIndent > 0
}

const (
	// longQuery is the length in bytes from which the query of a URL is left out.
	longQuery = 100

	queryCharacters = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz_%&=.+/~-"
)

// withoutLongQueries replaces each long query with safetext.CutMark.
func withoutLongQueries(line string) string {
	if len(line) <= longQuery {
		return line
	}
	var b strings.Builder
	for part := range strings.SplitAfterSeq(line, "?") {
		rest, followsQuestionMark := strings.TrimLeft(part, queryCharacters), b.Len() > 0
		if followsQuestionMark && len(part)-len(rest) >= longQuery {
			part = safetext.CutMark + rest
		}
		b.WriteString(part)
	}
	return b.String()
}
