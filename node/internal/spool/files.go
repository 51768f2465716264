package spool

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// queueFiles are the files of one queue: numbered data files, and the meta file that tells the next process where to go on.
type queueFiles struct {
	disk      files.Volume
	dir, name string

	// maxRecord is the usual limit for the length of a record, in bytes without its prefix. A higher one
	// is damage unless isOversized says otherwise.
	maxRecord int64

	// gaps holds the numbers for which load has found no file. It does not change afterwards.
	gaps []gap

	// suspects remembers failed reads, to tell a bad sector from an error that passes.
	suspects files.Suspects
}

// position is a place in the data files, which are written and read in the order of their numbers.
type position struct{ file, offset int64 }

func (p position) nextFile() position { return position{file: p.file + 1} }

func (p position) before(q position) bool {
	return p.file < q.file || (p.file == q.file && p.offset < q.offset)
}

// limitFor returns the offset at which to stop reading a file so as not to pass p. For other files there is no limit.
func (p position) limitFor(file int64) int64 {
	if file == p.file {
		return p.offset
	}
	return never
}

// state is the content of a meta file.
type state struct {
	// depth counts the unread records.
	depth int64

	// read is the position of the next record to read, and write that of the next one to append.
	read, write position
}

// maxFiles is the most data files that a valid meta file may span: 6 TB in files of the default size.
const maxFiles = 1 << 16

func (s state) valid() bool {
	farFromOverflow := s.write.file < never-maxFiles
	return s.read.file >= 0 && s.read.offset >= 0 && s.write.offset >= 0 && !s.write.before(s.read) &&
		s.write.file-s.read.file <= maxFiles && farFromOverflow
}

func (s state) encode() []byte {
	return fmt.Appendf(nil, "%d\n%d,%d\n%d,%d\n", s.depth, s.read.file, s.read.offset, s.write.file, s.write.offset)
}

// parseState reads the three lines of a meta file. Like go-diskqueue, it ignores whatever follows them.
func parseState(content []byte) (s state, err error) {
	_, err = fmt.Sscanf(string(content), "%d\n%d,%d\n%d,%d\n",
		&s.depth, &s.read.file, &s.read.offset, &s.write.file, &s.write.offset)
	cut := bytes.Count(content, []byte("\n")) < 3 // the last number may be truncated
	if err == nil && (cut || !s.valid()) {
		err = errors.New("positions out of range")
	}
	return s, err
}

const metaSuffix = ".diskqueue.meta.dat"

func (f *queueFiles) metaPath() string { return filepath.Join(f.dir, f.name+metaSuffix) }

func (f *queueFiles) dataPath(n int64) string {
	return filepath.Join(f.dir, fmt.Sprintf("%s.diskqueue.%06d.dat", f.name, n))
}

// size returns the size of a data file, or -1 if there is none.
func (f *queueFiles) size(n int64) int64 {
	info, err := f.disk.Stat(f.dataPath(n))
	if err != nil || info.IsDir {
		return -1
	}
	return info.Size
}

func (f *queueFiles) exists(n int64) bool { return f.size(n) >= 0 }

// maxMetaSize is the size of a meta file whose five numbers all have 19 digits.
const maxMetaSize = 100

// overwriteMeta writes the meta file in place, which needs no free space, and does not sync it. The content is padded so
// that the file never shrinks: a power failure could keep the shorter length, and cut the old content off with it.
func (f *queueFiles) overwriteMeta(s state) error {
	err := f.disk.Overwrite(f.metaPath(), fmt.Appendf(nil, "%-*s\n", maxMetaSize, s.encode()))
	if files.IOError(err) { // its sector may be bad
		return f.disk.Replace(f.metaPath(), s.encode())
	}
	return err
}

// saveMeta writes the meta file so that it survives a power failure.
func (f *queueFiles) saveMeta(s state) error {
	err := f.disk.Replace(f.metaPath(), s.encode())
	if err == nil {
		return nil
	}
	if f.overwriteMeta(s) != nil { // overwriting needs no free space, so it is the fallback on a full disk
		return fmt.Errorf("write state: %w", err)
	}
	return f.disk.Sync(f.metaPath())
}

// loadMeta reads the meta file. known is false if it is missing or damaged.
func (f *queueFiles) loadMeta() (s state, known bool, err error) {
	content, err := f.reader(f.metaPath(), nil).ReadFile()
	if errors.Is(err, fs.ErrNotExist) {
		return state{}, false, nil
	}
	if err != nil && !errors.Is(err, files.ErrBadSector) {
		return state{}, false, err
	}
	if s, err = parseState(content); err == nil {
		return s, true, nil
	}
	return state{}, false, nil
}

// part is a run of records in one data file.
type part struct {
	// hasLarge is set if some record must not pass through go-diskqueue.
	hasLarge bool

	records int64

	// end is the offset after the last record.
	end int64

	// damaged is set if the bytes at end are neither a record nor the beginning of one.
	damaged bool

	// resume is the offset of the first record behind a bad sector that has ended the run. It is 0 if
	// there is none.
	resume int64

	// skipped counts the numbers after this one that belong to the same gap.
	skipped int64
}

// after returns where reading continues after a scan from p: behind the bad sector that ended it, or else in the next
// file.
func (p position) after(read part) position {
	if read.resume > 0 {
		return position{p.file, read.resume}
	}
	return position{file: p.file + 1 + read.skipped}
}

// scan counts the records from a position to an offset, damage or the end of the file. If visit is not nil, scan calls it for each
// record until it returns false.
func (f *queueFiles) scan(from position, to int64, visit func(message.Message) bool) (part, error) {
	p := part{end: from.offset}
	if next := f.skipGap(from.file); next > from.file {
		p.skipped = next - from.file - 1
		return p, nil
	}
	file, err := f.suspects.Open(f.disk, f.dataPath(from.file))
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return p, err
	}
	defer file.Close()
	r := &dataReader{sectors: f.reader(f.dataPath(from.file), file)}
	p, err = f.scanRecords(r, r.between(from.offset, to), from.offset, visit)
	if errors.Is(err, files.ErrBadSector) {
		p.damaged = true
		p.resume, err = f.findRecord(r, to)
	}
	return p, err
}

// scanRecords counts the length-prefixed records that begin at offset, and passes each to visit unless that is nil. It
// stops at the end, at an impossible length, or when visit returns false.
func (f *queueFiles) scanRecords(file io.ReaderAt, in *bufio.Reader, offset int64, visit func(message.Message) bool) (part, error) {
	p := part{end: offset}
	for more := true; more; {
		head, err := in.Peek(lengthSize)
		if err != nil {
			return p, ignoreEOF(err)
		}
		size := lengthSize + int64(int32(binary.BigEndian.Uint32(head)))
		valid := size >= recordHead
		if size > lengthSize+f.maxRecord {
			if valid, err = isOversized(file, p.end, size); err != nil {
				return p, err
			}
		}
		if !valid {
			p.damaged = true
			return p, nil
		}
		if visit == nil {
			_, err = in.Discard(int(size))
		} else {
			record := make([]byte, size)
			if _, err = io.ReadFull(in, record); err == nil {
				m, _ := message.ParseRecord(record[lengthSize:]) // the length was checked above
				more = visit(m)
			}
		}
		if err != nil {
			return p, ignoreEOF(err)
		}
		p.records++
		p.end += size
		p.hasLarge = p.hasLarge || f.isLarge(size)
	}
	return p, nil
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// remove deletes the data files of these numbers and any that follow, and then the meta file.
func (f *queueFiles) remove(from, to int64) (failed error) {
	for n := from; n <= to || f.exists(n); n = f.skipGap(n + 1) {
		failed = errors.Join(failed, removeFile(f.disk, f.dataPath(n)))
	}
	return errors.Join(failed, removeFile(f.disk, f.metaPath()))
}

func removeFile(disk files.Volume, path string) error {
	if err := disk.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
