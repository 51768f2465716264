package search

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

func finds(text, body string, ignoreCase bool) bool {
	m := newTextMatcher(&Query{Text: []byte(text), IgnoreCase: ignoreCase})
	return m.matches(body)
}

func TestATextIsFoundInEverySpelling(t *testing.T) {
	for _, c := range [][2]string{
		{`"id": "cart-17",`, `{"id":"cart-17","n":1}`},
		{`"id":"cart-17"`, `{"id": "cart-17"}`},
		{"      \"a\": [\n        1,\n", `{"a":[1,2]}`},
		{`17", "to": "Zoë`, `{"id":"cart-17","to":"Zo\u00EB B"}`},
		{`Müller & S\u00f6hne`, `{"name":"M\u00fcller \u0026 Söhne"}`},
		{`https://a/b`, `{"url":"https:\/\/a\/b"}`},
		{`👍`, `"\ud83d\udc4d"`},
		{`say "hi", Bo`, `{"text":"say \"hi\", Bo"}`},
		{`"path": "C:\temp"`, `{"path":"C:\\temp"}`},
		{`"name":"Müller👍"`, `{"message":"{\"name\":\"M\\u00fcller\\ud83d\\udc4d\"}"}`},
		{`Müller`, `INFO name="M\u00fcller"`},
		{`\x1b[31mred\nline\u200b\U000e0001`, "\x1b[31mred\nline\u200b\U000e0001"},
		{`{\n  "a": 1`, "{\n  \"a\": 1\n}"},
		{` Müller `, `{"error":"no M\u00fcller here"}`},
		{`"Müller", `, `{"name": "M\u00fcller", "n": 1}`},
		{`    404`, `{"codes":[200,404]}`},
		{" \"n\": 1\r\n", `{"n":1}`},
		{"  \"n\": 1\r", `{"n":1}`},
		{`{"b": 1}`, `{"a":{"b":1}}`},
		{`u00f`, `"M\u00fcller"`},
		{"\xff\x00", "a\xff\x00b"},
	} {
		if !finds(c[0], c[1], false) || !finds(c[0], c[1], true) {
			t.Errorf("%q does not find %q", c[0], c[1])
		}
	}
	if text, body := `"NAME": "über`, `{"name":"\u00dcBER"}`; !finds(text, body, true) || finds(text, body, false) {
		t.Errorf("want %s to find %s only in any case", text, body)
	}
}

func TestATextDoesNotFindAnother(t *testing.T) {
	for _, c := range [][2]string{
		{`"id": "cart-17"`, `{"id":"cart-171"}`},
		{`12, 5`, `{"total":"12,5"}`},
		{`12,5`, `{"total":"12, 5"}`},
		{`a b`, `{"text":"ab"}`},
		{`a b`, "a\xffb"},
		{`cat `, `{"text":"cats"}`},
		{` 17`, `{"n":117}`},
		{`a, b`, `a,b`},
		{` 404 `, `{"order":404,"n":[404]}`},
		{` 404`, `{"order":404,"n":[404]}`},
		{`404 `, `{"order":404,"n":[404]}`},
		{`  404`, `{"order":404}`},
		{"404\n", `{"order":404}`},
		{` "test" `, `{"test":false}`},
		{`  `, `{"a":1}`},
		{"\n", `{"a":1}`},
		{`Müller`, `{"name":"M\u00f6ller \u00fc"}`},
		{`\ud83d`, `"\ud83e"`},
		{"\xff", `{"a":1}`},
	} {
		if finds(c[0], c[1], false) {
			t.Errorf("%q finds %q", c[0], c[1])
		}
	}
}

func TestOwnFieldsLeaveOutJSONInsideAString(t *testing.T) {
	const body = `{"test":false,"note":"{\"test\":true,\"who\":\"M\\u00fcller\"}","error":"Get \"http://shop\": 404"}`
	for text, own := range map[string]bool{
		`"test":true`:               false,
		`\"test\":false`:            false,
		`\"test\":true`:             true,
		`test":true`:                false,
		`true,"who":`:               false,
		`"Müller"`:                  false,
		`"test": false`:             true,
		`Müller`:                    true,
		`Get "http://shop": 404`:    true,
		`  "note": "{\"test\":true`: true,
	} {
		m := newTextMatcher(&Query{Text: []byte(text), OwnFields: true})
		if m.matches(body) != own || !finds(text, body, false) {
			t.Errorf("%s: got %v among own fields and %v among all", text, m.matches(body), finds(text, body, false))
		}
	}
}

func TestABodyWithoutTheWordsOfATextIsNotCopied(t *testing.T) {
	const body = `{"id":"cart-18","name":"M\u00fcller","text":"a \"b\"\n"}`
	for _, text := range []string{`cart-17`, `"id": "cart-17"`, `Möller`} {
		m := newTextMatcher(&Query{Text: []byte(text)})
		if n := testing.AllocsPerRun(10, func() { m.matches(body) }); n > 0 {
			t.Errorf("%s costs %v allocations", text, n)
		}
	}
}

// escapeSome returns the content of a JSON string, in which the bits of which choose the characters to escape.
func escapeSome(text string, which uint64) string {
	var b strings.Builder
	for i, r := range []rune(text) {
		if r >= ' ' && r != '"' && r != '\\' && which>>(i%64)&1 == 0 {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

func FuzzAValueIsFoundAsItIsMeantAndAsItIsPrinted(f *testing.F) {
	f.Add(`Müller, "B&Q" \n`, uint64(0b1010), uint64(0b0110), false)
	f.Add("👍\u200b\x7f {İ}", uint64(1), uint64(0), true)
	f.Fuzz(func(t *testing.T, value string, stored, typed uint64, ignoreCase bool) {
		if !utf8.ValidString(value) {
			finds(value, value[1:], ignoreCase) // must not panic
			return
		}
		body := `{"a":"` + escapeSome(value, stored) + `","b":[1,{}]}`
		var indented bytes.Buffer
		if err := json.Indent(&indented, []byte(body), "    ", "  "); err != nil {
			t.Fatal(err)
		}
		printed := safetext.Lines(indented.String())
		for _, text := range append(strings.Split(printed, "\n"), printed, value, escapeSome(value, typed)+`", "b"`) {
			if !finds(text, body, ignoreCase) {
				t.Errorf("%q does not find %q", text, body)
			}
		}
		for line := range strings.Lines(printed) {
			if own := newTextMatcher(&Query{Text: []byte(line), OwnFields: true}); line[0] == ' ' && !own.matches(body) {
				t.Errorf("%q does not find the own fields of %q", line, body)
			}
		}
		if other := `"a": "` + escapeSome(value, typed) + `0"`; finds(other, body, ignoreCase) && !strings.ContainsAny(value, `\"`) {
			t.Errorf("%q finds %q", other, body)
		}
	})
}

func BenchmarkTextThatIsMissing(b *testing.B) {
	body := `{"id":"cart-18","name":"M\u00fcller","items":[` + strings.Repeat(`{"sku":"A-1234","count":2},`, 10) + `{}]}`
	b.Run("bytes alone", func(b *testing.B) {
		for b.Loop() {
			_ = strings.Contains(body, "cart-17")
		}
	})
	for _, text := range []string{`cart-17`, `"id": "cart-17"`, `"count": 18`} {
		m := newTextMatcher(&Query{Text: []byte(text)})
		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				m.matches(body)
			}
		})
	}
}
