//go:build unix

package spool

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// fill uses up all free space of a file system.
func fill(t testing.TB, dir string) {
	t.Helper()
	file, err := os.OpenFile(filepath.Join(dir, "other"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if errors.Is(err, syscall.ENOSPC) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for size := 4096; size > 0; {
		if _, err := file.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
}

// TestFullDiskDeliversOnce checks that accepted messages are read once, in order, and that reading frees space.
func TestFullDiskDeliversOnce(t *testing.T) {
	for _, put := range []int{1, 100} {
		for name, c := range map[string]struct {
			others bool // fill the rest of the disk
			pause  func(*testing.T, *Queue) *Queue
		}{
			"by the queue":                   {pause: func(_ *testing.T, q *Queue) *Queue { return q }},
			"by others":                      {true, func(_ *testing.T, q *Queue) *Queue { return q }},
			"by others, with slow consumers": {true, func(t *testing.T, q *Queue) *Queue { closeAsIdle(t, q); return q }},
			"by others, with restarts": {true, func(t *testing.T, q *Queue) *Queue {
				if err := q.Close(nil); err != nil {
					t.Fatal(err)
				}
				return Open("q", q.options(), nil)
			}},
		} {
			t.Run(fmt.Sprintf("%s, %d at once", name, put), func(t *testing.T) {
				o := testOptions(t)
				o.Dir, o.SyncEvery = smallFileSystem(t, 512<<10), 100
				q := Open("q", o, nil)
				next := message.ID(1)
				write := func(n int) error {
					batch := numbered(next, n)
					for i := range batch {
						batch[i].Body = strings.Repeat("x", 100)
					}
					err := q.Put(batch)
					if err == nil {
						next += message.ID(n)
					}
					return err
				}
				for err := error(nil); err == nil; err = write(put) {
					if c.others && next > 1000 {
						fill(t, o.Dir)
					}
				}
				if q.o.Health.Err() == nil {
					t.Error("Health reports no error on a full disk")
				}
				want := message.ID(1)
				for round := 0; q.Depth() > 0 && round < 400; round++ {
					for _, m := range takeFrom(t, q, 50) {
						if m.ID != want {
							t.Fatalf("got message %d, want %d", m.ID, want)
						}
						want++
					}
					if round%10 == 0 {
						q = c.pause(t, q)
					}
				}
				if want != next {
					t.Errorf("%d messages came, %d were stored", want-1, next-1)
				}
				if err := write(put); err != nil || q.o.Health.Err() != nil {
					t.Errorf("with room again: %v, health %v", err, q.o.Health.Err())
				}
				if err := q.Remove(); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// TestFilesThatCannotGrow simulates a full disk without root, by limiting the file size of a subprocess.
func TestFilesThatCannotGrow(t *testing.T) {
	if os.Getenv("SPOOL_TEST_LIMITED") == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "SPOOL_TEST_LIMITED=yes")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	q := openQueue(t, testOptions(t), nil)
	var usual syscall.Rlimit
	succeed(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &usual))
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 10_000, Max: usual.Max}); err != nil {
		t.Skip(err)
	}
	defer func() { succeed(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &usual)) }() // a coverage profile is larger
	next := message.ID(1)
	for range 5 {
		for q.Put(numbered(next, 40)) == nil {
			next += 40
		}
		first := next - message.ID(q.Depth())
		wantIDs(t, takeFrom(t, q, 10_000), idRange(first, next-1)...)
	}
	if next < 1000 {
		t.Errorf("%d messages were stored", next-1)
	}
}

// TestDueTimesOnAFullDisk checks that loading expired entries needs no free space.
func TestDueTimesOnAFullDisk(t *testing.T) {
	o := testOptions(t)
	o.Dir = smallFileSystem(t, 256<<10)
	batch, due := deferredBy(1, 0, 2)
	content := slices.Concat(appendDue(nil, 9, 1), appendDue(nil, 1, due[0]), appendDue(nil, 3, due[2]), []byte("torn"))
	q := Open("q", o, nil)
	putOrFail(t, q, numbered(1, len(batch)))
	if err := q.Close(nil); err != nil {
		t.Fatal(err)
	}
	dirContent{"q.due.dat": content}.write(t, o.Dir)
	fill(t, o.Dir)
	if got := duesOf(takeFrom(t, openQueue(t, o, nil), 5)); !slices.Equal(got, due) {
		t.Errorf("due %d, want %d", got, due)
	}
}
