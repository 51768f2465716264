package errtext

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// beforeCodes are the words after which a number says what went wrong, and not to whom.
var beforeCodes = []string{"status", "code", "statuscode", "status_code", "http", "error", "errno", "sqlstate"}

// wordsOfCutText is how many words stand for a text that Brief has cut. Where it ends depends on the lengths of its ids.
const wordsOfCutText = 16

// WithoutIDs returns a key that is equal for error texts that differ only in their ids. An id is a word with a digit or
// an @, unless it is a code, as in "status 503".
func WithoutIDs(text string) string {
	words := make([]string, 0, wordsOfCutText)
	EachWordWithoutIDs(text, func(word string) { words = append(words, word) })
	if strings.HasSuffix(text, safetext.CutMark) {
		words = words[:min(len(words), wordsOfCutText)]
	}
	return strings.Join(words, " ")
}

// ErrorKey returns a key that is equal for the failures that share a row of a channel's latest errors.
func ErrorKey(reason, text string) string { return reason + ": " + WithoutIDs(text) }

// EachWordWithoutIDs calls f for each of the Words of a text, with "#" in place of an id. It allocates
// nothing for ASCII, because a node reads each trace with it.
func EachWordWithoutIDs(text string, f func(word string)) {
	var last, secondLast string
	for i := 0; i < len(text); {
		start, end, seen := i, i, charClass(0)
		for i < len(text) {
			class, size := classOfByte[text[i]], 1
			if class == multibyte {
				class, size = classOfRune(text[i:])
			}
			i += size
			if class == 0 {
				break
			}
			end, seen = i, seen|class
		}
		if seen == 0 {
			continue
		}
		word := text[start:end]
		switch {
		case seen&inID == 0 || announcesCode(secondLast, last):
		case seen&multibyte == 0:
			word = "#"
		default:
			word = "#" + strings.Map(keepUnspaced, word)
		}
		f(word)
		secondLast, last = last, word
	}
}

// charClass is 0 for a character between words.
type charClass uint8

const (
	inWord charClass = 1 << iota
	inID
	multibyte
)

var classOfByte = func() (classes [256]charClass) {
	for c := range rune(len(classes)) {
		switch {
		case c >= utf8.RuneSelf:
			classes[c] = multibyte
		case MayBeID(string(c)):
			classes[c] = inID
		case !separatesWords(c):
			classes[c] = inWord
		}
	}
	return classes
}()

// classOfRune reads the first character of text, which is not ASCII.
func classOfRune(text string) (_ charClass, size int) {
	r, size := utf8.DecodeRuneInString(text)
	if separatesWords(r) {
		return 0, size
	}
	return multibyte, size
}

// Words splits an error text into words. A mail address or a UUID is one word.
func Words(text string) []string { return strings.FieldsFunc(text, separatesWords) }

func separatesWords(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.+@", r)
}

// MayBeID reports whether a word has a digit or an @.
func MayBeID(word string) bool { return strings.ContainsAny(word, "0123456789@") }

// announcesCode reports whether the word after these two is a code.
func announcesCode(secondLast, last string) bool {
	if last == "answers" { // to-http reports "POST answers 503"
		return secondLast == "POST" || secondLast == "GET"
	}
	return slices.ContainsFunc(beforeCodes, func(word string) bool { return len(word) == len(last) && strings.EqualFold(word, last) })
}

// keepUnspaced is a mapping for strings.Map that keeps only the scripts which are written without spaces. In those, a
// word with a digit may be a whole sentence.
func keepUnspaced(r rune) rune {
	if r > unicode.MaxASCII && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai) {
		return r
	}
	return -1
}
