package tomlfile

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/BurntSushi/toml"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// FormatMesh returns the file of a mesh, the same for the same definition. An export with gaps gets no [end], so it cannot prune.
func FormatMesh(e api.Export) string {
	var b strings.Builder
	b.WriteString("# The policies, topics and channels of a mesh, for nsqmesh apply.\n")
	for _, pattern := range sortedKeys(e.Policies) {
		fmt.Fprintf(&b, "\n[%v]\n", toml.Key{PolicyKey, pattern})
		for _, name := range sortedKeys(e.Policies[pattern]) {
			fmt.Fprintf(&b, "%v = %s\n", toml.Key{name}, formatValue(name, e.Policies[pattern][name]))
		}
	}
	for _, topic := range sortedKeys(e.Topics) {
		fmt.Fprintf(&b, "\n[%v]\n%s = %s\n", toml.Key{topicKey, topic}, channelsKey, formatList(e.Topics[topic]))
	}
	if len(e.Gaps) > 0 {
		fmt.Fprintf(&b, "\n# INCOMPLETE: %s\n", safetext.OneLine(strings.Join(e.Gaps, "; ")))
	} else {
		b.WriteString("\n[end] # Keep this last: --prune refuses a file that may have been cut short.\n")
	}
	return b.String()
}

// bare matches the values that are read back the same without quotes.
var bare = regexp.MustCompile(`^(true|false|0|[1-9][0-9]{0,17})$`)

// formatValue writes a setting as TOML: booleans and plain integers bare, and anything else in quotes.
func formatValue(name, text string) string {
	switch {
	case bare.MatchString(text):
		return text
	case name == policy.ScheduleSetting:
		return formatSchedule(text)
	}
	return quote(text)
}

// formatSchedule writes entries with bodies as a crontab: each on its own line, and without escaping their quotes.
func formatSchedule(text string) string {
	const literal = "'''"
	lines := policy.ScheduleLines(text)
	isPlain := !strings.ContainsAny(lines, "\n{")
	if isPlain || strings.Contains(text, literal) || strings.ContainsFunc(text, unicode.IsControl) {
		return quote(text)
	}
	return literal + "\n" + lines + "\n" + literal
}

const listWidth = 68

// formatList gives each name of a long list its own line, which keeps diffs readable.
func formatList(names []string) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, quote(name))
	}
	if line := strings.Join(quoted, ", "); len(line) <= listWidth {
		return "[" + line + "]"
	}
	return "[\n  " + strings.Join(quoted, ",\n  ") + ",\n]"
}

func quote(text string) string {
	b, _ := toml.Marshal(text) // a string cannot fail
	return strings.TrimSpace(string(b))
}
