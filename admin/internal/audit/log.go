// Package audit stores the logs of actions and events: a bounded number of entries in memory, and in a file with one JSON
// object on each line. It does not know what an entry says.
package audit

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// MaxEntries is the number of entries that a log keeps in memory. Its file holds up to twice as many.
const MaxEntries = 1000

// byteOrderMark begins files that some editors save.
const byteOrderMark = "\ufeff"

// Codec has what a log must know of its entries.
type Codec[E any] struct {
	// Encode returns a line for each entry.
	Encode func(...E) []byte

	// Decode returns the entry of a line, or the format of a line that is too new.
	Decode func(line []byte) (_ E, newerFormat int, _ error)

	// Kind groups the entries that push each other out of a full log.
	Kind func(*E) string

	When   func(*E) time.Time
	IsSame func(a, b *E) bool
}

// Log holds entries, oldest first.
type Log[E any] struct {
	codec Codec[E]
	disk  files.Volume

	// file is empty if the entries are kept in memory only.
	file string

	log *slog.Logger

	// mu guards the fields below. It is held while the file is written.
	mu sleep.Mutex

	// entries may exceed MaxEntries by a tenth before it is trimmed.
	entries []E

	// lines counts the lines in the file. From twice MaxEntries on, the next write replaces the
	// file; Load sets that value to force this.
	lines int
}

// New returns an empty log. It touches no file.
func New[E any](codec Codec[E], disk files.Volume, file string, log *slog.Logger) *Log[E] {
	return &Log[E]{codec: codec, disk: disk, file: file, log: log}
}

// Load reads the entries of earlier runs. It skips invalid lines, such as one that a crash truncated. A file in a newer format is
// left untouched, and this run's entries are kept in memory only.
func (l *Log[E]) Load() error {
	if l.file == "" {
		return nil
	}
	var read decodedLines[E]
	err := l.disk.StreamAround(l.file, func(in io.Reader) (err error) {
		read, err = l.codec.decodeLines(in)
		return err
	})
	damaged := errors.Is(err, files.ErrBadSector)
	switch {
	case damaged:
		l.log.Error("failed to read a part of a log of events", "file", l.file, "err", err)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("read audit log: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries, l.lines = l.codec.Trim(read.entries), read.lines
	switch {
	case read.newerFormat > 0:
		l.log.Error("audit log has a newer format, keeping new entries in memory only", "file", l.file, "format", read.newerFormat)
		l.file = ""
	case damaged, read.oversized: // an append to a damaged file might fail
		l.rewrite()
	case read.endsInLine: // rewrite the file next time, so that no entry continues a broken line
		l.lines = 2 * MaxEntries
	}
	return nil
}

// decodedLines is the content of a log file, or of a batch of copies.
type decodedLines[E any] struct {
	entries []E

	// lines also counts those that cannot be decoded.
	lines int

	// newerFormat is the format of any line that is too new to be read, or 0.
	newerFormat int

	// oversized is set if some entry was far beyond its bounds.
	oversized bool

	// endsInLine is set if the last line lacks its newline.
	endsInLine bool
}

// decodeLines returns the entries that it can read, within their bounds. It fails only if in does.
func (c Codec[E]) decodeLines(in io.Reader) (d decodedLines[E], _ error) {
	cutter := &Cutter{In: in}
	lines := bufio.NewReader(cutter)
	for {
		text, err := lines.ReadBytes('\n')
		switch e, newerFormat, err := c.Decode(bytes.TrimPrefix(text, []byte(byteOrderMark))); {
		case err != nil:
		case newerFormat > 0:
			d.newerFormat = newerFormat
		default:
			d.entries = append(d.entries, e)
		}
		if errors.Is(err, io.EOF) {
			d.oversized, d.endsInLine = cutter.HasCut, len(text) > 0
			return d, nil
		}
		if err != nil {
			return d, err
		}
		d.lines++
	}
}

// DecodeAll returns the entries that it can read from a batch of lines.
func (c Codec[E]) DecodeAll(batch []byte) []E {
	read, _ := c.decodeLines(bytes.NewReader(batch)) // memory cannot fail
	return read.entries
}

// Trim shortens a list, oldest first, to MaxEntries. It removes the oldest of the most frequent kind, so that a thousand nodes that
// start, or a script that creates topics, push out no delete.
func (c Codec[E]) Trim(list []E) []E {
	if len(list) <= MaxEntries {
		return list
	}
	counts, surplus := map[string]int{}, map[string]int{}
	for i := range list {
		counts[c.Kind(&list[i])]++
	}
	kinds := slices.Sorted(maps.Keys(counts))
	for range len(list) - MaxEntries {
		most := slices.MaxFunc(kinds, func(a, b string) int { return counts[a] - counts[b] })
		counts[most]--
		surplus[most]++
	}
	return slices.DeleteFunc(list, func(e E) bool {
		surplus[c.Kind(&e)]--
		return surplus[c.Kind(&e)] >= 0
	})
}

// Add records an entry, which must share no memory with its caller.
func (l *Log[E]) Add(e E) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, e)
	l.write(e)
}

// Merge inserts the entries that the log lacks, in the order of their times. They come with the newest first.
func (l *Log[E]) Merge(entries []E) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var added []E
	for _, e := range slices.Backward(entries) {
		if l.has(&e) {
			continue
		}
		at := len(l.entries)
		for at > 0 && l.codec.When(&l.entries[at-1]).After(l.codec.When(&e)) {
			at--
		}
		l.entries = slices.Insert(l.entries, at, e)
		added = append(added, e)
	}
	l.write(added...)
}

// Has reports whether the log has an entry.
func (l *Log[E]) Has(e *E) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.has(e)
}

func (l *Log[E]) has(e *E) bool {
	for i := range l.entries {
		if l.codec.IsSame(&l.entries[i], e) {
			return true
		}
	}
	return false
}

// All returns the entries.
func (l *Log[E]) All() []E {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.entries)
}

// AppendAfterLast adds a line to the file of a log that has no owner now. next makes its entry from the last one. It
// creates no file, and skips one that has no entry or a newer format.
func (l *Log[E]) AppendAfterLast(next func(last E) E) error {
	if err := l.Load(); err != nil || l.file == "" || len(l.entries) == 0 {
		return err
	}
	line := l.codec.Encode(next(l.entries[len(l.entries)-1]))
	return l.disk.Append(l.file, append([]byte("\n"), line...)) // a crash may have cut the last line
}

// write persists entries that were just added. It appends them to the file, or rewrites a file that has grown long. An error
// is only logged, because the action has already happened. l.mu is held.
func (l *Log[E]) write(entries ...E) {
	if len(l.entries) > MaxEntries+MaxEntries/10 { // trimming moves all entries, so it is done rarely
		l.entries = l.codec.Trim(l.entries)
	}
	if l.file == "" || len(entries) == 0 {
		return
	}
	if l.lines >= 2*MaxEntries {
		l.rewrite()
		return
	}
	l.lines += len(entries)
	if err := l.disk.Append(l.file, l.codec.Encode(entries...)); err != nil {
		l.log.Error("failed to write audit log", "err", err)
	}
}

// rewrite replaces the file with the entries in memory. l.mu is held.
func (l *Log[E]) rewrite() {
	l.lines = len(l.entries)
	if err := l.disk.Replace(l.file, l.codec.Encode(l.entries...)); err != nil {
		l.log.Error("failed to write audit log", "err", err)
	}
}

// Backward yields the entries without copying them, the latest first. It holds l.mu meanwhile.
func (l *Log[E]) Backward(yield func(*E) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = l.codec.Trim(l.entries)
	for i := range slices.Backward(l.entries) {
		if !yield(&l.entries[i]) {
			return
		}
	}
}
