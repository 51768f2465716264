package plaintext

import (
	"strings"
	"unicode/utf8"
)

// MaxError is the number of bytes that a node keeps of a worker's error.
const MaxError = 256

// IsCutError reports whether a node has cut a stored error for its length.
func IsCutError(text string) bool {
	return len(text) > MaxError-utf8.UTFMax && strings.HasSuffix(text, cutMark) // a cut splits no character
}
