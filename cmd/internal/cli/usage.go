package cli

import (
	"slices"
	"strings"
)

// Usage lists the valid non-flag arguments of a command, parsed from the usage lines of its manual. Help, argument checks and shell
// completion are all derived from those lines.
type Usage []form

// form is a usage line. A lower-case word is a literal, an upper-case word is a value, [X] is optional, and X... may be repeated.
type form struct {
	words []string
	text  string // the whole line
}

// UsageOf reads the lines "usage: nsqmesh NAME WORDS   what it does" of a manual, without the flags in them.
func UsageOf(name, manual string) (u Usage) {
	_, text, _ := strings.Cut(manual, "usage: ")
	text, _, _ = strings.Cut(text, "\n\n")
	for line := range strings.Lines(text) {
		text, _, _ := strings.Cut(strings.TrimSpace(line), "  ")
		line, found := strings.CutPrefix(text, "nsqmesh "+name)
		if !found {
			continue // a continued explanation
		}
		words := strings.Fields(line)
		u = append(u, form{text: text, words: slices.DeleteFunc(words, func(w string) bool {
			return w == "[options]" || strings.HasPrefix(strings.TrimPrefix(w, "["), "-")
		})})
	}
	return u
}

// stripMarkers strips the brackets and dots from a word of a usage line.
func stripMarkers(word string) string { return strings.Trim(word, "[].") }

// isVerb reports whether a word of a usage line is a literal such as "create", unlike TOPIC or "bash|zsh".
func isVerb(word string) bool { return word == strings.ToLower(word) && !strings.Contains(word, "|") }

// matchesPrefix reports whether words match the beginning of a usage line.
func matchesPrefix(line, words []string) bool {
	for i, w := range words {
		if i >= len(line) {
			return len(line) > 0 && strings.Contains(line[len(line)-1], "...")
		}
		if isVerb(line[i]) && line[i] != w {
			return false
		}
	}
	return true
}

// Next returns the words of the usage lines that may follow words, such as "create", "TOPIC" or "bash|zsh|fish".
func (u Usage) Next(words []string) (all []string) {
	for _, form := range u {
		line := form.words
		if len(line) > 0 && matchesPrefix(line, words) {
			at := min(len(words), len(line)-1)
			repeats := strings.Contains(line[at], "...")
			if len(words) < len(line) || repeats {
				all = append(all, stripMarkers(line[at]))
			}
		}
	}
	return all
}

// misuse returns a UsageError with the usage lines that may begin with the given words.
func (u Usage) misuse(words ...string) error {
	var lines []string
	for _, form := range u {
		if matchesPrefix(form.words, words) {
			lines = append(lines, form.text)
		}
	}
	return WrongUsage("usage: %s", strings.Join(lines, " or "))
}

// check compares the arguments with the usage lines. It returns a UsageError for an unknown verb and, if countWords is
// set, for too many or too few arguments.
func (u Usage) check(words []string, countWords bool) error {
	var verbs []string
	for _, form := range u {
		line := form.words
		if len(line) > 0 && isVerb(line[0]) {
			verbs = append(verbs, line[0])
			if len(words) == 0 || line[0] != words[0] {
				continue
			}
		}
		required := slices.DeleteFunc(slices.Clone(line), func(w string) bool { return w[0] == '[' })
		if !countWords || (len(words) >= len(required) && matchesPrefix(line, words)) {
			return nil
		}
	}
	known := strings.Join(slices.Compact(verbs), ", ")
	switch {
	case len(u.Next(nil)) == 0: // the command takes only options
		return NoWords(words)
	case len(verbs) == 0:
		return u.misuse()
	case len(words) == 0:
		return WrongUsage("what to do? %s", known)
	case slices.Contains(verbs, words[0]):
		return u.misuse(words[0])
	}
	if near, ok := Nearest(words[0], verbs); ok {
		return WrongUsage("unknown: %s (did you mean %s?)", words[0], near)
	}
	return WrongUsage("unknown: %s (there are %s)", words[0], known)
}
