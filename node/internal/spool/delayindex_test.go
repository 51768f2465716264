package spool

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// putReminders stores n small messages with the ids of a node, in a delay file of their own.
func (s *schedule) putReminders(ids *message.IDSource, n int) []message.Message {
	now := time.Now().UnixNano()
	batch := make([]message.Message, n)
	ids.Number(batch, now)
	for i := range batch {
		m := &batch[i]
		m.Timestamp, m.Due, m.Body = now, now+int64(time.Hour)-int64(i), m.ID.String()
		s.want[m.ID] = m.Due
	}
	s.delays.store.current = nil
	putOrFail(s.t, s.Queue, batch)
	return batch
}

// onReminders has three delay files of the same size, so that only the ids tell which index belongs to which.
func onReminders(t *testing.T, test func(*testing.T, *schedule)) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		time.Sleep(30 * 365 * 24 * time.Hour) // into the years that ids can express
		ids := message.NewIDSource(1)
		for range 3 {
			s.putReminders(ids, 3)
		}
		test(t, s)
	})
}

// afterDamage opens a copy of the files in which an index has other content, or none if that is nil. It expects each
// message once, and returns how many have another due time, and the log.
func (s *schedule) afterDamage(what string, index int, change func([]byte) []byte) (moved int, logged string) {
	s.t.Helper()
	o, log := s.copyAsAfterCrash(), new(strings.Builder)
	o.Log = slog.New(slog.NewTextHandler(log, nil))
	path := filesLike(s.t, o, "q.delayed/*.idx")[index]
	content, _ := os.ReadFile(path)
	os.Remove(path)
	if content = change(content); content != nil {
		dirContent{filepath.Base(path): content}.write(s.t, filepath.Dir(path))
	}
	q := Open("q", o, func([]message.Message) {})
	defer q.Remove()
	isOld := func(timestamp int64) bool { return time.Since(time.Unix(0, timestamp)) > time.Minute }
	q.Delays().DropExpired(isOld, math.MaxInt)
	seen := map[message.ID]bool{}
	for _, next := range []func() ([]message.Message, error){q.Scan(), q.Delays().Select(anyMessage, math.MaxInt).Scan} {
		batch, err := next()
		for _, m := range batch {
			due, known := s.want[m.ID]
			if !known || seen[m.ID] || m.Body != m.ID.String() || err != nil {
				s.t.Fatalf("%s: message %s is changed or repeated: %v", what, m.ID, err)
			}
			if seen[m.ID] = true; m.Due != due {
				moved++
			}
		}
	}
	if len(seen) != len(s.want) {
		s.t.Fatalf("%s: %d of %d messages are left; the log has %s", what, len(seen), len(s.want), log)
	}
	return moved, log.String()
}

func anyMessage(*message.Message) bool { return true }

func TestDamagedIndexLosesNoMessage(t *testing.T) {
	const indexSize = indexHead + 3*indexEntry
	for _, end := range []string{"kill", "clean stop"} {
		t.Run(end, func(t *testing.T) {
			onReminders(t, func(t *testing.T, s *schedule) {
				if end == "clean stop" {
					s.stop()
				}
				try := func(what string, index int, change func([]byte) []byte) {
					moved, logged := s.afterDamage(what, index, change)
					if moved > 0 && (end == "clean stop" || !strings.Contains(logged, fmt.Sprint(" early=", moved))) {
						t.Errorf("%s: %d messages have lost their due times; the log has %q", what, moved, logged)
					}
				}
				for index := range 3 {
					try(fmt.Sprint("without index ", index), index, func([]byte) []byte { return nil })
				}
				for at := 0; at < indexSize; at += 12 {
					try(fmt.Sprint("cut at ", at), 1, func(b []byte) []byte { return b[:at] })
					try(fmt.Sprint("zeros from ", at), 1, func(b []byte) []byte { clear(b[at:]); return b })
					try(fmt.Sprint("zeros up to ", at), 1, func(b []byte) []byte { clear(b[:at]); return b })
				}
				const formatAt, secondDueAt = indexHead - 1, indexHead + indexEntry
				for at := range secondDueAt + indexEntry {
					what, flip := fmt.Sprint("wrong byte at ", at), func(b []byte) []byte { b[at] ^= 0x40; return b }
					switch isDueTime := at >= indexHead && (at-indexHead)%indexEntry < 8; {
					case at == formatAt: // it looks like a later release's, so the node does not start
					case isDueTime:
						if moved, _ := s.afterDamage(what, 1, flip); moved > 1 {
							t.Errorf("%s: %d messages have other due times", what, moved)
						}
					default:
						try(what, 1, flip)
					}
				}
			})
		})
	}
}

func TestRebuiltIndexKeepsItsHoles(t *testing.T) {
	onReminders(t, func(t *testing.T, s *schedule) {
		left := s.putReminders(message.NewIDSource(2), 4)[1]
		s.delays.remove([]*delay{s.delays.store.current.slots[1]})
		delete(s.want, left.ID)
		if moved, _ := s.afterDamage("short", 3, func(b []byte) []byte { return b[:indexOffset(3)] }); moved != 1 {
			t.Errorf("%d messages have lost their due times, want 1", moved)
		}
	})
}

func TestKillDuringAWriteMakesNoDelayEarly(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		var kills []*Options
		s.disk.beforeWrite = func() error { kills = append(kills, s.copyAsAfterCrash()); return nil }
		s.put(5, time.Hour)
		s.put(5, time.Hour)
		s.disk.beforeWrite = nil
		for i, o := range kills {
			q := Open("q", o, func([]message.Message) {})
			if q.Depth() > 0 {
				t.Errorf("%d messages are due after a kill before write %d", q.Depth(), i)
			}
			q.Remove()
		}
	})
}

// FuzzCheckIndex expects an entry for each record of a sound data file, unless the listed sizes happen to fill it.
func FuzzCheckIndex(f *testing.F) {
	batch := numbered(1, 12)
	var data bytes.Buffer
	var entries []*delay
	writeBatch(&data, batch)
	for i := range batch {
		entries = append(entries, delayOf(&batch[i]))
	}
	f.Add(encodeIndex(entries))
	f.Add(encodeIndex(entries[:3]))
	f.Fuzz(func(t *testing.T, content []byte) {
		size := int64(data.Len())
		index, err := recordHeads{bytes.NewReader(data.Bytes()), size}.check(content)
		var file delayFile
		for _, e := range index.entries {
			if file.add(e); e.size < recordHead || e.end() > size {
				t.Fatalf("entry %+v is no record within %d bytes", e, size)
			}
		}
		for _, e := range parseIndex(content) {
			size -= int64(e.size)
		}
		if err != nil || (size != 0 && !slices.EqualFunc(index.entries, entries, (*delay).describes)) {
			t.Fatalf("got %d entries for %d records: %v", len(index.entries), len(entries), err)
		}
	})
}
