package field

import (
	"bytes"
	"encoding/json"
	"math/big"
	"strings"
	"testing"
	"unicode/utf8"
)

// Each line is one value, and differs from all other lines.
var spellings = [][]string{
	{`7`, `7.0`, `0.7e1`, `700E-2`, `"7"`, `"\u0037"`},
	{`-7`, `-7.00`}, {`70`, `7e+1`}, {`0.07`, `7e-2`}, {`0`, `-0.0`, `0e9`}, {`"07"`}, {`"1.10"`}, {`"1.1"`, `1.10`},
	{`9007199254740993`, `9.007199254740993e15`}, {`9007199254740992`},
	{`1e21`, `1000000000000000000000`}, {`1e40`, `1` + strings.Repeat("0", 40)}, {`1e99999999999`},
	{`"a/é😀"`, `"a\/\u00E9\ud83d\ude00"`}, {`"\ud83d"`}, {`"\ud83e"`}, {`"\ufffd"`}, {"\"\xe4\\/\"", "\"\xe4/\""}, {"\"\xf6\\/\""},
	{`{"a":1,"b":["<"]}`, `{ "b": [ "\u003c" ], "\u0061": 1.0 }`}, {`[1,2]`, `[1, 2]`}, {`[2,1]`}, {`["1,2"]`}, {`[12]`},
}

func TestValueIsTheSameHoweverItIsWritten(t *testing.T) {
	id, lines := mustParse(t, "/id"), map[string]int{}
	for line, same := range spellings {
		want, _ := id.Value("\ufeff" + `{"id":` + same[0] + `}`)
		if other, taken := lines[want]; taken {
			t.Errorf("%s and %s are both %q", same[0], spellings[other][0], want)
		}
		lines[want] = line
		for _, text := range same {
			if got, _ := id.Value(`{"id":` + text + `}`); got != want {
				t.Errorf("%s is %q, but %s is %q", text, got, same[0], want)
			}
		}
	}
}

func TestUnsetValuesAreRecognized(t *testing.T) {
	for want, texts := range map[Presence][]string{
		Missing: {`null`, `"\x"`, `"\u12"`},
		Blank:   {`""`, `{ }`, `[]`, `"` + nilUUID + `"`, `"` + zeroTime + `"`},
		Zero:    {`0`, `0.0`, `false`},
		Set:     {`"0"`, `1`, `true`, `"null"`, `[0]`},
	} {
		for _, text := range texts {
			if _, got := mustParse(t, "/id").Value(`{"id":` + text + `}`); got != want {
				t.Errorf("%s has the presence %d, want %d", text, got, want)
			}
		}
	}
}

func TestSeveralFieldsAreOneValue(t *testing.T) {
	for _, e := range []struct {
		field, body, want string
		presence          Presence
	}{
		{"/a,/b", `{"b":2.0,"a":"x"}`, `"x","2"`, Set},
		{"/a, /b/c", `{"a":"x\",\"","b":{"c":0}}`, `"x\",\"","0"`, Zero},
		{"/a,/b", `{"a":"x"}`, "", Missing},
		{"/a,/b,/c", `{"a":[ ],"b":"x","c":{}}`, `"[]","x","{}"`, Set},
		{"/a,/b,/c", `{"a":[],"b":"x","c":0}`, `"[]","x","0"`, Zero},
		{"/a,/b,/c", `{"a":[],"b":"x","c":""}`, `"[]","x",""`, Blank},
		{"/a,/b", `{"a":[],"b":0}`, `"[]","0"`, Blank},
		{"/a,/b", `{"a":[],"b":{}}`, `"[]","{}"`, Blank},
		{"/a,/b", `{"a,":{"b":"one pointer"}}`, "one pointer", Set},
		{"/a,b", `{"a,b":1,"a":2,"b":3}`, "1", Set},
		{"bytes:0-1,bytes:2-3", "ab\x00", `"a","\x00"`, Zero},
	} {
		if got, presence := mustParse(t, e.field).Value(e.body); got != e.want || presence != e.presence {
			t.Errorf("%s of %s is %s (%d), want %s (%d)", e.field, e.body, got, presence, e.want, e.presence)
		}
	}
}

func FuzzValue(f *testing.F) {
	for _, same := range spellings {
		f.Add(same[len(same)-1])
	}
	id := mustParse(f, "/0")
	f.Fuzz(func(t *testing.T, text string) {
		got, _ := id.Value("[" + text + "]")
		if !json.Valid([]byte(text)) || !utf8.ValidString(text) || strings.Count(text, "[")+strings.Count(text, "{") > maxDepth {
			return
		}
		var escaped, indented bytes.Buffer
		json.HTMLEscape(&escaped, []byte("["+text+"]"))
		_ = json.Indent(&indented, escaped.Bytes(), "", "\t")
		if other, _ := id.Value(indented.String()); other != got {
			t.Fatalf("%s is %q, but %s is %q", text, got, &indented, other)
		}
		if _, power, _ := strings.Cut(strings.ToLower(text), "e"); len(power) > 3 {
			return
		}
		if want, isNumber := new(big.Rat).SetString(text); isNumber {
			if number, ok := new(big.Rat).SetString(got); !ok || number.Cmp(want) != 0 {
				t.Fatalf("%s became another number, %s", text, got)
			}
		}
	})
}
