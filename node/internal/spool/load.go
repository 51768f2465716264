package spool

import (
	"errors"
	"io/fs"
	"slices"
	"strconv"
	"sync"
)

// The meta file may be old, damaged or missing, and the numbers of data files may have gaps. So only
// the directory says for certain which files a queue has.

// Listing lets the queues of a directory share one reading of it. The zero value is ready.
type Listing struct {
	mu sync.Mutex

	// numbers holds the sorted numbers of each queue's data files, as they were when the first queue
	// was opened. It is nil before that.
	numbers map[string][]int64
}

// of returns the numbers of a queue's data files. Some may be gone by now.
func (l *Listing) of(f *queueFiles) ([]int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.numbers != nil {
		return l.numbers[f.name], nil
	}
	names, err := f.disk.Names(f.dir)
	if err != nil {
		return nil, err
	}
	l.numbers = map[string][]int64{}
	for _, name := range names {
		if match := dataFileName.FindStringSubmatch(name); match != nil {
			if n, err := strconv.ParseInt(match[2], 10, 62); err == nil { // 62 bits leave room to count on
				l.numbers[match[1]] = append(l.numbers[match[1]], n)
			}
		}
	}
	for _, numbers := range l.numbers {
		slices.Sort(numbers)
	}
	return l.numbers[f.name], nil
}

// gap is a range of numbers without data files. It excludes to.
type gap struct{ from, to int64 }

// skipGap returns n or, if that is in a gap, the first number behind it.
func (f *queueFiles) skipGap(n int64) int64 {
	for _, g := range f.gaps {
		if g.from <= n && n < g.to {
			return g.to
		}
	}
	return n
}

// load returns what the files hold. The write position is that of a new file: another process may have left half a record or
// worse at the end of the last one.
//
// The meta file is as old as the last sync, so after a crash there are records behind its write position. load counts them.
func (f *queueFiles) load(listing *Listing) (s state, recounted bool, err error) {
	saved, known, err := f.loadMeta()
	if err != nil {
		return s, false, err
	}
	ends, err := f.findEnds(saved, listing)
	if err != nil {
		return s, false, err
	}
	s = saved
	if !known || !saved.fits(ends) {
		s.write, s.depth = s.read, 0 // the saved depth cannot be trusted, so count all unread records
	}
	for _, end := range ends {
		records, err := f.countRecords(later(s.write, position{file: end.file}), end)
		if err != nil {
			return s, false, err
		}
		s.depth += records
		s.write = later(s.write, end.nextFile())
	}
	if s.write = later(s.write, saved.write); s.write.offset > 0 { // that file is missing
		s.write = s.write.nextFile()
	}
	f.skipReadFiles(&s, ends)
	return s, s.depth != saved.depth, nil
}

func later(a, b position) position {
	if a.before(b) {
		return b
	}
	return a
}

// findEnds returns the end of each data file from the read position of s on.
func (f *queueFiles) findEnds(s state, listing *Listing) (ends []position, _ error) {
	listed, err := listing.of(f)
	if err != nil {
		return nil, err
	}
	for n := s.read.file; ; {
		file, err := f.disk.Stat(f.dataPath(n))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		exists := err == nil && !file.IsDir
		if exists {
			ends = append(ends, position{n, file.Size})
		}
		switch next, _ := slices.BinarySearch(listed, n+1); {
		case exists || n < s.write.file:
			n++
		case next < len(listed):
			n = listed[next]
		default:
			return ends, nil
		}
	}
}

// fits reports whether a meta file agrees with itself, and with the ends of the data files.
func (s state) fits(ends []position) bool {
	exists := func(at position) bool {
		return slices.ContainsFunc(ends, func(end position) bool { return end.file == at.file && end.offset >= at.offset })
	}
	next := s.read
	if slices.Contains(ends, next) && next != s.write {
		next = next.nextFile()
	}
	return (s.depth <= 0) == (s.read == s.write) && exists(next) && exists(s.write)
}

// countRecords counts the records from a position to the end of its file.
func (f *queueFiles) countRecords(at, end position) (records int64, _ error) {
	for at.before(end) {
		p, err := f.scan(at, never, nil)
		if err != nil {
			return 0, err
		}
		if !p.damaged && end.offset > p.end { // a partial record, which was never acknowledged
			_ = f.disk.Truncate(f.dataPath(at.file), p.end) // only a stock nsqd needs that; this package skips it
		}
		records += p.records
		at = at.after(p)
	}
	return records, nil
}

// skipReadFiles moves the read position to the first file that has more to read. It removes the files
// before that, and notes the gaps behind it.
func (f *queueFiles) skipReadFiles(s *state, ends []position) {
	for ; len(ends) > 0; ends = ends[1:] {
		s.read = later(s.read, position{file: ends[0].file})
		if size := f.size(s.read.file); size < 0 || size > s.read.offset { // countRecords may have shortened it
			break
		}
		_ = f.disk.Remove(f.dataPath(s.read.file))
	}
	if len(ends) == 0 {
		s.read = s.write
	}
	next := s.read.file
	for _, end := range append(ends, s.write) {
		if end.file > next {
			f.gaps = append(f.gaps, gap{next, end.file})
		}
		next = end.file + 1
	}
}

// setAsideFinished renames the data files before the read position, as a copy of the directory in two passes leaves
// them. Only the meta file says that they are finished, and an empty queue removes that. It deletes none, because
// somebody may have put one back on purpose. q.mu is held.
func (q *Queue) setAsideFinished(listing *Listing) {
	numbers, _ := listing.of(&q.files) // the queue was loaded from it
	for _, n := range numbers {
		if n >= q.read.file {
			return
		}
		path := q.files.dataPath(n)
		if err := q.files.disk.Rename(path, path+".finished"); err == nil {
			q.o.Log.Warn("data file set aside, because the queue has been read beyond it", "queue", q.files.name, "file", path+".finished")
		} else if !errors.Is(err, fs.ErrNotExist) {
			q.logFailure("failed to set aside a file with finished messages", err)
		}
	}
}
