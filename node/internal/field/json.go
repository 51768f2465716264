package field

import (
	"strconv"
	"strings"
)

// These functions take JSON text and return the rest of it. They return "" for text that they cannot read, in which nothing is found. None
// of them recurses, and together they read each byte once, so a body costs at most its length.

// jsonOf returns a body from its first value on. .NET and Windows tools put a byte-order mark before that.
func jsonOf(body string) string { return skipSpace(strings.TrimPrefix(body, "\ufeff")) }

// locate returns the JSON of the value at a path.
func locate(body, path string) string {
	text := jsonOf(body)
	for path != "" {
		var name string
		name, path, _ = strings.Cut(path, endOfName)
		text = child(text, name)
	}
	value, _ := cutValue(text)
	return value
}

// child returns the rest of the text, starting at the value that an object or array has under a name or index.
func child(text, name string) string {
	switch {
	case startsWith(text, '{'):
		return member(text, name)
	case startsWith(text, '['):
		return element(text, name)
	}
	return ""
}

// find returns the value at a path, unquoted if it is a string, and whether there is one. A null counts as missing.
func find(text, path string) (string, bool) {
	value := locate(text, path)
	if startsWith(value, '"') {
		return unquote(value)
	}
	if value == "" || value == "null" {
		return "", false
	}
	return value, true
}

// member returns the rest of the text, starting at the value of an object's member, or "" if it has none of that name.
func member(text, name string) string {
	for more := true; more; more = startsWith(text, ',') {
		quoted, rest := cutString(skipSpace(text[1:]))
		if rest = skipSpace(rest); !startsWith(rest, ':') {
			return ""
		}
		rest = skipSpace(rest[1:])
		if found, ok := unquote(quoted); ok && found == name {
			return rest
		}
		_, text = cutValue(rest)
		text = skipSpace(text)
	}
	return ""
}

// element returns the rest of the text, starting at an array's element, or "" if it has none at that index.
func element(text, index string) string {
	if !isDigits(index) || (index[0] == '0' && len(index) > 1) { // as RFC 6901 says; an error of Atoi would allocate
		return ""
	}
	n, err := strconv.Atoi(index)
	if err != nil {
		return ""
	}
	for ; n > 0; n-- {
		_, text = cutValue(skipSpace(text[1:]))
		if text = skipSpace(text); !startsWith(text, ',') {
			return ""
		}
	}
	return skipSpace(text[1:])
}

// cutValue splits text after its first value, which is inside an object or an array.
func cutValue(text string) (value, rest string) {
	switch {
	case startsWith(text, '"'):
		return cutString(text)
	case startsWith(text, '{'), startsWith(text, '['):
		return cutNested(text)
	}
	for i := range len(text) {
		if b := text[i]; b == ',' || b == '}' || b == ']' || isSpace(b) {
			return text[:i], text[i:]
		}
	}
	return "", "" // the body ends here, perhaps in the middle of a number
}

// cutNested splits text after the object or array that it begins with.
func cutNested(text string) (value, rest string) {
	depth := 0
	for rest = text; rest != ""; {
		switch rest[0] {
		case '"':
			_, rest = cutString(rest)
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		if rest = rest[1:]; depth == 0 {
			return text[:len(text)-len(rest)], rest
		}
	}
	return "", ""
}

// cutString splits text after the string that it begins with.
func cutString(text string) (quoted, rest string) {
	if !startsWith(text, '"') {
		return "", ""
	}
	for end := 1; ; {
		i := strings.IndexByte(text[end:], '"')
		if i < 0 {
			return "", ""
		}
		end += i + 1
		backslashes := 0
		for text[end-2-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return text[:end], text[end:]
		}
	}
}

func startsWith(text string, b byte) bool { return text != "" && text[0] == b }

func isSpace(b byte) bool { return b == ' ' || b == '\n' || b == '\t' || b == '\r' }

func skipSpace(text string) string {
	for text != "" && isSpace(text[0]) {
		text = text[1:]
	}
	return text
}
