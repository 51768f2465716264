package traces

import (
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

func newFile(dir string) *File {
	return NewFile(NewStore(0), files.On(new(testdisk.Disk)), dir, func(int64) error { return nil }, slog.New(slog.DiscardHandler))
}

func load(dir string) *File {
	f := newFile(dir)
	f.Load(func(api.QueueName) bool { return true })
	return f
}

func TestOnlyTheTracesOfLastingChannelsSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	f := load(dir)
	for _, name := range []api.QueueName{jobs, mails, {Topic: "t", Channel: "c#ephemeral"}, {Topic: "t#ephemeral", Channel: "c"}} {
		f.store.Add(name, example("a", "first"))
		f.store.Add(name, example("b", "second"))
	}
	want := f.store.Of(jobs)
	f.Close()
	f.store.Forget(jobs)
	f.Close() // it must write no more

	f = newFile(dir)
	f.Load(func(name api.QueueName) bool { return name != mails })
	f.Close()
	if s := load(dir).store; len(s.channels) != 1 || !reflect.DeepEqual(s.Of(jobs), want) {
		t.Errorf("got %d channels, and %+v", len(s.channels), s.Of(jobs))
	}
}

func TestSavesAreFewAndWaitForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var isFull atomic.Bool
		var saves atomic.Int32
		f := load(dir)
		f.checkRoom = func(int64) error {
			saves.Add(1)
			if isFull.Load() {
				return testdisk.Err
			}
			return nil
		}
		go f.Run(t.Context())
		wantSaved := func(name api.QueueName, want int) {
			t.Helper()
			time.Sleep(2 * shortestPause)
			synctest.Wait()
			if got := load(dir).store.Of(name); len(got) != want {
				t.Errorf("the file has %+v for %v, want %d", got, name, want)
			}
		}
		for i := range 100 {
			f.store.Add(jobs, example(strings.Repeat("a", 1+i), "first"))
			time.Sleep(time.Millisecond)
		}
		wantSaved(jobs, 100)
		if saves.Load() != 2 {
			t.Errorf("it has saved %d times", saves.Load())
		}
		isFull.Store(true)
		f.store.Add(mails, example("b", "second"))
		wantSaved(mails, 0)
		wantSaved(jobs, 100)
		f.store.Forget(jobs)
		wantSaved(jobs, 0)
		isFull.Store(false)
		wantSaved(mails, 1)
	})
}

func TestARecurringErrorIsSavedWithinAnHour(t *testing.T) {
	for name, detail := range map[string]func(int) string{
		"with other ids":   strconv.Itoa,
		"with other names": func(i int) string { return strings.Repeat("x", 1+i) },
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			var saves atomic.Int32
			f := load(dir)
			f.checkRoom = func(int64) error {
				saves.Add(1)
				return nil
			}
			go f.Run(t.Context())
			for i := range 100 {
				if i == maxPerKind {
					saves.Store(0)
				}
				f.store.Add(jobs, example("a", "no customer "+detail(i)))
				time.Sleep(2 * shortestPause)
			}
			if n := saves.Load(); n != 0 {
				t.Errorf("%s: newer examples were saved %d times at once", name, n)
			}
			time.Sleep(time.Hour)
			synctest.Wait()
			if got := load(dir).store.Of(jobs); saves.Load() != 1 || !reflect.DeepEqual(got, f.store.Of(jobs)) {
				t.Errorf("%s: after an hour and %d saves, the file has %+v", name, saves.Load(), got)
			}
		})
	}
}

const stored = `{"format":1,"channels":[{"topic":"jobs","channel":"c","traces":[{"fingerprint":"","reason":"rejected",` +
	`"error":"e","text":"a\n\tb","id":"00000000000000a1","attempt":2,"worker":"w","time":"2020-01-02T03:04:05Z"}]}]}`

func TestOnlyAnIntactFileOfItsFormatIsRead(t *testing.T) {
	sealed := func(text string) string { return string(files.Seal([]byte(text))) }
	for text, want := range map[string]int{
		sealed(stored):      1,
		sealed(stored)[:90]: 0,
		strings.Replace(sealed(stored), "a1", "a2", 1):   0,
		sealed(strings.Replace(stored, ":1,", ":2,", 1)): 0,
	} {
		dir := t.TempDir()
		os.WriteFile(newFile(dir).file.Path, []byte(text), 0o600)
		if got := load(dir).store.Of(jobs); len(got) != want || (want == 1 && got[0].Text != "a\n\tb") {
			t.Errorf("got %+v from %s", got, text)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add([]byte(stored))
	f.Add(files.Seal([]byte(stored)))
	f.Add([]byte(`{"channels":[null,{"traces":[null,{"text":"\u001b\r\n"}]}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		first, second := newFile(""), NewStore(0)
		loaded, _ := first.file.Decode(data)
		first.store.restore(loaded.Value)
		checkBounds(t, first.store)
		want, _ := first.store.snapshot()
		second.restore(want)
		if got, _ := second.snapshot(); !reflect.DeepEqual(got, want) {
			t.Errorf("a restart turns %+v into %+v", want, got)
		}
	})
}

func TestADeleteIsSavedSoonAndAStopSavesNewerExamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f := load(dir)
		go f.Run(t.Context())
		f.store.Add(jobs, example("a", "no order 1"))
		f.store.Add(mails, example("b", "second"))
		time.Sleep(time.Minute)
		f.store.Forget(mails)
		time.Sleep(time.Minute)
		if got := load(dir).store.Of(mails); len(got) > 0 {
			t.Errorf("after a delete, the file has %+v", got)
		}
		f.store.Add(jobs, example("a", "no order 2"))
		f.store.Add(api.QueueName{Topic: "t", Channel: "c#ephemeral"}, example("c", "third"))
		time.Sleep(time.Minute)
		if got := load(dir).store.Of(jobs); got[0].Text != "no order 1" {
			t.Errorf("the trace of an ephemeral channel has caused a save of %+v", got)
		}
		f.Close()
		if got := load(dir).store.Of(jobs); got[0].Text != "no order 2" {
			t.Errorf("after a stop, the file has %+v", got)
		}
	})
}

func TestOnlyAFloodOfLikeErrorsIsSavedLate(t *testing.T) {
	inFrames := func(short string) *Example { return example(short, raisedAt(1, short, 9)) }
	bare := func(short string) *Example { return example(short, short) }
	for name, c := range map[string]struct {
		trace  func(short string) *Example
		floods []string
	}{
		"a name":      {inFrames, []string{"KeyError: no customer %"}},
		"no frames":   {bare, []string{"no customer %"}},
		"mostly name": {bare, []string{"unknown % x% y%"}},
		"two floods":  {inFrames, []string{"failed: no customer %", "failed: host % is down"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			var saves atomic.Int32
			f := load(dir)
			f.checkRoom = func(int64) error {
				saves.Add(1)
				return nil
			}
			go f.Run(t.Context())
			next := 1000
			flood := func(n int) (last string) {
				for range n {
					next++
					last = strings.ReplaceAll(c.floods[next%len(c.floods)], "%", word(next))
					f.store.Add(jobs, c.trace(last))
					time.Sleep(2 * shortestPause)
				}
				return last
			}
			wantSaved := func(short string) {
				t.Helper()
				synctest.Wait()
				if !slices.ContainsFunc(load(dir).store.Of(jobs), func(kept api.Trace) bool { return kept.Error == short }) {
					t.Errorf("%s: %q is not saved", name, short)
				}
			}
			flood(3 * maxPerKind)
			saves.Store(0)
			if flood(100); saves.Load() > 0 {
				t.Errorf("%s: the flood has caused %d saves", name, saves.Load())
			}
			for _, other := range []*Example{c.trace("failed: rare"), c.trace("failed: no memory"), example("elsewhere", raisedAt(2, "", 9))} {
				f.store.Add(jobs, other)
				flood(1)
				wantSaved(other.Error)
			}
			time.Sleep(floodPause)
			wantSaved(flood(1))
			last := flood(2)
			time.Sleep(time.Hour)
			wantSaved(last)
		})
	}
}
