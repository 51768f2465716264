package abridge

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

const limit = 1000

func FuzzTextKeepsBothEnds(f *testing.F) {
	for _, part := range []string{"x", "错", "😀a", "\n", "a line\n", "\x80"} {
		for _, times := range []uint16{0, limit - 8, limit - 7, 5 * limit} {
			f.Add(part, times)
		}
	}
	f.Fuzz(func(t *testing.T, part string, times uint16) {
		text := "begin" + strings.Repeat(part[:min(len(part), 300)], int(times)) + "end"
		got := Text(text, limit)
		if read, err := Read(iotest.HalfReader(strings.NewReader(text)), limit); read != got || err != nil {
			t.Errorf("Read returns %q and %v, but Text %q", read, err, got)
		}
		if len(got) > limit || (got == text) != (len(text) <= limit) || (utf8.ValidString(text) && !utf8.ValidString(got)) {
			t.Errorf("got %q", got)
		}
		if !strings.HasPrefix(got, "begin") || !strings.HasSuffix(got, "end") {
			t.Errorf("an end is missing in %q", got)
		}
	})
}

func TestLeavingOutFramesKeepsTheShortError(t *testing.T) {
	text := "Traceback:\n" + strings.Repeat("  File \"a.py\", line 7, in f\n    f(order)\n", 100) + "RecursionError"
	if got := errtext.BriefError(Text(text, limit)); got != errtext.BriefError(text) {
		t.Errorf("got %q", got)
	}
}

func TestReadTakesLittleMemoryAndReportsErrors(t *testing.T) {
	r := io.MultiReader(strings.NewReader(strings.Repeat("x", 16<<20)), iotest.ErrReader(io.ErrUnexpectedEOF))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := Read(r, 32<<10)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 1<<20 || err != io.ErrUnexpectedEOF {
		t.Errorf("it took %d bytes, and returned %v", used, err)
	}
}
