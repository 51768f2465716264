package field

import (
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Comparison is a set of results, because a JSON list has one for each element.
type Comparison uint8

const (
	Listed       Comparison = 1 << iota // it equals one of the values
	Unlisted                            // it certainly equals none
	Incomparable                        // it is missing, null, an object, an empty list or malformed
)

// Compare reports whether the field of a body is among a filter's values, which are separated by newlines. JSON numbers
// are compared numerically, and an array that is not itself listed yields the union of its elements' results.
func (f Field) Compare(body, values string) Comparison {
	if f.kind != pointer {
		value, found := f.Of(body)
		if !found {
			return Incomparable
		}
		return compareText(value, values)
	}
	value := locate(body, f.path)
	if !startsWith(value, '[') || compareText(value, values) == Listed {
		return compareValue(value, values)
	}
	var all Comparison
	for rest := value; ; {
		value, rest = cutValue(skipSpace(rest[1:]))
		all |= compareValue(value, values)
		rest = skipSpace(rest)
		if rest == "]" {
			return all
		}
		if !startsWith(rest, ',') {
			return all | Incomparable
		}
	}
}

// Ambiguous reports whether another program may read another value for the field: the body has one of its names twice, is cut off, or goes
// on after its first JSON value. It reads the whole body.
func (f Field) Ambiguous(body string) bool {
	if f.kind != pointer {
		return false
	}
	text, rest := cutValue(jsonOf(body))
	if text == "" || skipSpace(rest) != "" {
		return true
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(f.path, endOfName), endOfName) {
		inObject := startsWith(text, '{')
		text, rest = cutValue(child(text, name))
		rest = skipSpace(rest)
		if inObject && startsWith(rest, ',') && member(rest, name) != "" {
			return true
		}
	}
	return false
}

func compareText(text, values string) Comparison {
	for value := range strings.SplitSeq(values, "\n") {
		if text == value {
			return Listed
		}
	}
	return Unlisted
}

func compareValue(value, values string) Comparison {
	switch {
	case value == "" || value == "null":
		return Incomparable
	case startsWith(value, '"'):
		return compareString(value, values)
	case compareText(value, values) == Listed:
		return Listed
	case value == "true" || value == "false":
		return compareText(value, strings.ToLower(values))
	}
	return compareNumber(value, values)
}

func compareString(quoted, values string) Comparison {
	text, ok := unquote(quoted)
	result := compareText(text, values)
	if !ok || (result == Unlisted && strings.ContainsRune(text, utf8.RuneError)) { // it may be a listed one in another encoding
		return Incomparable
	}
	return result
}

// exactBelow is where floating point begins to skip whole numbers.
const exactBelow = 1 << 53

// compareNumber compares a number with the values numerically. The caller has found no value with the same spelling.
// From exactBelow on, different numbers can parse to the same float. Two integers then count as different, while a
// number with a fraction or an exponent may have been rounded, and so is Incomparable.
func compareNumber(text, values string) Comparison {
	number, ok := parseNumber(text)
	if !ok {
		return Incomparable
	}
	result := Unlisted
	for value := range strings.SplitSeq(values, "\n") {
		other, ok := parseNumber(value)
		switch {
		case !ok || other != number:
		case math.Abs(number) < exactBelow:
			return Listed
		case strings.ContainsAny(text, ".eE") || strings.ContainsAny(value, ".eE"):
			result = Incomparable
		}
	}
	return result
}

// parseNumber reads a decimal number. ParseFloat alone would also take words such as NaN.
func parseNumber(text string) (float64, bool) {
	if strings.Trim(text, "0123456789+-.eE") != "" {
		return 0, false
	}
	number, err := strconv.ParseFloat(text, 64)
	return number, err == nil
}
