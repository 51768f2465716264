package commands

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// readAll collects the batches of a recordReader.
func readAll(ctx context.Context, r *recordReader, files []string, in io.Reader) (bodies []string, batches int, empty int64) {
	r.out, r.receiverDone = make(chan batch), make(chan struct{})
	if r.say == nil {
		r.say = func(string, ...any) {}
	}
	go r.read(ctx, files, in)
	for b := range r.out {
		batches++
		empty += b.empty
		for _, body := range b.bodies {
			bodies = append(bodies, string(body))
		}
	}
	return bodies, batches, empty
}

func TestRecords(t *testing.T) {
	long := strings.Repeat("x", 3*inputBuffer)
	for name, c := range map[string]struct {
		in        string
		delimiter byte
		whole     bool
		want      []string
		empty     int64
	}{
		"lines":                            {"a\nb\n", '\n', false, []string{"a", "b"}, 0},
		"a last line without its end":      {"a\nbc", '\n', false, []string{"a", "bc"}, 0},
		"empty lines":                      {"\n\na\n\n", '\n', false, []string{"a"}, 3},
		"a carriage return in exact bytes": {"a\r\n", '\n', false, []string{"a\r"}, 0},
		"another delimiter":                {"a,b,c", ',', false, []string{"a", "b", "c"}, 0},
		"the newline that echo adds":       {"a,b,c\n", ',', false, []string{"a", "b", "c"}, 0},
		"newlines inside of records":       {"a\nb\x00c\n\x00", 0, false, []string{"a\nb", "c\n"}, 0},
		"nothing":                          {"", '\n', false, nil, 0},
		"longer than the buffer":           {long + "\n" + "b", '\n', false, []string{long, "b"}, 0},
		"all of it":                        {"a\nb\n", '\n', true, []string{"a\nb\n"}, 0},
		"all of nothing":                   {"", '\n', true, nil, 1},
	} {
		for way, in := range map[string]io.Reader{"at once": strings.NewReader(c.in), "in halves": iotest.HalfReader(strings.NewReader(c.in))} {
			t.Run(name+", "+way, func(t *testing.T) {
				r := &recordReader{delimiter: c.delimiter, whole: c.whole, maxRecords: batchRecords}
				got, _, empty := readAll(t.Context(), r, nil, in)
				if !slices.Equal(got, c.want) || empty != c.empty || r.err != nil {
					t.Errorf("got %d records %.80q, %d empty, error %v", len(got), got, empty, r.err)
				}
			})
		}
	}
}

func TestCRLFAndByteOrderMarkAreStripped(t *testing.T) {
	for in, want := range map[string][]string{
		"one\r\ntwo\r\n":              {"one", "two"},
		"one\r\ntwo\r":                {"one", "two"},
		"\xef\xbb\xbf{\"a\":1}\n{}":   {`{"a":1}`, "{}"},
		"a\rb\r\r\nc\n\r\n":           {"a\rb\r", "c"},
		"\xef\xbb\xbf\xef\xbb\xbfx\n": {"\xef\xbb\xbfx"},
	} {
		r := &recordReader{delimiter: '\n', text: true, maxRecords: batchRecords}
		if got, _, _ := readAll(t.Context(), r, nil, strings.NewReader(in)); !slices.Equal(got, want) || r.err != nil ||
			r.pending.after.offset != int64(len(in)) {
			t.Errorf("%q: got %q, %v, at byte %d", in, got, r.err, r.pending.after.offset)
		}
	}
	r := &recordReader{delimiter: ',', text: true, maxRecords: batchRecords}
	if got, _, _ := readAll(t.Context(), r, nil, strings.NewReader("a,b\r\n")); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("with another delimiter: got %q", got)
	}
}

func TestBinaryInputIsNotPublished(t *testing.T) {
	const compressed = "\x1f\x8b\x08\x00\x00\n\x00\n"
	r := &recordReader{delimiter: '\n', text: true, maxRecords: batchRecords}
	if got, _, _ := readAll(t.Context(), r, nil, strings.NewReader(compressed)); len(got) > 0 || r.err == nil || !strings.Contains(r.err.Error(), "compressed") {
		t.Errorf("from standard input: got %q, %v", got, r.err)
	}
	dir := t.TempDir()
	good, bad := filepath.Join(dir, "good"), filepath.Join(dir, "bad")
	for name, text := range map[string]string{good: "1\n", bad: compressed} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var errOut bytes.Buffer
	args := []string{"--topic=t", "--nsqd-tcp-address=127.0.0.1:1", "--retry=0s", good, bad}
	if status := Pub().Run(args, cli.Stdio{Err: &errOut}); status != cli.ExitFault || !strings.Contains(errOut.String(), bad+": it contains zero bytes, so it is compressed") {
		t.Errorf("exit status %d: %s", status, errOut.String())
	}
}

func TestPubRejectsSecondTopic(t *testing.T) {
	var errOut bytes.Buffer
	if status := Pub().Run([]string{"--topic=a", "--topic=b"}, cli.Stdio{Err: &errOut}); status != cli.ExitUsage ||
		!strings.Contains(errOut.String(), "already set to a") {
		t.Errorf("exit status %d: %s", status, errOut.String())
	}
}

func TestRecordsThatHaveArrivedDoNotWait(t *testing.T) {
	in, out := io.Pipe()
	defer out.Close()
	r := &recordReader{delimiter: '\n', maxRecords: batchRecords, out: make(chan batch), receiverDone: make(chan struct{})}
	go r.read(t.Context(), nil, in)
	for _, line := range []string{"one\n", "two\nthr"} {
		if _, err := io.WriteString(out, line); err != nil {
			t.Fatal(err)
		}
		if b := receive(t, r.out); len(b.bodies) != 1 || string(b.bodies[0]) != line[:3] {
			t.Fatalf("got %q", b.bodies)
		}
	}
	close(r.receiverDone) // reading must end although nobody receives the last record
	out.Close()
	for range r.out {
	}
}

func TestBatches(t *testing.T) {
	lines := strings.Repeat("0123456789\n", 10_000)
	for most, want := range map[int]int{500: 20, 7: 1429} {
		r := &recordReader{delimiter: '\n', maxRecords: most}
		if got, batches, _ := readAll(t.Context(), r, nil, strings.NewReader(lines)); len(got) != 10_000 || batches < want {
			t.Errorf("at most %d in a batch: %d records in %d batches", most, len(got), batches)
		}
	}
	r := &recordReader{delimiter: '\n', maxRecords: batchRecords}
	big := strings.Repeat(strings.Repeat("x", batchBytes/2+1)+"\n", 6)
	if _, batches, _ := readAll(t.Context(), r, nil, strings.NewReader(big)); batches < 3 {
		t.Errorf("got %d batches of large records, want at least 3", batches)
	}
}

func TestRecordsOfFiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"a": "1\n2", "b": "3\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r := &recordReader{delimiter: '\n', maxRecords: batchRecords}
	files := []string{filepath.Join(dir, "a"), "-", filepath.Join(dir, "b")}
	if got, _, _ := readAll(t.Context(), r, files, strings.NewReader("in\n")); !slices.Equal(got, []string{"1", "2", "in", "3"}) {
		t.Errorf("got %q", got)
	}
	r = &recordReader{delimiter: '\n', maxRecords: batchRecords}
	if readAll(t.Context(), r, []string{filepath.Join(dir, "c")}, nil); !errors.Is(r.err, os.ErrNotExist) {
		t.Errorf("a file that is not there: %v", r.err)
	}
	r = &recordReader{delimiter: '\n', maxRecords: batchRecords}
	got, _, _ := readAll(t.Context(), r, nil, io.MultiReader(strings.NewReader("a\nb"), iotest.ErrReader(errors.New("the disk is gone"))))
	if len(got) != 1 || r.err == nil || !strings.Contains(r.err.Error(), "the disk is gone") {
		t.Errorf("half a line before an error: %q, %v", got, r.err)
	}
}

func TestReadingStopsOnCancel(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	read := 0
	endless := readerFunc(func(p []byte) (int, error) {
		if read++; read == 3 {
			cancel()
		}
		return copy(p, "a\nb\nc\n"), nil
	})
	r := &recordReader{delimiter: '\n', maxRecords: batchRecords}
	got, _, _ := readAll(ctx, r, nil, endless)
	if len(got) != 9 || !errors.Is(r.err, errInterrupted) {
		t.Errorf("got %d records and %v, want 9 and errInterrupted", len(got), r.err)
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestRecordsTooLong(t *testing.T) {
	for _, whole := range []bool{false, true} {
		r := &recordReader{delimiter: '\n', whole: whole, maxRecords: batchRecords}
		got, _, _ := readAll(t.Context(), r, nil, io.LimitReader(zeros{}, maxRecordBytes+10))
		if len(got) != 0 || r.err == nil || !strings.Contains(r.err.Error(), "longer than any message") {
			t.Errorf("whole %v: %d records, error %v", whole, len(got), r.err)
		}
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestDelimiter(t *testing.T) {
	for s, want := range map[string]byte{"\n": '\n', `\n`: '\n', `\t`: '\t', ",": ',', `\0`: 0, `\x00`: 0, `\x1e`: 0x1e, "\xff": 0xff, `\`: '\\', `"`: '"'} {
		if got, ok := parseDelimiter(s); got != want || !ok {
			t.Errorf("%q: got %q, %v", s, got, ok)
		}
	}
	for _, s := range []string{"", "ab", `\q`, "é", `\u00e9`} {
		if _, ok := parseDelimiter(s); ok {
			t.Errorf("%q was accepted as a single byte", s)
		}
	}
}

func BenchmarkRecords(b *testing.B) {
	lines := bytes.Repeat([]byte("0123456789012345678901234567890123456789\n"), 25_000)
	b.SetBytes(int64(len(lines)))
	for b.Loop() {
		r := &recordReader{delimiter: '\n', maxRecords: batchRecords}
		if got, _, _ := readAll(b.Context(), r, nil, bytes.NewReader(lines)); len(got) != 25_000 {
			b.Fatal(len(got))
		}
	}
}

// receive returns the next value of a channel, or fails after a minute.
func receive[T any](t testing.TB, from <-chan T) (got T) {
	t.Helper()
	select {
	case got = <-from:
	case <-time.After(time.Minute):
		t.Fatal("timed out waiting for a value")
	}
	return got
}

func TestARecordPastTheLimitOfTheNodeIsNotReadToItsEnd(t *testing.T) {
	const limit = 1 << 20
	huge := strings.Repeat("x", 18*limit)
	for name, c := range map[string]struct {
		head, tail string
		whole      bool
	}{formatLines: {}, "whole": {whole: true}, formatCSV: {head: "a,b\n1,\"", tail: `"`}, formatJSON: {head: `["`, tail: `"]`}} {
		for _, size := range []int{limit, len(huge)} {
			r := &recordReader{delimiter: '\n', whole: c.whole, maxRecords: 1, format: inputFormat{name: name}, limit: func() int { return limit }}
			body := strings.NewReader(huge[:size])
			got, _, _ := readAll(t.Context(), r, nil, io.MultiReader(strings.NewReader(c.head), body, strings.NewReader(c.tail+"\n")))
			stopped := errors.Is(r.err, errLongRecord) && body.Len() > 0
			if stopped != (size > limit) || stopped == (len(got) == 1) {
				t.Errorf("%s of %d bytes: got %d records and %v, with %d bytes unread", name, size, len(got), r.err, body.Len())
			}
		}
	}
}
