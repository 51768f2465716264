package field

import (
	"encoding/csv"
	"strings"
)

// FormatJobID returns the text that ParseID reads as the JobID of a body. It is empty unless that id is Set, and can
// be typed.
func (f Field) FormatJobID(body string, required bool) string {
	value, presence := f.JobID(body, required)
	if f.IsZero() || presence != Set {
		return ""
	}
	if !f.Several() {
		return value
	}
	var values []string
	for _, p := range f.parts() {
		one, _ := p.value(body)
		values = append(values, one)
	}
	var line strings.Builder
	_ = csv.NewWriter(&line).WriteAll([][]string{values}) // writing to memory cannot fail
	text := strings.TrimSuffix(line.String(), "\n")
	if parsed, err := f.ParseID(text); err != nil || parsed.Values()[0] != value { // CSV loses the \r of a line end
		return ""
	}
	return text
}
