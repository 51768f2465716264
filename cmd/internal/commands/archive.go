package commands

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// stopPause is the time that a stopping archive waits for more messages before it syncs.
const stopPause = 50 * time.Millisecond

// flushPause is the longest time for which a line stays in the buffer, where no reader of the file sees it.
const flushPause = 100 * time.Millisecond

// archive writes the messages of one topic to files, in the goroutine of run. It finishes a message after the fsync of its file.
type archive struct {
	tool  *toFileTool
	topic string

	consumer *client.Consumer
	messages chan *nsq.Message
	hangup   chan struct{} // asks to close the file, so that it can be moved

	name    string // of the current file
	nameAt  int64  // the second for which name was made
	file    *archiveFile
	last    *archiveFile   // closed; the next file may get the same name
	pending []*nsq.Message // written and not synced

	written, files atomic.Int64
}

// run returns when ctx is done and all messages that had arrived are on disk.
func (a *archive) run(ctx context.Context) (err error) {
	tick := time.NewTicker(a.tool.syncEvery)
	defer tick.Stop()
	onTick, stop := a.tick, ctx.Done()
	var flushDue <-chan time.Time // nil unless a message has come since the last flush
	for err == nil {
		select {
		case m := <-a.messages:
			err = a.write(m)
			if flushDue == nil {
				flushDue = time.After(flushPause)
			}
		case <-flushDue:
			flushDue, err = nil, a.flush()
		case <-tick.C:
			err = onTick()
		case <-a.hangup:
			err = a.close()
		case <-stop: // the consumer stops once all its messages are finished, so sync often from now on
			err = a.sync()
			a.consumer.Stop()
			tick.Reset(stopPause)
			onTick, stop = a.sync, nil
		case <-a.consumer.StopChan:
			return a.close()
		}
	}
	return err
}

// write writes a message. It syncs if max-in-flight is reached, because the nodes send no more until messages are finished.
func (a *archive) write(m *nsq.Message) error {
	if err := a.ensureFile(time.Now()); err != nil {
		return err
	}
	if err := a.file.write(m.Body); err != nil {
		return err
	}
	a.pending = append(a.pending, m)
	a.written.Add(1)
	if len(a.pending) >= a.tool.source.maxInFlight || a.consumer.IsStarved() {
		return a.sync()
	}
	return nil
}

// tick syncs, and closes a file whose time has passed even without new messages.
func (a *archive) tick() error {
	now := time.Now()
	if a.file != nil && !a.file.needsRotation(a.currentName(now), now) {
		return a.sync()
	}
	if a.tool.skipEmpty {
		return a.close()
	}
	return a.ensureFile(now)
}

func (a *archive) ensureFile(now time.Time) error {
	name := a.currentName(now)
	if a.file != nil && !a.file.needsRotation(name, now) {
		return nil
	}
	if err := a.close(); err != nil {
		return err
	}
	revision := 0
	if a.last != nil && a.last.name == name {
		revision = a.last.revision
		if a.tool.layout.revision { // if names have no revision number, the same file is reopened
			revision++
		}
	}
	file, err := a.tool.layout.open(name, revision, now)
	if err != nil {
		return err
	}
	a.file = file
	a.files.Add(1)
	if a.tool.source.verbose {
		a.tool.source.console.Say("%s: opened %s", a.topic, file.file.Name())
	}
	return nil
}

// currentName returns the current file name. It is cached for a second, the resolution of strftime.
func (a *archive) currentName(now time.Time) string {
	if second := now.Unix(); a.name == "" || second != a.nameAt {
		a.name, a.nameAt = a.tool.layout.nameAt(a.topic, now), second
	}
	return a.name
}

// flush shows the buffered lines to readers of the file, and finishes no message. It leaves a compressed file alone,
// which is readable only up to its last sync.
func (a *archive) flush() error {
	if a.file == nil || a.file.gz != nil {
		return nil
	}
	return a.file.out.Flush()
}

// sync fsyncs the file and finishes the pending messages, newest first as nsq_to_file does.
func (a *archive) sync() error {
	if a.file == nil {
		return nil
	}
	if err := a.file.sync(); err != nil {
		return err
	}
	for _, m := range slices.Backward(a.pending) {
		m.Finish()
	}
	a.pending = a.pending[:0]
	return nil
}

func (a *archive) close() error {
	if a.file == nil {
		return nil
	}
	if err := a.sync(); err != nil {
		return err
	}
	path, err := a.file.finish()
	if err != nil {
		return err
	}
	a.last, a.file = a.file, nil
	if a.tool.source.verbose {
		a.tool.source.console.Say("%s: finished %s", a.topic, path)
	}
	return nil
}

const (
	archiveDirMode  = 0o770
	archiveFileMode = 0o660 // the group is for a program that ships the files
	archiveBuffer   = 64 << 10
)

// archiveLayout holds the directories, the names and the format of files. Names follow the rules of nsq_to_file.
type archiveLayout struct {
	work, output   string // directories of open and of finished files; may be the same
	format         string // of names, with <TOPIC>, <HOST>, <PID>, <DATETIME> and <REV>
	datetime       string // strftime format
	host           string
	revision       bool // names have a revision number; otherwise <REV> is removed
	gzip           bool
	gzipLevel      int
	rotateSize     int64
	rotateInterval time.Duration
}

func (layout *archiveLayout) hasWorkDir() bool { return layout.work != layout.output }

// resolve derives the remaining fields from the flags and validates them.
func (layout *archiveLayout) resolve() (err error) {
	if layout.host, err = hostIdentifier(layout.host); err != nil {
		return err
	}
	layout.work = cmp.Or(layout.work, layout.output)
	layout.revision = layout.gzip || layout.rotateSize > 0 || layout.rotateInterval > 0 || layout.hasWorkDir()
	if layout.revision && !strings.Contains(layout.format, "<REV>") {
		return cli.WrongUsage("missing <REV> in --filename-format when gzip, rotation, or work dir enabled")
	}
	return nil
}

// checkWritable creates and removes a file, so that an unusable directory is reported before the first message.
func (layout *archiveLayout) checkWritable() error {
	for _, dir := range []string{layout.work, layout.output} {
		if err := os.MkdirAll(dir, archiveDirMode); err != nil {
			return err
		}
	}
	f, err := os.CreateTemp(layout.work, ".nsqmesh")
	if err != nil {
		return err
	}
	err = f.Close()
	if layout.hasWorkDir() && err == nil { // finished files move by a hard link, which needs one file system
		finished := filepath.Join(layout.output, filepath.Base(f.Name()))
		if err = os.Link(f.Name(), finished); err == nil {
			err = os.Remove(finished)
		}
	}
	return errors.Join(err, os.Remove(f.Name()))
}

// archiveFile is an open file of an archive.
type archiveFile struct {
	layout   *archiveLayout
	name     string // still with <REV> in it
	revision int
	opened   time.Time
	size     int64 // bytes written, before compression

	file     *os.File
	out      *bufio.Writer
	gz       *gzip.Writer // nil without gzip
	gzipOpen bool         // a gzip member has begun
}

// open creates a file, or appends to one where that is safe, with this revision or the next free one.
func (layout *archiveLayout) open(name string, revision int, now time.Time) (*archiveFile, error) {
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if layout.gzip || layout.rotateInterval > 0 {
		flags |= os.O_EXCL // never append to a compressed file, or to one that is rotated by age
	}
	for ; ; revision++ {
		path := filepath.Join(layout.work, withRevision(name, revision))
		if layout.hasWorkDir() && exists(filepath.Join(layout.output, withRevision(name, revision))) {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), archiveDirMode); err != nil {
			return nil, err
		}
		file, err := os.OpenFile(path, flags, archiveFileMode)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		a := &archiveFile{layout: layout, name: name, revision: revision, opened: now, file: file}
		if err := a.prepareAppend(); err != nil {
			file.Close()
			return nil, err
		}
		if layout.rotateSize > 0 && a.size > layout.rotateSize {
			file.Close()
			continue
		}
		return a, syncDirs(filepath.Dir(path), layout.work)
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// prepareAppend prepares an existing file for more messages. If a crash cut off its last line, it ends that line first.
func (a *archiveFile) prepareAppend() error {
	info, err := a.file.Stat()
	if err != nil {
		return err
	}
	a.size = info.Size()
	a.out = bufio.NewWriterSize(a.file, archiveBuffer)
	if a.layout.gzip {
		a.gzipOpen = true // so that gzip can also read a file without messages
		a.gz, err = gzip.NewWriterLevel(a.out, a.layout.gzipLevel)
		return err
	}
	if a.size == 0 {
		return nil
	}
	last := make([]byte, 1)
	old, err := os.Open(a.file.Name())
	if err != nil {
		return nil // the file is write-only
	}
	defer old.Close()
	if _, err := old.ReadAt(last, a.size-1); err == nil && last[0] != '\n' {
		return a.out.WriteByte('\n')
	}
	return nil
}

// write appends a message and a newline. They are on disk after the next sync.
func (a *archiveFile) write(body []byte) error {
	a.size += int64(len(body)) + 1
	if a.gz != nil {
		return a.compress(body)
	}
	// Another archive may append to the same file, so each write has only whole lines. An empty buffer
	// passes a longer line on in one piece.
	if len(body) >= a.out.Available() {
		if err := a.out.Flush(); err != nil {
			return err
		}
	}
	_, err := a.out.Write(append(append(a.out.AvailableBuffer(), body...), '\n'))
	return err
}

// compress is write for a compressed file, which no other archive shares.
func (a *archiveFile) compress(body []byte) error {
	if !a.gzipOpen {
		a.gz.Reset(a.out)
		a.gzipOpen = true
	}
	if _, err := a.gz.Write(body); err != nil {
		return err
	}
	_, err := a.gz.Write([]byte{'\n'})
	return err
}

// sync returns when everything written is on disk, and complete for gzip if it is compressed.
func (a *archiveFile) sync() error {
	if a.gzipOpen {
		if err := a.gz.Close(); err != nil {
			return err
		}
		a.gzipOpen = false
	}
	if err := a.out.Flush(); err != nil {
		return err
	}
	return a.file.Sync()
}

func (a *archiveFile) needsRotation(name string, now time.Time) bool {
	layout := a.layout
	tooOld := layout.rotateInterval > 0 && now.Sub(a.opened) > layout.rotateInterval
	tooLarge := layout.rotateSize > 0 && a.size > layout.rotateSize
	return a.name != name || tooOld || tooLarge
}

// finish syncs and closes the file, moves it to the output directory, and returns its final path.
func (a *archiveFile) finish() (string, error) {
	if err := a.sync(); err != nil {
		return "", err
	}
	if err := a.file.Close(); err != nil {
		return "", err
	}
	if !a.layout.hasWorkDir() {
		return a.file.Name(), nil
	}
	return a.move()
}

// move links the file into the output directory under a free name, and then removes the old name. So a crash cannot lose it, and
// it overwrites nothing.
func (a *archiveFile) move() (string, error) {
	for revision := a.revision; ; revision++ {
		path := filepath.Join(a.layout.output, withRevision(a.name, revision))
		if err := os.MkdirAll(filepath.Dir(path), archiveDirMode); err != nil {
			return "", err
		}
		err := os.Link(a.file.Name(), path)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return "", fmt.Errorf("move finished file: %w", err)
		}
		if err := syncDirs(filepath.Dir(path), a.layout.output); err != nil {
			return "", err
		}
		return path, os.Remove(a.file.Name())
	}
}

// syncDirs syncs dir and its parents up to root, so that a new file name survives a power cut.
func syncDirs(dir, root string) error {
	for {
		if err := files.SyncDir(dir); err != nil {
			return err
		}
		parent := filepath.Dir(dir)
		if rel, err := filepath.Rel(root, dir); err != nil || rel == "." || parent == dir {
			return nil
		}
		dir = parent
	}
}

// nameAt returns the file name for a topic at time t. withRevision fills in <REV> later.
func (layout *archiveLayout) nameAt(topic string, t time.Time) string {
	name := strings.NewReplacer(
		"<TOPIC>", topic,
		"<HOST>", layout.host,
		"<PID>", strconv.Itoa(os.Getpid()),
		"<DATETIME>", strftime(layout.datetime, t),
	).Replace(layout.format)
	if !layout.revision {
		name = strings.ReplaceAll(name, "<REV>", "")
	}
	if layout.gzip && !strings.HasSuffix(name, ".gz") {
		name += ".gz"
	}
	return name
}

func withRevision(name string, revision int) string {
	return strings.ReplaceAll(name, "<REV>", fmt.Sprintf("-%06d", revision))
}

// hostIdentifier expands <SHORT_HOST> and <HOSTNAME> in identifier. For an empty one it returns the short host name.
func hostIdentifier(identifier string) (string, error) {
	hostname, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("read host name: %w", err)
	}
	short, _, _ := strings.Cut(hostname, ".")
	return strings.NewReplacer("<SHORT_HOST>", short, "<HOSTNAME>", hostname).Replace(cmp.Or(identifier, short)), nil
}

// strftimeLayouts holds the directives that nsq_to_file supports. Others are copied unchanged.
var strftimeLayouts = map[byte]string{
	'A': "Monday", 'a': "Mon", 'B': "January", 'b': "Jan", 'd': "02", 'H': "15", 'I': "03", 'M': "04", 'm': "01",
	'p': "PM", 'S': "05", 'Y': "2006", 'y': "06", 'Z': "MST", 'z': "-0700",
}

func strftime(format string, t time.Time) string {
	var b strings.Builder
	for i := 0; i < len(format); i++ {
		if format[i] != '%' || i+1 == len(format) {
			b.WriteByte(format[i])
			continue
		}
		i++
		switch layout, known := strftimeLayouts[format[i]]; {
		case known:
			b.WriteString(t.Format(layout))
		case format[i] == '%':
			b.WriteByte('%')
		default:
			b.WriteString(format[i-1 : i+1])
		}
	}
	return b.String()
}
