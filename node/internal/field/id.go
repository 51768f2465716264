package field

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// TypedID is the id of a job as a user gives it. A text such as 1.10 may stand for that string, or for the number, whose
// Value is 1.1. It never stands for the string "1.1", although that has the same Value.
type TypedID struct {
	field Field

	// parts has an item for each part of the field.
	parts []typedPart
}

type typedPart struct {
	part
	text string

	// normal is the normal form of text if that is a JSON number, list or object, and otherwise text.
	normal string
}

// ParseID reads the id of a job. The parts of a composite field are separated by commas, and may be quoted as in CSV.
func (f Field) ParseID(text string) (TypedID, error) {
	parts, texts := f.parts(), []string{text}
	if f.Several() {
		r := csv.NewReader(strings.NewReader(text))
		r.FieldsPerRecord = len(parts)
		lines, err := r.ReadAll()
		if err != nil || len(lines) != 1 {
			return TypedID{}, fmt.Errorf("an id for %v needs %d values, separated by commas and quoted as in CSV", f, len(parts))
		}
		texts = lines[0]
	}
	id := TypedID{field: f}
	for i, text := range texts {
		one := typedPart{parts[i], text, text}
		if one.kind == pointer && !startsWith(text, '"') && strings.TrimSpace(text) == text && json.Valid([]byte(text)) {
			one.normal = normal(text, maxDepth)
		}
		id.parts = append(id.parts, one)
	}
	return id, nil
}

// Values returns each Value that the job may have, beginning with the id as it was typed. Usually there is only that
// one. A job with one of the others is meant only if Matches says so.
func (id TypedID) Values() []string {
	all := []string{""}
	for i, p := range id.parts {
		var longer []string
		for _, form := range slices.Compact([]string{p.text, p.normal}) {
			if id.field.Several() {
				form = strconv.Quote(form)
			}
			if i > 0 {
				form = "," + form
			}
			for _, start := range all {
				longer = append(longer, start+form)
			}
		}
		all = longer
	}
	return all
}

// Matches reports whether a body has the id.
func (id TypedID) Matches(body string) bool {
	for _, p := range id.parts {
		if !p.matches(body) {
			return false
		}
	}
	_, presence := id.field.Value(body)
	return presence.Given()
}

func (p typedPart) matches(body string) bool {
	value, _ := p.value(body)
	return value == p.text || (value == p.normal && !startsWith(locate(body, p.path), '"'))
}
