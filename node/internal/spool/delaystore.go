package spool

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	delayDirSuffix = ".delayed"

	// A file is full at a share of all delays, within limits. A stop may have to rewrite that much.
	delayFileShare = 16
	minDelayFile   = 512 << 10
	maxDelayFile   = 8 << 20

	// maxDelaySlots limits the messages in a file, because an unsorted one is searched whole for
	// those that are due.
	maxDelaySlots = 16 << 10

	// manyDelayFiles is the number of files from which small ones are merged.
	manyDelayFiles = 128
)

// delayStore is the directory with a channel's delay files. Its owner guards it.
//
// Messages are appended to one file. When that is full it is sorted, with the soonest message last. Messages then leave
// by truncation, which frees their space at once and leaves no holes. That keeps a stop quick: a stock nsqd would
// deliver the holes, so only a file without any can join the queue by a rename.
type delayStore struct {
	queue *queueFiles
	log   *slog.Logger

	// all holds the files in the order of their numbers.
	all []*delayFile

	// current is the file that takes new messages. If it is nil, the next put begins one.
	current *delayFile

	// last is the highest number that a file has had. It is 0 while there is no directory.
	last int64
}

func (f *queueFiles) delayDir() string { return filepath.Join(f.dir, f.name+delayDirSuffix) }

func (s *delayStore) file(number int64) *delayFile {
	return &delayFile{queue: s.queue, path: filepath.Join(s.queue.delayDir(), fmt.Sprintf("%012d", number))}
}

func (s *delayStore) newFile() *delayFile {
	s.last++
	s.all = append(s.all, s.file(s.last))
	return s.all[len(s.all)-1]
}

// list returns the files that have records or an index, in order and not loaded. It deletes unfinished ones.
func (s *delayStore) list() (found []*delayFile, _ error) {
	names, err := s.queue.disk.Names(s.queue.delayDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	s.last = 1
	slices.Sort(names)
	for _, name := range names {
		base, _, _ := strings.Cut(name, ".")
		number, notOurs := strconv.ParseInt(base, 10, 64)
		_, hasIndex := slices.BinarySearch(names, base+indexSuffix)
		switch {
		case err != nil || notOurs != nil:
			continue
		case name == base+indexSuffix, name == base+dataSuffix && !hasIndex:
			found = append(found, s.file(number))
		case name != base+dataSuffix:
			_ = s.queue.disk.Remove(filepath.Join(s.queue.delayDir(), name)) // the next start tries again
		}
		s.last = max(s.last, number)
	}
	return found, err
}

// load reads the indexes. Like the due file, it lets no message be due after latest.
func (s *delayStore) load(now, latest int64) error {
	found, err := s.list()
	if err != nil {
		return err
	}
	for _, f := range found {
		if err := s.loadFile(f, now, latest); err != nil {
			return err
		}
	}
	s.all = found
	s.dropEmpty()
	if n := len(s.all); n == 0 {
		s.logFailure(s.clear())
	} else if s.all[n-1].unsorted {
		s.current = s.all[n-1]
	}
	return nil
}

// loadFile fills f from its index, which it repairs if it is damaged, and cuts off an incomplete last
// record. It corrects due times for a wrong clock, and caps them at latest.
func (s *delayStore) loadFile(f *delayFile, now, latest int64) error {
	path := f.path + dataSuffix
	data, err := s.queue.disk.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	index, err := f.readIndex(path, data.Size)
	if err != nil {
		return err
	}
	if index.damaged {
		s.log.Warn("index of deferred messages is damaged or missing; all are kept, but some may come early",
			"queue", s.queue.name, "file", f.path+indexSuffix, "count", len(index.entries), "early", index.early)
		s.logFailure(s.queue.disk.Replace(f.path+indexSuffix, encodeIndex(index.entries))) // or the next start rebuilds it too
	}
	for _, e := range index.entries {
		m := e.header()
		e.due = min(m.Due-m.DueAhead(now), latest)
		f.add(e)
	}
	if f.size < data.Size {
		s.log.Warn("incomplete deferred messages were dropped", "queue", s.queue.name, "file", path, "bytes", data.Size-f.size)
	}
	for e := range f.entries {
		if e.isHole() {
			f.forget(e)
		}
	}
	s.logFailure(f.trim())
	return nil
}

// logFailure is for errors that cost only disk space, or duplicates after a crash.
func (s *delayStore) logFailure(err error) {
	if err != nil {
		s.log.Error("failed to compact the deferred messages of disk queue", "queue", s.queue.name, "err", err)
	}
}

func (s *delayStore) dropEmpty() {
	s.all = slices.DeleteFunc(s.all, func(f *delayFile) bool { return f.live == 0 })
	if s.current != nil && s.current.live == 0 {
		s.current = nil
	}
}

// entries yields all messages, in the order in which they are cheapest to remove.
func (s *delayStore) entries(yield func(*delay) bool) {
	for _, f := range s.all {
		for e := range f.entries {
			if !yield(e) {
				return
			}
		}
	}
}

// put stores all of a batch, or nothing.
func (s *delayStore) put(batch []message.Message) (stored []*delay, _ error) {
	if s.last == 0 && len(batch) > 0 {
		if err := s.queue.disk.MakeDir(s.queue.delayDir()); err != nil {
			return nil, err
		}
	}
	for len(batch) > 0 {
		s.makeRoom()
		some, err := s.current.append(message.Front(batch, maxDelaySlots, minDelayFile))
		if err != nil {
			s.remove(stored)
			return nil, err
		}
		stored, batch = append(stored, some...), batch[len(some):]
	}
	return stored, nil
}

// makeRoom makes sure that s.current can take messages. Before it begins a new file, it sorts or
// syncs the full one, and merges the two smallest if there are many.
func (s *delayStore) makeRoom() {
	var bytes int64
	for _, f := range s.all {
		bytes += f.live
	}
	full := min(max(bytes/delayFileShare, minDelayFile), maxDelayFile)
	if f := s.current; f != nil {
		switch {
		case f.size < full && len(f.slots) < maxDelaySlots && !f.stale:
			return
		case f.unsorted || f.hasHoles():
			s.logFailure(s.rewrite(f))
		default:
			s.logFailure(f.sync()) // or a stop would have to
		}
	}
	if len(s.all) >= manyDelayFiles { // a few long delays among many short ones would keep a file each
		bySize := slices.Clone(s.all)
		slices.SortFunc(bySize, func(a, b *delayFile) int { return cmp.Compare(a.live, b.live) })
		if a, b := bySize[0], bySize[1]; a.live+b.live < minDelayFile {
			s.logFailure(s.rewrite(a, b))
		}
	}
	s.current = s.newFile()
}

// rewrite replaces files by one that is sorted and has no holes.
func (s *delayStore) rewrite(old ...*delayFile) (err error) {
	defer s.dropEmpty()
	var entries []*delay
	for _, f := range old {
		entries = slices.AppendSeq(entries, f.entries)
	}
	slices.SortFunc(entries, soonestLast)
	if err := s.newFile().fill(entries); err != nil {
		return err
	}
	for _, f := range old {
		err = errors.Join(err, f.delete())
	}
	return err
}

// closeHoles rewrites the files that have holes.
func (s *delayStore) closeHoles() error {
	for _, f := range slices.Clone(s.all) {
		if f.hasHoles() {
			if err := s.rewrite(f); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove takes out those of the messages that are still there.
func (s *delayStore) remove(entries []*delay) {
	byFile := map[*delayFile][]*delay{}
	for _, e := range entries {
		byFile[e.file] = append(byFile[e.file], e)
	}
	isWasteful := func(f *delayFile) bool { return f.size-f.live > max(f.live, minDelayFile) }
	for _, f := range slices.Clone(s.all) {
		if byFile[f] == nil {
			continue
		}
		wasTried := isWasteful(f) // on a full disk, each removal would otherwise begin another copy
		s.logFailure(f.remove(byFile[f]))
		if isWasteful(f) && !wasTried {
			s.logFailure(s.rewrite(f))
		}
	}
	s.dropEmpty()
}

// markOverdue marks and returns the messages that have become due, in order. next is when the next one does, or never.
func (s *delayStore) markOverdue(now int64) (overdue []*delay, next int64) {
	next = never
	for _, f := range s.all {
		for e := range f.entries {
			if e.overdue {
				continue
			}
			if e.due <= now {
				e.overdue = true
				overdue = append(overdue, e)
			} else if next = min(next, e.due); !f.unsorted {
				break
			}
		}
	}
	slices.SortFunc(overdue, soonestFirst)
	return overdue, next
}

// sync syncs the files, and the directory if one of them is new: a power cut takes a file whose name is not synced.
func (s *delayStore) sync() (err error) {
	for _, f := range s.all {
		err = errors.Join(err, f.sync())
	}
	if err != nil || !slices.ContainsFunc(s.all, func(f *delayFile) bool { return !f.nameSynced }) {
		return err
	}
	if err := s.queue.disk.SyncDir(s.queue.delayDir()); err != nil {
		return err
	}
	for _, f := range s.all {
		f.nameSynced = true
	}
	return nil
}

// clear deletes the directory with all messages.
func (s *delayStore) clear() error {
	for e := range s.entries {
		e.file = nil
	}
	s.all, s.current = nil, nil
	if s.last == 0 {
		return nil
	}
	err := s.queue.disk.RemoveAll(s.queue.delayDir())
	if err == nil {
		s.last = 0
	}
	return err
}
