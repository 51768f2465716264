// Package names defines which topic and channel names are valid.
package names

import "strings"

const (
	maxLength = 64
	ephemeral = "#ephemeral"
)

// ValidTopic reports whether s may name a topic: 1 to 64 bytes of letters, digits, '.', '_' and '-',
// optionally followed by "#ephemeral", which counts in the 64.
func ValidTopic(s string) bool {
	if len(s) > maxLength {
		return false
	}
	s = strings.TrimSuffix(s, ephemeral)
	for i := range len(s) {
		if !allowed[s[i]] {
			return false
		}
	}
	return len(s) > 0
}

// ValidChannel reports whether s may name a channel. The same names are valid as for topics.
func ValidChannel(s string) bool { return ValidTopic(s) }

// Ephemeral reports whether s names a topic or channel that lives only as long as it is used and never touches the disk.
func Ephemeral(s string) bool { return strings.HasSuffix(s, ephemeral) }

// allowed is a table because names are checked on every publish.
var allowed = func() (t [256]bool) {
	for _, c := range []byte("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") {
		t[c] = true
	}
	return t
}()

// Tail reports whether a channel is that of a tail command: "tail", six digits and "#ephemeral", as stock nsq_tail names it too.
func Tail(channel string) bool {
	digits, prefixed := strings.CutPrefix(channel, "tail")
	digits, suffixed := strings.CutSuffix(digits, "#ephemeral")
	return prefixed && suffixed && len(digits) == 6 && strings.Trim(digits, "0123456789") == ""
}

// MaxJobID is the size in bytes of the longest id that a cancel may name.
const MaxJobID = 4096
