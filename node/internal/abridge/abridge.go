// Package abridge shortens a trace to its beginning and its end. Python names the cause last, and most
// other languages first. It is apart from package traces, because the Go client needs it too.
package abridge

import (
	"bytes"
	"io"
	"strings"
	"unicode/utf8"
)

// mark stands for the middle. Its indent makes it a part of the stack frame before it, so that
// errtext.BriefError does not take it for the cause.
const mark = "\n          [... the middle is left out ...]\n"

// longLine is how many bytes each part may lose in order to have only whole lines.
const longLine = 256

// Text returns text in at most limit bytes, which must be 1,000 or more. It splits no character.
func Text(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	half := (limit - len(mark)) / 2
	end, start := half, len(text)-half
	if i := strings.LastIndexByte(text[:end], '\n'); i >= end-longLine {
		end = i
	}
	if i := strings.IndexByte(text[start:start+longLine], '\n'); i >= 0 {
		start += i + 1
	}
	for range utf8.UTFMax - 1 {
		if !utf8.RuneStart(text[end]) {
			end--
		}
		if !utf8.RuneStart(text[start]) {
			start++
		}
	}
	return text[:end] + mark + text[start:]
}

// Read is Text for all that r has. Its memory depends on limit, and not on the length of the text.
func Read(r io.Reader, limit int) (string, error) {
	var kept bytes.Buffer
	for {
		n, err := kept.ReadFrom(io.LimitReader(r, int64(limit/2)))
		if err != nil || n == 0 {
			return Text(kept.String(), limit), err
		}
		if excess := kept.Len() - (limit + 1); excess > 0 { // one byte too many makes Text cut out the seam
			secondHalf := kept.Bytes()[limit/2:]
			copy(secondHalf, secondHalf[excess:])
			kept.Truncate(limit + 1)
		}
	}
}
