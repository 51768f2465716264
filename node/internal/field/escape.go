package field

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// unquote returns the content of a string. It allocates only if there are escapes.
//
// encoding/json would turn all invalid bytes and all lone surrogates into U+FFFD, and so make different ids equal. Here they stay invalid.
func unquote(quoted string) (string, bool) {
	rest := quoted[1 : len(quoted)-1]
	if strings.IndexByte(rest, '\\') < 0 {
		return rest, true
	}
	content := make([]byte, 0, len(rest))
	for {
		i := strings.IndexByte(rest, '\\')
		if i < 0 {
			return string(append(content, rest...)), true
		}
		r, after, ok := cutEscape(rest[i:])
		if !ok {
			return "", false
		}
		content = append(content, rest[:i]...)
		low, afterPair, _ := cutEscape(after)
		switch pair := utf16.DecodeRune(r, low); {
		case pair != utf8.RuneError:
			content, rest = utf8.AppendRune(content, pair), afterPair
		case utf16.IsSurrogate(r): // encoded by hand, because AppendRune would replace it
			content, rest = append(content, 0xed, 0x80|byte(r>>6)&0x3f, 0x80|byte(r)&0x3f), after
		default:
			content, rest = utf8.AppendRune(content, r), after
		}
	}
}

// cutEscape reads the escape that text begins with.
func cutEscape(text string) (r rune, rest string, ok bool) {
	if len(text) < 2 || text[0] != '\\' {
		return 0, "", false
	}
	if i := strings.IndexByte(`"\/bfnrt`, text[1]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), text[2:], true
	}
	if len(text) < 6 || text[1] != 'u' {
		return 0, "", false
	}
	code, err := strconv.ParseUint(text[2:6], 16, 16)
	return rune(code), text[6:], err == nil
}
