package field

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

func TestTypedIDMatchesTheValueThatWasPublished(t *testing.T) {
	for _, c := range []struct {
		field, typed, body string
		want               bool
	}{
		{"/a", "1017.0", `{"a":1017.0}`, true},
		{"/a", "1e3", `{"a":1000}`, true},
		{"/a", "7", `{"a":"7"}`, true},
		{"/a", "1.10", `{"a":"1.10"}`, true},
		{"/a", "1.10", `{"a":"1.1"}`, false},
		{"/a", "1.1", `{"a":"1.10"}`, false},
		{"/a", "007", `{"a":7}`, false},
		{"/a", `"x"`, `{"a":"x"}`, false},
		{"/a", `[17, "eu"]`, `{"a":[17.0,"eu"]}`, true},
		{"/a", `[17 "eu"]`, `{"a":[17,"eu"]}`, false},
		{"/a", `{"shop":"a","order":17}`, `{"a":{"shop":"a","order":17}}`, true},
		{"/a", "", `{}`, false},
		{"body", "1.0", "1", false},
		{"/a,/b", "1.10,2.0", `{"a":"1.10","b":2}`, true},
		{"/a,/b", "1.10,2.0", `{"a":"1.1","b":2}`, false},
		{"/a,/b", `x,"[1, 2]"`, `{"a":"x","b":[1,2]}`, true},
		{"/a,/b", "x,[]", `{"a":"x","b":[]}`, true},
	} {
		f := mustParse(t, c.field)
		id, err := f.ParseID(c.typed)
		if err != nil || id.Matches(c.body) != c.want {
			t.Errorf("%s=%s matches %s: %v (%v), want %v", c.field, c.typed, c.body, !c.want, err, c.want)
		}
		if value, _ := f.Value(c.body); c.want && !slices.Contains(id.Values(), value) {
			t.Errorf("%s=%s has the values %q, which lack %q", c.field, c.typed, id.Values(), value)
		}
	}
}

// FuzzParseID checks that any JSON value but a string names the job that was published with it.
func FuzzParseID(f *testing.F) {
	for _, same := range spellings {
		f.Add(same[len(same)-1])
	}
	field := mustParse(f, "/0")
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.TrimSpace(text)
		id, err := field.ParseID(text)
		value, presence := field.Value("[" + text + "]")
		if !json.Valid([]byte(text)) || text[0] == '"' || !presence.Given() {
			return
		}
		if err != nil || !id.Matches("["+text+"]") || !slices.Contains(id.Values(), value) {
			t.Fatalf("%s has the values %q (%v), but its job has %q", text, id.Values(), err, value)
		}
	})
}
