package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	dueFormat = 1

	// maxFormat is the highest number that is taken for the format of a later release. A higher one
	// is damage.
	maxFormat = 255

	// dueSize is the size of an entry in bytes: an id and a due time, both big endian.
	dueSize = 16

	// dueObsolete is the number of obsolete entries that never justify rewriting the file.
	dueObsolete = 1024
)

// dueFile keeps the due times of a queue's deferred messages, for which a stock nsqd's record has no room. It is a file beside
// the queue's own that a stock nsqd ignores, so it treats these messages as not deferred.
//
// The file begins with an entry without an id, which has the format's number in place of a time. A file that begins with a message
// predates the format number, and is otherwise the same.
//
// An entry is written before its message and forgotten when the message is read. The file is only appended to, rewritten when most of
// it is obsolete, and removed when nothing is left. It is synced before the records. Its owner guards it.
type dueFile struct {
	queue *queueFiles

	// byID holds the due times of unread messages, in Unix nanoseconds. It is nil until the file is
	// loaded.
	byID map[message.ID]int64

	// copies counts the records of an id beyond the first. There can be several, because a message is
	// put at the end of its queue before it is removed from the front.
	copies map[message.ID]int

	// peak is the largest size of byID since forgetPassed rebuilt it. A map keeps the memory for that
	// many entries.
	peak int32

	syncer syncer

	notDue dueCount

	// file is opened by the first append, and nil while it is closed.
	file files.Handle

	// count is the number of entries in the file, including obsolete ones and the format entry.
	count int

	// compactAt is the count at which a failed rewrite is tried again, and otherwise 0.
	compactAt int
}

func (f *queueFiles) duePath() string { return filepath.Join(f.dir, f.name+".due.dat") }

// Check returns an error if a data directory holds files of an unknown format. A nil disk is the real one.
func Check(disk files.System, dir string) error {
	all, err := files.On(disk).List(dir)
	holdsDelays := strings.HasSuffix(dir, delayDirSuffix)
	for _, e := range all {
		switch path := filepath.Join(dir, e.Name); {
		case e.IsDir && strings.HasSuffix(path, delayDirSuffix):
			if inside := Check(disk, path); errors.Is(inside, files.ErrNewerFormat) {
				err = errors.Join(err, inside)
			}
		case strings.HasSuffix(path, ".due.dat"), holdsDelays && filepath.Ext(path) == indexSuffix:
			content, readErr := files.On(disk).ReadFile(path)
			if readErr != nil { // its queue tries again, and checks the format then
				continue
			}
			err = errors.Join(err, checkFormat(path, content))
		}
	}
	return err
}

// checkFormat returns files.ErrNewerFormat if a due file or index was written in the format of a
// later release.
func checkFormat(path string, content []byte) error {
	if len(content) < dueSize || binary.BigEndian.Uint64(content) != 0 { // the file has no format entry
		return nil
	}
	if format := binary.BigEndian.Uint64(content[8:]); format > dueFormat && format <= maxFormat {
		return fmt.Errorf("%s has format %d, this release reads up to %d: %w", path, format, dueFormat, files.ErrNewerFormat)
	}
	return nil
}

// load reads the file once, if there is one. Nothing is deferred for longer than maxDefer from now: a later due time means that the
// clock was or is wrong.
func (d *dueFile) load(now int64, maxDefer time.Duration) error {
	if d.byID != nil {
		return nil
	}
	content, err := d.queue.reader(d.queue.duePath(), nil).ReadFile()
	if errors.Is(err, files.ErrBadSector) { // the messages whose times it had are due at once
		err = d.queue.disk.Replace(d.queue.duePath(), content)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read due times: %w", err)
	}
	if err := checkFormat(d.queue.duePath(), content); err != nil {
		return err
	}
	d.count = len(content) / dueSize
	if len(content)%dueSize > 0 { // a crash tore the last entry
		if err := d.queue.disk.Truncate(d.queue.duePath(), int64(d.count)*dueSize); err != nil {
			return fmt.Errorf("truncate due times: %w", err)
		}
	}
	d.byID = parseDue(content, now, now+int64(maxDefer))
	d.copies = map[message.ID]int{}
	for _, at := range d.byID {
		d.notDue.add(at, now)
	}
	return nil
}

// parseDue returns the entries that are due after now. It caps due times at latest.
func parseDue(content []byte, now, latest int64) map[message.ID]int64 {
	due := map[message.ID]int64{}
	for ; len(content) >= dueSize; content = content[dueSize:] {
		id, at := message.ID(binary.BigEndian.Uint64(content)), int64(binary.BigEndian.Uint64(content[8:]))
		if id != 0 && at > now {
			due[id] = min(at, latest)
		}
	}
	return due
}

// add records the due times of the messages in a batch that are due after now.
func (d *dueFile) add(batch []message.Message, now int64, maxDefer time.Duration) error {
	var entries []byte
	for i := range batch {
		if m := &batch[i]; m.Due > now {
			entries = appendDue(entries, m.ID, m.Due)
		}
	}
	if len(entries) == 0 {
		return nil
	}
	if err := d.load(now, maxDefer); err != nil {
		return err
	}
	if err := d.append(entries); err != nil {
		return fmt.Errorf("write due times: %w", err)
	}
	for i := range batch {
		if m := &batch[i]; m.Due > now {
			d.remember(m, now)
		}
	}
	d.forgetPassed(now)
	return nil
}

// forgetPassed frees the memory of the due times that have passed or were taken, once those are the majority. A retry may be long due
// before the backlog ahead of it is read.
func (d *dueFile) forgetPassed(now int64) {
	const few = 32 // a node may have thousands of queues
	d.peak = max(d.peak, int32(len(d.byID)))
	if d.peak <= few || int(d.peak) <= 2*int(d.notDue.after(now))+few {
		return
	}
	toCome := map[message.ID]int64{}
	for id, at := range d.byID {
		if at > now {
			toCome[id] = at
		} else {
			delete(d.copies, id)
		}
	}
	d.byID, d.peak = toCome, int32(len(toCome))
}

// remember notes the due time of a message in memory. An id can be there several times, because a message that moves to
// the end of the queue is appended before it is removed from the front.
func (d *dueFile) remember(m *message.Message, now int64) {
	if before, known := d.byID[m.ID]; known {
		d.copies[m.ID]++
		for range d.copies[m.ID] { // all copies have the latest time
			d.notDue.add(m.Due, now)
			d.notDue.remove(before)
		}
	}
	d.byID[m.ID] = m.Due
	d.notDue.add(m.Due, now)
}

func appendFormatEntry(b []byte) []byte { return appendDue(b, 0, dueFormat) }

func appendDue(b []byte, id message.ID, at int64) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(id))
	return binary.BigEndian.AppendUint64(b, uint64(at))
}

func (d *dueFile) open() (err error) {
	if d.file == nil {
		d.file, err = d.queue.disk.Open(d.queue.duePath(), os.O_RDWR|os.O_CREATE)
	}
	return err
}

// append writes entries, all or nothing: half an entry would garble those that follow.
func (d *dueFile) append(entries []byte) error {
	if err := d.open(); err != nil {
		return err
	}
	if d.count == 0 {
		entries = append(appendFormatEntry(nil), entries...)
	}
	if _, err := d.file.WriteAt(entries, int64(d.count)*dueSize); err != nil {
		return errors.Join(err, d.file.Truncate(int64(d.count)*dueSize))
	}
	d.count += len(entries) / dueSize
	return nil
}

// take returns when a message that was read is due, 0 for at once, and forgets it.
func (d *dueFile) take(id message.ID, now int64) int64 {
	if len(d.byID) == 0 {
		return 0
	}
	at := d.byID[id]
	if d.copies[id] > 0 {
		d.copies[id]--
	} else {
		delete(d.byID, id)
		delete(d.copies, id)
	}
	if at <= now {
		return 0
	}
	d.notDue.remove(at)
	return at
}

// undo forgets the due times of messages that could not be written.
func (d *dueFile) undo(batch []message.Message, now int64) {
	for i := range batch {
		if batch[i].Due > now {
			d.take(batch[i].ID, now)
		}
	}
}

// keepOnly forgets all due times but those of these records.
func (d *dueFile) keepOnly(records []message.ID, now int64) {
	before := d.byID
	d.byID = make(map[message.ID]int64, len(records))
	d.notDue.reset()
	for _, id := range records {
		d.remember(&message.Message{ID: id, Due: before[id]}, now)
	}
}

func (d *dueFile) hasCopies() bool { return len(d.copies) > 0 }

// isUnneeded reports whether the file exists although no message has a due time.
func (d *dueFile) isUnneeded() bool { return d.count > 0 && len(d.byID) == 0 }

// hasObsolete reports whether compact would make the file smaller.
func (d *dueFile) hasObsolete() bool { return d.isUnneeded() || d.count > len(d.byID)+1 }

// isWasteful reports whether so much of the file is obsolete that compact is worth its cost.
func (d *dueFile) isWasteful() bool {
	return d.isUnneeded() || d.count > max(2*len(d.byID)+dueObsolete, d.compactAt)
}

// compact rewrites the file without its obsolete entries, or removes it.
func (d *dueFile) compact() error {
	if d.isUnneeded() {
		return d.remove()
	}
	d.closeFile()
	entries := appendFormatEntry(make([]byte, 0, (len(d.byID)+1)*dueSize))
	for id, at := range d.byID {
		entries = appendDue(entries, id, at)
	}
	if err := d.queue.disk.Replace(d.queue.duePath(), entries); err != nil {
		d.compactAt = 2 * d.count // do not try again before the file has doubled
		return fmt.Errorf("rewrite due times: %w", err)
	}
	d.count, d.compactAt = len(d.byID)+1, 0
	return nil
}

func (d *dueFile) sync() error {
	if d.count == 0 || (d.file == nil && !d.syncer.failed) {
		return nil
	}
	if err := d.open(); err != nil {
		return err
	}
	return d.syncer.sync(d.file, 0, int64(d.count)*dueSize)
}

func (d *dueFile) closeFile() {
	if d.file != nil {
		d.file.Close()
		d.file = nil
	}
}

func (d *dueFile) remove() error {
	d.closeFile()
	d.byID, d.copies, d.count, d.compactAt = map[message.ID]int64{}, map[message.ID]int{}, 0, 0
	d.notDue.reset()
	if err := removeFile(d.queue.disk, d.queue.duePath()); err != nil {
		return fmt.Errorf("remove due times: %w", err)
	}
	return nil
}
