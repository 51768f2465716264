package commands

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

// utf16Text encodes text as Windows does.
func utf16Text(text string) (encoded string) {
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		encoded += string([]byte{byte(unit), byte(unit >> 8)})
	}
	return encoded
}

type formatCase struct {
	in     string
	format inputFormat
	want   string // the messages, separated by spaces
	err    string // a part of it
}

func checkFormat(t *testing.T, format string, cases map[string]formatCase) {
	for name, c := range cases {
		for way, in := range map[string]io.Reader{"at once": strings.NewReader(c.in), "byte by byte": iotest.OneByteReader(strings.NewReader(c.in))} {
			t.Run(name+", "+way, func(t *testing.T) {
				c.format.name = format
				r := &recordReader{format: c.format, maxRecords: batchRecords}
				bodies, _, _ := readAll(t.Context(), r, nil, in)
				if got := strings.Join(bodies, " "); got != c.want || (r.err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(r.err), c.err) {
					t.Errorf("got %s, %v\nwant %s, %s", got, r.err, c.want, c.err)
				}
			})
		}
	}
}

func TestJSONIsPublishedRecordByRecord(t *testing.T) {
	const two = `{"a":1} {"b":[2]}`
	checkFormat(t, formatJSON, map[string]formatCase{
		"an array":            {in: `[{"a":1},{"b":[2]}]`, want: two},
		"pretty, on Windows":  {in: "\ufeff[\r\n {\r\n  \"a\": 1\r\n },\r\n {\"b\": [ 2 ]}\r\n]\r\n", want: two},
		"objects":             {in: "{\n\"a\": 1\n}\n{\"b\":[2]}", want: two},
		"an array a page":     {in: "[{\"a\":1}]\n[]\n[{\"b\":[2]}]\n", want: two},
		"UTF-16":              {in: utf16Text(`["é😀"]`), want: `"é😀"`},
		"values as they are":  {in: `[12345678901234567890123, 1.10, "\u00e9<", null, [1]]`, want: `12345678901234567890123 1.10 "\u00e9<" null [1]`},
		"what JSON tolerates": {in: `[{"a":1,"a":2}, "\ud800"]`, want: `{"a":1,"a":2} "\ud800"`},
		"nothing":             {in: " \n"},
		"cut in a record":     {in: "[{\"a\":1},\n{\"b\":", want: `{"a":1}`, err: "line 2: the JSON ends in the middle"},
		"cut after a record":  {in: `[{"a":1}`, want: `{"a":1}`, err: "cut off"},
		"cut in a number":     {in: `[1,23`, want: "1", err: "cut off"},
		"a fault in a record": {in: "[1,\n{\n\"a\": NaN\n}\n]", want: "1", err: "line 3: not JSON"},
		"a missing comma":     {in: "[{}\n{}]", want: "{}", err: "line 2: not JSON"},
		"a stray bracket":     {in: "{}\n]", want: "{}", err: "line 2: not JSON"},
		"not UTF-8":           {in: "[1,\n\"caf\xe9\"]", want: "1", err: "line 2: the text is not in UTF-8"},
	})
}

func TestCSVIsPublishedRowByRow(t *testing.T) {
	const row = `{"id":"007","name":"Zoë"}`
	checkFormat(t, formatCSV, map[string]formatCase{
		"plain":                 {in: "id,name\n007,Zoë", want: row},
		"from Excel":            {in: "\ufeffid;name;;\r\n007;Zoë;;\r\n;;;\r\n", want: row},
		"a named separator":     {in: "sep=:\nid:name\n007:Zoë\n", want: row},
		"endless cells":         {in: "id,name\n007,Zoë\n" + strings.Repeat("1,", maxColumns), want: row, err: "line 3: the row has more than"},
		"tabs in UTF-16":        {in: utf16Text("id\tname\r\n007\tZoë\r\n"), want: row},
		"typed by hand":         {in: "\nid, name\n\n007, Zoë\n", want: row},
		"from Windows":          {in: "id,name\n007,Zo\xeb\n", format: inputFormat{encoding: encodingWindows}, want: row},
		"below a title":         {in: "Report\nid,name\n007,Zoë\n", format: inputFormat{skipLines: 1}, want: row},
		"with given columns":    {in: "007,Zoë\n", format: inputFormat{columns: []string{"id", "name"}}, want: row},
		"quotes":                {in: "\"a\nb\";\"c,d,e\"\n\"x\ny\";\"<\"\"1,5\"\n", want: `{"a\nb":"x\ny","c,d,e":"<\"1,5"}`},
		"an index without name": {in: ",a\n0,x\n", want: `{"":"0","a":"x"}`},
		"only a header":         {in: "id,name\n"},
		"nothing":               {in: ""},
		"not UTF-8":             {in: "id,name\n007,Zo\xeb\n", err: "line 2: the text is not in UTF-8"},
		"a title":               {in: "Report\nid;name\n007;Zoë\n", err: "line 2: the header has one column"},
		"a padded title":        {in: "Report,\nid,name\n007,Zoë\n", err: "--skip-lines"},
		"no header":             {in: "007,Zoë\n", err: `line 1: "007" looks like a value`},
		"a name twice":          {in: "id,id\n1,2\n", err: `two columns are named "id"`},
		"two separators":        {in: "a;b,c\n", err: "--delimiter"},
		"a second header":       {in: "id,name\n007,Zoë\nid,name\n", want: row, err: "line 3: the row repeats"},
		"cut in a row":          {in: "id,name\n007,Zoë\n00", want: row, err: "line 3: the row has only 1 of 2 columns"},
		"cut in quotes":         {in: "id,name\n007,Zoë\n8,\"a\nb", want: row, err: "line 3: a cell in quotes does not end"},
		"too many cells":        {in: "id,name\n007,Zoë\n8,a,b\n", want: row, err: "line 3: column 3 has a value and no name"},
	})
}

func TestRowsThatEndInACarriageReturnAreRefusedWithThatCause(t *testing.T) {
	r := &recordReader{format: inputFormat{name: formatCSV}, maxRecords: batchRecords}
	if got, _, _ := readAll(t.Context(), r, nil, strings.NewReader("a\r1\r2\r")); len(got) > 0 || !strings.Contains(fmt.Sprint(r.err), "carriage return") {
		t.Errorf("got %q, %v", got, r.err)
	}
}

func TestRecordsOfAFileArePublishedInLargeBatches(t *testing.T) {
	const records = 10 * batchRecords
	pad := strings.Repeat("x", 200)
	for format, text := range map[string]string{
		formatJSON: strings.Repeat(`{"a":"`+pad+`"}`, records),
		formatCSV:  "a\n" + strings.Repeat(pad+"\n", records),
	} {
		r := &recordReader{format: inputFormat{name: format}, maxRecords: batchRecords}
		bodies, batches, _ := readAll(t.Context(), r, nil, strings.NewReader(text))
		if most := 2 * records / batchRecords; len(bodies) != records || batches > most {
			t.Errorf("%s: got %d records in %d batches, want %d in at most %d", format, len(bodies), batches, records, most)
		}
	}
}

func TestRecordsOfAStreamDoNotWaitForTheNext(t *testing.T) {
	for format, text := range map[string]string{formatJSON: `[{"a":"1"}`, formatCSV: "a\n1\n"} {
		in, more := io.Pipe()
		r := &recordReader{format: inputFormat{name: format}, maxRecords: batchRecords, say: t.Logf, out: make(chan batch)}
		go r.read(t.Context(), nil, in)
		go io.WriteString(more, text)
		if b := <-r.out; len(b.bodies) != 1 || string(b.bodies[0]) != `{"a":"1"}` {
			t.Errorf("%s: got %q", format, b.bodies)
		}
		more.Close()
		<-r.out
	}
}

func TestLinesThatLookLikeAnotherFormatGetAWarning(t *testing.T) {
	for in, want := range map[string]string{
		"[\n{\"a\":1}\n]\n": "--format=json", `[{"a":1},{"a":2}]`: "--format=json", "{\n\"a\":1\n}": "--format=json", `[{"a":1},{"a`: "--format=json",
		"id;first name\r\n1;Ann\r\n": "--format=csv", "\"id\",\"name\"\n1,\"a\nb\"\n": "--format=csv",
		"{\"a\":1,\"b\":2}\n{\"a\":3,\"b\":4}\n": "", "[1,2]\n[3,4]\n": "", "[INFO] up\n": "", "09:00:00,123 up\n09:00:01,456 down\n": "", "a,b\n": "",
	} {
		for _, format := range []string{"", formatLines} {
			var said strings.Builder
			r := &recordReader{delimiter: '\n', text: true, format: inputFormat{name: format}, maxRecords: batchRecords,
				say: func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }}
			readAll(t.Context(), r, nil, strings.NewReader(in))
			if warned := said.Len() > 0; warned != (want != "" && format == "") || (warned && !strings.Contains(said.String(), want)) {
				t.Errorf("%q with format %q: the warning is %q", in, format, said.String())
			}
		}
	}
}

// FuzzFormats checks that any input gives only JSON, and that a text survives as the cell of a table and as the element of an array.
func FuzzFormats(f *testing.F) {
	for _, text := range []string{"a;b\n1;\"2\n\"\n", `[1,{"a":[]}] 2`, "sep=|\na|b\n", utf16Text("[1]")} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		read := func(format, in string) ([]string, error) {
			r := &recordReader{format: inputFormat{name: format}, maxRecords: batchRecords}
			bodies, _, _ := readAll(t.Context(), r, nil, strings.NewReader(in))
			return bodies, r.err
		}
		formatWarning("", []byte(text))
		for _, format := range []string{formatJSON, formatCSV} {
			bodies, _ := read(format, text)
			for _, body := range bodies {
				if !json.Valid([]byte(body)) || !utf8.ValidString(body) {
					t.Errorf("%s gives %q", format, body)
				}
			}
		}
		if !utf8.ValidString(text) || strings.ContainsAny(text, "\r\x00") {
			return
		}
		var table bytes.Buffer
		csv.NewWriter(&table).WriteAll([][]string{{"id", "text"}, {"1", text}})
		array, _ := json.MarshalIndent([]map[string]string{{"text": text}}, "", " ")
		for format, in := range map[string]string{formatCSV: table.String(), formatJSON: string(array)} {
			var got struct{ Text string }
			if bodies, err := read(format, in); err != nil || len(bodies) != 1 || json.Unmarshal([]byte(bodies[0]), &got) != nil || got.Text != text {
				t.Errorf("%s gives %q, %v", format, bodies, err)
			}
		}
	})
}
