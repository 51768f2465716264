package history

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestHistorySurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Queues: oneTopic(), File: filepath.Join(t.TempDir(), "history"), Log: slog.New(slog.DiscardHandler)}
		q := o.Queues.(*queues)
		first := New(o)
		run(t, first)
		time.Sleep(step / 2)
		for range 12 {
			q.publish(10, 500)
			time.Sleep(step)
		}
		if err := first.save(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * step) // the node is down

		o.Queues = oneTopic() // whose counters begin again, with 400 messages from disk
		o.Queues.(*queues).publish(0, 400)
		second := New(o)
		if err := second.Load(); err != nil {
			t.Fatal(err)
		}
		run(t, second)
		for _, name := range []string{"", "t", "t:c"} {
			past := second.Read([]string{name}, false, 0).Series[0]
			n := len(past.Depth)
			if got := past.Depth[n-1]; got != 400 {
				t.Errorf("%q: depth is %d, want 400", name, got)
			}
			if gap, before := past.Depth[n-5], past.Depth[n-14]; gap != -1 || before != 500 {
				t.Errorf("%q: %d while it was down and %d before, want -1 and 500, in %v", name, gap, before, past.Depth[n-20:])
			}
			if in, out := past.In[n-1], past.Out[n-1]; in != 0 || out != 0 {
				t.Errorf("%q: the restart looks like %d in and %d out", name, in, out)
			}
		}
		for what, change := range map[string]func([]byte) []byte{
			"damaged": func(b []byte) []byte { b[len(b)/2]++; return b }, "cut off": func(b []byte) []byte { return b[:2] }, "empty": func([]byte) []byte { return nil },
		} {
			b, err := os.ReadFile(o.File)
			if err == nil {
				err = os.WriteFile(o.File+what, change(b), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			damaged := o
			damaged.File += what
			if New(damaged).Load() == nil {
				t.Errorf("a file that is %s was loaded", what)
			}
		}
	})
}

// A node wrote the file in format 1, while 7 messages were waiting in channel c of topic t.
func TestHistoryOfFormat1Opens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in its time the file is not too old
		k := New(Options{Queues: oneTopic(), File: "testdata/format-1.history"})
		if err := k.Load(); err != nil {
			t.Fatal(err)
		}
		for _, s := range k.Read([]string{"", "t", "t:c"}, false, 0).Series {
			if depth, in := slices.Max(s.Depth), slices.Max(s.In); depth != 7 || in != 7 || s.Replicated != nil {
				t.Errorf("%q: depth %d, in %d, replicated %v; want 7, 7 and none", s.Of, depth, in, s.Replicated)
			}
		}
	})
}
