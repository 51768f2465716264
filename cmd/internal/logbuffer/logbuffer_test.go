package logbuffer

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// reader takes no line before a time.
type reader struct {
	awayUntil time.Time
	lines     []string
}

func (r *reader) Write(line []byte) (int, error) {
	time.Sleep(time.Until(r.awayUntil))
	r.lines = append(r.lines, string(line))
	return len(line), nil
}

const lineBytes = 1 << 10

func line(n int) string { return fmt.Sprintf("%*d", lineBytes, n) }

func TestLineIsWrittenBeforeWriteReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(reader)
		w := New(r)
		for i, text := range []string{"first", strings.Repeat("x", 2*maxBytes), "last"} {
			r.awayUntil = time.Now().Add(writeTimeout / 2)
			io.WriteString(w, text)
			if len(r.lines) != i+1 || r.lines[i] != text {
				t.Fatalf("line %d is not written", i)
			}
		}
	})
}

func TestStalledReaderGetsTheNewestLinesAndACount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept, dropped = maxBytes / lineBytes, 500
		began := time.Now()
		r := &reader{awayUntil: began.Add(flushTimeout / 2)}
		w := New(r)
		w.ReportTo(slog.New(slog.NewTextHandler(w, nil)))
		for i := range 1 + dropped + kept { // the first one is being written
			io.WriteString(w, line(i))
		}
		if waited := time.Since(began); waited != writeTimeout {
			t.Errorf("the writes took %v", waited)
		}
		w.Flush() // the reader returns meanwhile
		if len(r.lines) != kept+2 || w.Dropped() != dropped {
			t.Fatalf("%d lines are written and %d dropped", len(r.lines), w.Dropped())
		}
		for i := 1; i <= kept; i++ {
			if r.lines[i] != line(dropped+i) {
				t.Fatalf("line %d is %s", i, strings.TrimSpace(r.lines[i]))
			}
		}
		if last := r.lines[kept+1]; !strings.HasSuffix(last, " lines=500\n") {
			t.Errorf("the last line is %q", last)
		}
		r.awayUntil = time.Now().Add(writeTimeout / 2)
		if io.WriteString(w, "again"); len(r.lines) != kept+3 {
			t.Error("Write does not wait for a reader that has caught up")
		}
	})
}

func TestReaderThatIsLateAtTheExitGetsTheLastLinesAndACount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{awayUntil: time.Now().Add(flushTimeout + tailTimeout/2)}
		w := New(r)
		w.ReportTo(slog.New(slog.NewTextHandler(w, nil)))
		for i := range 100 {
			io.WriteString(w, line(i))
		}
		w.Flush()
		if len(r.lines) != 4 || r.lines[2] != line(99) || !strings.HasSuffix(r.lines[3], " lines=97\n") {
			t.Errorf("the log has %v", strings.Fields(strings.Join(r.lines, " ")))
		}
	})
}

func TestFlushGivesUpOnAStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, out := io.Pipe()
		defer r.Close()
		w := New(out)
		io.WriteString(w, "x")
		began := time.Now()
		if w.Flush(); time.Since(began) != flushTimeout+tailTimeout {
			t.Errorf("the flush took %v", time.Since(began))
		}
	})
}

func TestLinesForAClosedLogAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, out := io.Pipe()
		r.Close()
		w := New(out)
		w.ReportTo(slog.New(slog.NewTextHandler(w, nil)))
		if io.WriteString(w, "x"); w.Dropped() != 1 {
			t.Errorf("%d lines are dropped, want 1", w.Dropped())
		}
	})
}
