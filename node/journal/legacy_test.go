package journal

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

// The archives in testdata hold journals that earlier releases wrote, with a log, two snapshots and a data file. Never write them again.
// Topic orders had 600 messages, of which its channel got the first 110 and finished nine in ten. Topic waiting has every tenth.
func forOldJournals(t *testing.T, test func(t *testing.T, load func(seed uint64) *simdisk.Disk)) {
	for _, release := range []string{"format1-0.2.0", "format1-with-facts"} {
		archive, err := zip.OpenReader(filepath.Join("testdata", release+".zip"))
		must(t, err)
		t.Cleanup(func() { _ = archive.Close() })
		for _, how := range []string{"closed", "killed"} {
			inBubble(t, release+"/"+how, func(t *testing.T) {
				test(t, func(seed uint64) *simdisk.Disk {
					disk := newDisk(seed)
					for _, f := range archive.File {
						if name, ok := strings.CutPrefix(f.Name, how); ok && !f.FileInfo().IsDir() {
							content, err := fs.ReadFile(archive, f.Name)
							must(t, err)
							disk.Put(filepath.Join("journal", name), content)
						}
					}
					return disk
				})
			})
		}
	}
}

// unfinishedOf returns the beginnings of the unfinished messages of a topic.
func unfinishedOf(t *testing.T, j *Journal, topic string) (all []string) {
	t.Helper()
	must(t, j.topic(topic).Read(func(m Stored) error { all = append(all, m.Body[:11]); return nil }))
	return all
}

func wantOldMessages(t *testing.T, j *Journal) {
	t.Helper()
	var orders, waiting []string
	for n := range 600 {
		if body := fmt.Sprintf("message %03d", n); n%10 == 0 {
			orders, waiting = append(orders, body), append(waiting, body)
		} else if n >= 110 {
			orders = append(orders, body)
		}
	}
	if j.Verify(); !slices.Equal(unfinishedOf(t, j, "orders"), orders) || !slices.Equal(unfinishedOf(t, j, "waiting"), waiting) || j.Stats().Damaged > 0 {
		t.Fatalf("got %q, %q and %d damaged parts", unfinishedOf(t, j, "orders"), unfinishedOf(t, j, "waiting"), j.Stats().Damaged)
	}
}

func TestMissingLastFileOfAnOldJournalIsDamage(t *testing.T) {
	forOldJournals(t, func(t *testing.T, load func(uint64) *simdisk.Disk) {
		disk := load(1)
		logs := slices.DeleteFunc(slices.Collect(maps.Keys(disk.Contents())), func(name string) bool { return filepath.Ext(name) != ".wal" })
		must(t, disk.Remove(slices.Max(logs)))
		if openOn(t, disk, Options{}).Stats().Damaged == 0 {
			t.Error("no damage is reported")
		}
	})
}

// TestOldJournalSurvivesACrashAtAnyPointOfTheSwitch goes on until the old log has left the list, and the old snapshots are replaced.
func TestOldJournalSurvivesACrashAtAnyPointOfTheSwitch(t *testing.T) {
	forOldJournals(t, func(t *testing.T, load func(uint64) *simdisk.Disk) {
		step := 1
		if testing.Short() {
			step = 7
		}
		for changes, cut := 0, true; cut; changes += step {
			disk := load(uint64(changes))
			disk.CutPower(changes)
			if j, err := Open(Options{Dir: "journal", Log: slog.New(slog.DiscardHandler), Disk: disk, fileBytes: 16 << 10}); err == nil {
				_ = j.topic("new").Publish(batch("x"))
				time.Sleep(20 * time.Second)
				if first, _ := j.replica.files.Range(); !disk.Off() && first > 0 {
					t.Fatalf("the log still begins with entry %d", first)
				}
				_ = j.Close()
			}
			cut = disk.Off()
			j := openOn(t, disk.Restart(changes%2 == 0), Options{})
			wantOldMessages(t, j)
			must(t, j.Close())
		}
	})
}

func TestOldJournalOpensOnAFullDisk(t *testing.T) {
	forOldJournals(t, func(t *testing.T, load func(uint64) *simdisk.Disk) {
		disk := load(1)
		disk.Full.Store(true)
		j := openOn(t, disk, Options{})
		time.Sleep(10 * time.Second)
		wantOldMessages(t, j)
		disk.Full.Store(false)
		publish(t, j.topic("new"), "x")
	})
}

// The newest snapshot is damaged too, so that the entry is needed.
func TestDamageInAnOldLogCostsOnlyItsEntry(t *testing.T) {
	forOldJournals(t, func(t *testing.T, load func(uint64) *simdisk.Disk) {
		disk := load(1)
		names := slices.Sorted(maps.Keys(disk.Contents()))
		newest := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".bin") })] // 1-12x comes before 1-86
		flipAfter(t, disk, newest, "orders")
		flipAfter(t, disk, names[slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, "0121-") })], "message 595")
		j := openOn(t, disk, Options{})
		if got := unfinishedOf(t, j, "orders"); len(got) != 500 || slices.Contains(got, "message 591") || j.Stats().Damaged != 2 {
			t.Errorf("got %d of 501 messages and %d damaged parts, want ten fewer, nine that come again, and two", len(got), j.Stats().Damaged)
		}
	})
}
