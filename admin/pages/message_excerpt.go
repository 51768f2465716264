package pages

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
)

const (
	// previewBytes is how much of a body its row shows.
	previewBytes = 200

	// taskBytes is how much of a task's name is shown.
	taskBytes = 100
)

// excerpt is a body on one line. The template of that name shows it.
type excerpt struct {
	// Task is the name of the task that the message calls, or empty.
	Task string

	// Text is the beginning of the body without that name, in hex if it is binary.
	Text string
}

func excerptOf(body []byte) excerpt {
	if !admin.IsText(body) {
		start := truncate(body, previewBytes)
		return excerpt{Text: fmt.Sprintf("binary: % x", start) + ellipsisIf(len(start) < len(body))}
	}
	task, rest := splitTask(truncate(body, bodyShown))
	return excerpt{Task: lineOf([]byte(task), taskBytes), Text: lineOf(rest, previewBytes)}
}

// lineOf returns up to n bytes of a text on one line.
func lineOf(text []byte, n int) string {
	return admin.OneLine(string(truncate(text, n))) + ellipsisIf(len(text) > n)
}

func ellipsisIf(isCut bool) string {
	if isCut {
		return "…"
	}
	return ""
}

// splitTask takes the member "task" out of a JSON object, which may lack its end. The packages write that member first,
// but a schedule begins with "at", and other publishers use any order. Any other body comes back whole, without a name.
func splitTask(body []byte) (name string, rest []byte) {
	d := jsontext.NewDecoder(bytes.NewReader(body), jsontext.AllowDuplicateNames(true))
	if open, err := d.ReadToken(); err != nil || open.Kind() != '{' {
		return "", body
	}
	rest = body
	for isFirst := true; ; isFirst = false {
		start := d.InputOffset() // it is before the comma
		key, err := d.ReadToken()
		if err != nil || key.Kind() != '"' {
			return name, rest
		}
		if key.String() == "task" {
			name, rest = "", body // of several, workers take the last
			if d.PeekKind() == '"' {
				if value, err := d.ReadToken(); err == nil && value.String() != "" {
					after := body[d.InputOffset():]
					if isFirst {
						after = bytes.TrimLeft(after, ", \t\r\n")
					}
					name, rest = value.String(), slices.Concat(body[:start], after)
				}
				continue
			}
		}
		if d.SkipValue() != nil {
			return name, rest
		}
	}
}
