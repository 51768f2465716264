package pages

import (
	"regexp"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// showInvisible escapes the invisible characters in the text of a page. html/template lets them through, and one override of the direction
// in a client's name would turn the rest of its line around. It works on the finished page, so that no template can forget it.
//
// Tags and text areas stay as they are, because forms and the Copy button need exact values. html/template has escaped every < and > that
// does not belong to a tag.
func showInvisible(page string) string {
	var shown strings.Builder
	shown.Grow(len(page))
	for part := range strings.SplitAfterSeq(page, "<") {
		end := strings.IndexByte(part, '>') + 1
		if strings.HasPrefix(part, "textarea") {
			end = len(part)
		}
		shown.WriteString(part[:end])
		shown.WriteString(safetext.Lines(strings.ReplaceAll(part[end:], "\r\n", "\n"))) // a checkout on Windows has such templates
	}
	return shown.String()
}

var (
	// escapedLineBreak matches a line break as a node stores it, with the next line's tabs or its first small letter.
	// It also matches a doubled backslash, so that the second one begins no escape.
	escapedLineBreak = regexp.MustCompile(`\\\\|(\\r)?\\n((\\t)+|[a-z])?`)

	// ownBackslash matches a drive of Windows, or a backslash that begins none of a node's escapes.
	ownBackslash = regexp.MustCompile(`\b[A-Z]:\\|\\[^abfnrtvxuU.]`)

	unescapeLayout = strings.NewReplacer(`\r`, "", `\n`, "\n", `\t`, "\t")
)

// errorLines restores the line breaks of a worker's error. Nodes do not escape backslashes, so an error that has
// some of its own, as in C:\new, gets no break before a small letter.
func errorLines(text string) string {
	hasPaths := ownBackslash.MatchString(text)
	return escapedLineBreak.ReplaceAllStringFunc(text, func(escape string) string {
		if isInWord := len(escape) == len(`\ne`); hasPaths && isInWord {
			return escape
		}
		return unescapeLayout.Replace(escape)
	})
}
