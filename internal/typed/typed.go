// Package typed reads values as people type them: durations, sizes, counts, switches, words and times. Policies, options, config files,
// forms and HTTP arguments all use it, so a value means the same everywhere.
//
// Letter case and surrounding spaces do not matter. A text with two possible meanings is refused, and so is one that overflows. An error
// continues a sentence that the caller begins with the name and the text: `retain: "1M"` + ` is ambiguous: ...`.
package typed

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrAmbiguous is wrapped by the error for a text with two possible meanings.
var ErrAmbiguous = errors.New("is ambiguous")

func ambiguous(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrAmbiguous, fmt.Sprintf(format, args...))
}

// maxLength is the length of the longest text that is read. It bounds the work that a number can cause.
const maxLength = 100

// tidy trims a text and replaces each run of spaces, including those that do not break, with one space. It returns "" for a text that is
// too long.
func tidy(text string) string {
	if len(text) > maxLength {
		return ""
	}
	return strings.Join(strings.Fields(text), " ")
}

// Name returns the usual spelling of a name or word: in lower case, with hyphens for underscores and spaces.
func Name(text string) string {
	return hyphens.Replace(strings.ToLower(strings.Join(strings.Fields(text), " ")))
}

var hyphens = strings.NewReplacer("_", "-", " ", "-")

// Word returns the one of words that text spells.
func Word(text string, words ...string) (string, error) {
	name := Name(text)
	if i := slices.IndexFunc(words, func(word string) bool { return Name(word) == name }); i >= 0 {
		return words[i], nil
	}
	last := len(words) - 1
	if last == 0 {
		return "", errors.New("must be " + words[0])
	}
	return "", errors.New("must be " + strings.Join(words[:last], ", ") + " or " + words[last])
}

// Switch reads true or false, on or off, yes or no, and the like.
func Switch(text string) (bool, error) {
	switch Name(text) {
	case "true", "t", "1", "on", "yes", "y", "enable", "enabled":
		return true, nil
	case "false", "f", "0", "off", "no", "n", "disable", "disabled":
		return false, nil
	}
	return false, errors.New("must be true or false")
}
