package field

import (
	"encoding/json"
	"strings"
	"testing"
)

var comparisons = []struct {
	value, values string
	want          Comparison
}{
	{`"mail"`, "sms\nmail", Listed},
	{`"m\u0061il"`, "mail", Listed},
	{`"\ud83d\ude00\/"`, "😀/", Listed},
	{`"Mail"`, "mail", Unlisted},
	{"\"M\xfcller\"", "Müller", Incomparable},
	{`"\x"`, "x", Incomparable},
	{`2.0`, "2", Listed},
	{`2`, "a\n2.00", Listed},
	{`0.2E+1`, "2", Listed},
	{`-0`, "0", Listed},
	{`0.10000000000000001`, "0.1", Listed},
	{`2.5`, "2", Unlisted},
	{`"2"`, "2", Listed},
	{`"1.10"`, "1.1", Unlisted},
	{`9007199254740993`, "9007199254740993", Listed},
	{`9007199254740993`, "9007199254740992", Unlisted},
	{`9.007199254740992e15`, "9007199254740993", Incomparable},
	{`1e999`, "1", Incomparable},
	{`NaN`, "1", Incomparable},
	{`true`, "True", Listed},
	{`false`, "true", Unlisted},
	{`null`, "null", Incomparable},
	{`{"by":"mail"}`, "mail", Incomparable},
	{`["mail"]`, "mail", Listed},
	{`[ "sms" , 2.0 ]`, "2", Listed | Unlisted},
	{`["sms,mail]"]`, "mail", Unlisted},
	{`["sms",["mail"]]`, "mail", Unlisted | Incomparable},
	{`["sms" "mail"]`, "mail", Unlisted | Incomparable},
	{`[]`, "mail", Incomparable},
	{`[]`, "[]", Listed},
}

func TestCompareGoesByValue(t *testing.T) {
	for _, c := range comparisons {
		if got := mustParse(t, "/a").Compare(`{"a":`+c.value+`}`, c.values); got != c.want {
			t.Errorf("%s and %q: got %03b, want %03b", c.value, c.values, got, c.want)
		}
	}
}

func TestAmbiguousBodies(t *testing.T) {
	for body, want := range map[string]bool{
		` {"a":{"b":1,"c":{"b":2}},"b":3}` + "\n": false,
		`{"a":{"b":1,"c":2,"b":3}}`:               true,
		`{"a":{"b":1} , "\u0061":{"b":2}}`:        true,
		`{"a":{"b":1}}{"a":{"b":2}}`:              true,
		`{"a":{"b":1}, and no more JSON`:          true,
	} {
		if got := mustParse(t, "/a/b").Ambiguous(body); got != want {
			t.Errorf("%s: got %v", body, got)
		}
	}
}

func TestEveryReaderSkipsAByteOrderMark(t *testing.T) {
	f, body := mustParse(t, "/a"), "\ufeff {\"a\":7}"
	text, _ := f.Of(body)
	value, _ := f.Value(body)
	if text != "7" || value != "7" || f.Compare(body, "8") != Unlisted || f.Ambiguous(body) {
		t.Errorf("got text %q, value %q, comparison %03b, ambiguous %v", text, value, f.Compare(body, "8"), f.Ambiguous(body))
	}
}

// What a consumer decodes from a body is never called unlisted.
func FuzzCompare(f *testing.F) {
	for _, c := range comparisons {
		f.Add(`{"a":` + c.value + `}`)
	}
	field := mustParse(f, "/a")
	f.Fuzz(func(t *testing.T, body string) {
		var object map[string]any
		if field.Compare(body, "1") == 0 {
			t.Fatal("no result")
		}
		if field.Ambiguous(body) || json.Unmarshal([]byte(body), &object) != nil {
			return
		}
		elements, _ := object["a"].([]any)
		for _, element := range append(elements, object["a"]) {
			text, isString := element.(string)
			if number, is := element.(float64); is && -exactBelow < number && number < exactBelow {
				encoded, _ := json.Marshal(number)
				text = string(encoded)
			} else if !isString || strings.Contains(text, "\n") {
				continue
			}
			if field.Compare(body, text) == Unlisted {
				t.Fatalf("%s does not have %q", body, text)
			}
		}
	})
}
