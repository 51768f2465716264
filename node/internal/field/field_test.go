package field

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	order   = `{"note": "a \"}\\", "lines": [{"id": 1}, [], {"id": "two"}], "customer": {"name": "Zo\u00eb", "id": 7}, "paid": true, "gift": null}`
	missing = "(missing)"
)

var examples = []struct{ field, body, want string }{
	{"/customer/id", order, "7"},
	{"/customer/name", order, "Zoë"},
	{"/note", order, `a "}\`},
	{"/lines/2/id", order, "two"},
	{"/lines/0", order, `{"id": 1}`},
	{"/paid", order, "true"},
	{"/gift", order, missing},
	{"/id", order, missing},
	{"/lines/3", order, missing},
	{"/lines/00", order, missing},
	{"/lines/1/0", order, missing},
	{"/paid/id", order, missing},
	{"/a~1b/~01", `{"a\/b":{"~1":""}}`, ""},
	{"/", ` {"":1.50}`, "1.50"},
	{"/a", `{"a":1,"a":2}`, "1"},
	{"/a", `{"a":1, and no more JSON`, "1"},
	{"/a", `{"a":12`, missing},
	{"/a", `{"a":"12`, missing},
	{"/a", `{"b":` + strings.Repeat("[", 1000), missing},
	{"/a", "a=1", missing},
	{"/a", "", missing},
	{"bytes:1-3", "abc", "bc"},
	{"bytes:1-4", "abc", missing},
	{"Body", "abc", "abc"},
	{"topic", "abc", ""},
}

func mustParse(t testing.TB, text string) Field {
	t.Helper()
	f, err := Parse(text)
	if err != nil {
		t.Fatalf("%q %v", text, err)
	}
	return f
}

func orMissing(value string, found bool) string {
	if !found {
		return missing
	}
	return value
}

func TestOf(t *testing.T) {
	for _, e := range examples {
		if got := orMissing(mustParse(t, e.field).Of(e.body)); got != e.want {
			t.Errorf("%s of %.40s is %q, want %q", e.field, e.body, got, e.want)
		}
	}
	if _, found := (Field{}).Of(order); found {
		t.Error("no field has a value")
	}
}

func TestParseRefuses(t *testing.T) {
	for _, text := range []string{"", "id", "customer.id", "/a~", "/a~2", "/a\x00b", "/\xff", "bytes:", "bytes:4", "bytes:4-4", "bytes:-1-4",
		"bytes:0-99999999999", "/" + strings.Repeat("a", maxText)} {
		if f, err := Parse(text); err == nil || !f.IsZero() {
			t.Errorf("%q is read as %v", text, f)
		}
	}
}

func TestOfAllocatesNothing(t *testing.T) {
	for _, text := range []string{"/customer/id", "/lines/2/id", "/lines/id", "/nothing", "bytes:0-4"} {
		f := mustParse(t, text)
		if n := testing.AllocsPerRun(10, func() { f.Of(order) }); n > 0 {
			t.Errorf("%s allocates %v times", text, n)
		}
	}
}

// decoded finds a pointer's value in valid JSON with encoding/json.
func decoded(body, pointer string) (string, bool) {
	raw := json.RawMessage(body)
	for _, name := range strings.Split(pointer, "/")[1:] {
		name = strings.ReplaceAll(strings.ReplaceAll(name, "~1", "/"), "~0", "~")
		in := json.NewDecoder(strings.NewReader(string(raw)))
		open, _ := in.Token()
		if _, nested := open.(json.Delim); !nested {
			return "", false
		}
		for i, found := 0, false; !found; i++ {
			if !in.More() {
				return "", false
			}
			var key json.Token = strconv.Itoa(i)
			if open == json.Delim('{') {
				key, _ = in.Token()
			}
			_ = in.Decode(&raw)
			found = key == name
		}
	}
	text := string(raw)
	if raw[0] == '"' {
		_ = json.Unmarshal(raw, &text)
	}
	return text, string(raw) != "null"
}

func FuzzOf(f *testing.F) {
	for _, e := range examples {
		f.Add(e.field, e.body)
	}
	f.Fuzz(func(t *testing.T, text, body string) {
		field, err := Parse(text)
		if err != nil {
			return
		}
		if again := mustParse(t, field.String()); again != field {
			t.Fatalf("%q is read as %#v, and then as %#v", text, field, again)
		}
		got := orMissing(field.Of(body))
		if field.kind != pointer || !json.Valid([]byte(body)) || !utf8.ValidString(body) {
			return
		}
		if !utf8.ValidString(got) || strings.ContainsRune(text, utf8.RuneError) { // encoding/json has that for every lone surrogate
			return
		}
		if want := orMissing(decoded(body, field.String())); got != want {
			t.Fatalf("%s of %s is %q, want %q", field, body, got, want)
		}
	})
}

func BenchmarkOf(b *testing.B) {
	f := mustParse(b, "/customer/id")
	for b.Loop() {
		f.Of(order)
	}
}
