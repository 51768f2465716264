package field

import (
	"slices"
	"strconv"
	"strings"
)

// Presence says how well a value tells one message from another. Typed languages write something for a field that was never set.
type Presence uint8

const (
	Missing Presence = iota // the body lacks the field, or it is null
	Blank                   // it names nothing: "", {}, [], the nil UUID or the zero time
	Zero                    // 0, false or zero bytes, which may be meant or unset
	Set
)

// Given reports whether a field has a usable value. 0 and false count, but a missing or blank value such as "" does
// not.
func (p Presence) Given() bool { return p >= Zero }

const (
	nilUUID  = "00000000-0000-0000-0000-000000000000"
	zeroTime = "0001-01-01T00:00:00Z"

	maxDepth = 8  // of nested values that get a normal form; each level reads them once more
	maxZeros = 32 // that the normal form of a number writes out
)

// Value returns the key or id in a body, normalized so that 7, 7.0 and "7" are equal, and escapes, spaces and member
// order do not count. A composite field is missing, blank or zero if any of its parts is. But beside a part that is
// set, an empty list or object is a value like any other, as the arguments of a call without any are.
//
// The value may share the body's memory.
func (f Field) Value(body string) (string, Presence) {
	value, presence := f.value(body)
	if presence != Missing || !f.Several() { // "/a,/b" is first tried as one pointer, into a member "a,"
		return value, presence
	}
	joined, least, most := make([]byte, 0, 128), Set, Blank
	hasEmpty := false
	for _, p := range f.several.Value() {
		if p.kind == none { // the unused rest of a fixed array
			break
		}
		value, presence = p.value(body)
		if presence == Missing {
			return "", Missing
		}
		joined = append(strconv.AppendQuote(joined, value), ',')
		most = max(most, presence)
		if presence != Blank || !isEmptyCollection(value) {
			least = min(least, presence)
		} else {
			hasEmpty = true
		}
	}
	if hasEmpty && most != Set {
		least = Blank
	}
	return string(joined[:len(joined)-1]), least
}

func isEmptyCollection(value string) bool { return value == "{}" || value == "[]" }

// JobID is like Value for the field of replace, where only an id that is Set replaces others. If publishers are required
// to send the field, a part that is 0 counts as meant, unless all parts are.
func (f Field) JobID(body string, required bool) (string, Presence) {
	id, presence := f.Value(body)
	if presence != Zero || !required {
		return id, presence
	}
	for _, p := range f.parts() {
		if _, ofPart := p.value(body); ofPart == Set {
			return id, Set
		}
	}
	return id, Zero
}

// value returns one part of a key or id, and whether it looks set. A range of zero bytes counts like the number 0.
func (p part) value(body string) (string, Presence) {
	if p.kind == pointer {
		return valueOf(locate(body, p.path))
	}
	value, found := p.rawValue(body)
	switch {
	case !found:
		return "", Missing
	case p.kind == byteRange && strings.Trim(value, "\x00") == "":
		return value, Zero
	}
	return value, Set
}

// valueOf normalizes a JSON value for use as a key or id, and says whether it looks like the default of an unset field.
func valueOf(text string) (string, Presence) {
	if startsWith(text, '"') {
		content, ok := unquote(text)
		switch {
		case !ok:
			return "", Missing
		case content == "" || content == nilUUID || content == zeroTime:
			return content, Blank
		}
		return content, Set
	}
	text = normal(text, maxDepth)
	switch text {
	case "", "null":
		return "", Missing
	case "{}", "[]":
		return text, Blank
	case "0", "false":
		return text, Zero
	}
	return text, Set
}

// normal returns the same text for equal JSON values. What is malformed or nested beyond depth stays as it is.
func normal(text string, depth int) string {
	switch {
	case startsWith(text, '"'):
		if content, ok := unquote(text); ok {
			return strconv.Quote(content)
		}
	case !startsWith(text, '{') && !startsWith(text, '['):
		return normalNumber(text)
	case depth > 0:
		return normalNested(text, depth-1)
	}
	return text
}

// normalNested returns an object or array with normal values, sorted members and no spaces. Malformed text stays as it is.
func normalNested(text string, depth int) string {
	var items []string
	isObject := text[0] == '{'
	rest := skipSpace(text[1:])
	for len(rest) > 1 { // until only the closing bracket is left
		var name, value string
		if isObject {
			name, rest = cutString(rest)
			rest = skipSpace(rest)
			if !startsWith(rest, ':') {
				return text
			}
			name, rest = normal(name, depth)+":", skipSpace(rest[1:])
		}
		value, rest = cutValue(rest)
		if value == "" {
			return text
		}
		items = append(items, name+normal(value, depth))
		rest = skipSpace(strings.TrimPrefix(skipSpace(rest), ","))
	}
	if isObject {
		slices.Sort(items)
	}
	return text[:1] + strings.Join(items, ",") + rest
}

// normalNumber returns one spelling for equal numbers. It works on the digits, as floating point would merge long ids.
func normalNumber(text string) string {
	if isDigits(text) && len(text) <= maxZeros { // a plain integer, too short to get an exponent below
		return text
	}
	unsigned := strings.TrimPrefix(text, "-")
	sign := text[:len(text)-len(unsigned)]
	mantissa, power, hasPower := strings.Cut(strings.ToLower(unsigned), "e")
	whole, fraction, hasFraction := strings.Cut(mantissa, ".")
	if !hasPower {
		power = "0"
	}
	exponent, err := strconv.ParseInt(power, 10, 24) // 24 bits, so that the sums below cannot overflow
	if err != nil || !isDigits(whole) || (hasFraction && !isDigits(fraction)) {
		return text
	}
	digits := strings.TrimLeft(whole+fraction, "0")
	point := len(digits) - len(fraction) + int(exponent) // digits before the decimal point
	digits = strings.TrimRight(digits, "0")
	switch {
	case digits == "":
		return "0"
	case point > len(digits)+maxZeros || point < -maxZeros:
		return sign + digits + "e" + strconv.Itoa(point-len(digits))
	case point >= len(digits):
		return sign + digits + strings.Repeat("0", point-len(digits))
	case point > 0:
		return sign + digits[:point] + "." + digits[point:]
	}
	return sign + "0." + strings.Repeat("0", -point) + digits
}

func isDigits(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r < '0' || r > '9' })
}
