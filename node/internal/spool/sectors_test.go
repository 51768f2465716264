package spool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// emptyRecord returns a message without a body, as a data file has it.
func emptyRecord() []byte {
	return message.AppendRecord(binary.BigEndian.AppendUint32(nil, message.HeaderSize), &message.Message{ID: 999})
}

func TestBadSectorCostsOnlyTheRecordsInIt(t *testing.T) {
	const data, size = "q.diskqueue.000000.dat", 1000
	for name, c := range map[string]struct {
		file    string
		sectors []int
		passes  bool
	}{
		"first":     {file: data, sectors: []int{0}},
		"several":   {file: data, sectors: []int{2, 3, 5}},
		"last":      {file: data, sectors: []int{9}},
		"passing":   {file: data, sectors: []int{2}, passes: true},
		"meta file": {file: "q.diskqueue.meta.dat", sectors: []int{0}},
		"due times": {file: "q.due.dat", sectors: []int{0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, disk := testOptions(t), &simdisk.BadDisk{System: files.OS{}}
			o.Disk = disk
			batch := numbered(1, 40)
			batch[0].Due = time.Now().Add(time.Hour).UnixNano()
			var want []message.ID
			for i := range batch {
				batch[i].Body = strings.Repeat("x", size-2*recordHead-1) + string(emptyRecord()) + "x" // which must not be taken for one
				hit := slices.Contains(c.sectors, i*size/files.SectorSize) || slices.Contains(c.sectors, (i*size+size-1)/files.SectorSize)
				if !hit || c.passes || c.file != data {
					want = append(want, batch[i].ID)
				}
			}
			err := Open("q", o, nil).Close(batch)
			for _, sector := range c.sectors {
				disk.Spoil(filesLike(t, o, c.file)[0], sector*files.SectorSize)
			}
			if err = errors.Join(err, Check(disk, o.Dir)); err != nil {
				t.Fatal(err)
			}
			if c.passes {
				time.AfterFunc(files.SectorPatience-time.Second, disk.Heal)
			}
			var in inbox
			q := openQueue(t, o, in.deliver)
			q.Want(100)
			time.Sleep(time.Minute)
			if got := message.IDs(in.messages()); !slices.Equal(got, want) || q.Depth() != 0 {
				t.Errorf("%s: got %d and the depth %d, want %d", name, got, q.Depth(), want)
			}
		})
	}
}

func FuzzFindRecord(f *testing.F) {
	f.Add(append([]byte("rest of a body"), emptyRecord()...))
	f.Fuzz(func(t *testing.T, content []byte) {
		queue := &queueFiles{maxRecord: 100}
		r := &dataReader{sectors: queue.reader("", bytes.NewReader(content)), resumeAt: 1}
		at, err := queue.findRecord(r, never)
		if p, _ := queue.scanRecords(r, r.between(at, never), at, nil); err != nil || (at > 0 && p.records == 0) {
			t.Errorf("got %v and the offset %d, where no record is", err, at)
		}
	})
}
