package pages

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/node/plaintext"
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
		shown.WriteString(plaintext.Lines(strings.ReplaceAll(part[end:], "\r\n", "\n"))) // a checkout on Windows has such templates
	}
	return shown.String()
}
