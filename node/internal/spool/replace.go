package spool

import (
	"errors"
	"io/fs"
	"iter"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The queues of a stopped node can be replaced as a whole. A replacement is written to a directory of its
// own, the stage, with file numbers behind those of the old queue. Its data files then join the old ones, and
// its meta file follows. That last rename makes the switch, also for a stock nsqd.

// Stopped is a queue that nobody has open.
type Stopped struct {
	Name    string
	Options *Options
}

func (s Stopped) filesIn(dir string) *queueFiles {
	return &queueFiles{disk: files.On(s.Options.Disk), dir: dir, name: s.Name}
}

func (s Stopped) open(deliver func([]message.Message)) (*Queue, error) {
	q := Open(s.Name, s.Options, deliver)
	if err := q.Unreadable(); err != nil {
		return nil, errors.Join(err, q.Close(nil))
	}
	return q, nil
}

// Repair leaves the files as a clean stop does. After a crash, a stock nsqd would otherwise miss the delay files, and the
// data files that the meta file does not know yet.
func (s Stopped) Repair() error {
	q, err := s.open(func([]message.Message) {})
	if err != nil {
		return err
	}
	q.mu.Lock()
	if saved, _, _ := q.files.loadMeta(); saved.depth != q.unread || (q.unread > 0 && saved.write.nextFile().before(q.write)) {
		err = q.files.saveMeta(q.state())
	}
	q.mu.Unlock()
	return errors.Join(err, q.Close(nil))
}

// Messages returns the messages of a repaired queue in their order. An error ends them.
func (s Stopped) Messages() iter.Seq2[message.Message, error] {
	return func(yield func(message.Message, error) bool) {
		q, err := s.open(nil)
		wanted := true
		if err == nil {
			missing := q.Depth()
			_, err = q.Browse(0, func(_ uint64, m *message.Message) bool {
				missing--
				wanted = yield(*m, nil)
				return wanted
			})
			if err == nil && wanted && missing > 0 {
				s.Options.Log.Error("failed to read all messages of a damaged disk queue", "queue", s.Name, "lost", missing)
			}
			err = errors.Join(err, q.Close(nil))
		}
		if err != nil && wanted {
			yield(message.Message{}, err)
		}
	}
}

// Remove deletes the queue with its messages.
func (s Stopped) Remove() error { return Open(s.Name, s.Options, nil).Remove() }

// Stage writes a replacement with these messages to the directory stage, and syncs it. The queue stays as it is.
func (s Stopped) Stage(stage string, messages iter.Seq2[message.Message, error]) error {
	old, _, err := s.filesIn(s.Options.Dir).loadMeta()
	if err != nil {
		return err
	}
	first := old.write.nextFile()
	for s.filesIn(s.Options.Dir).exists(first.file) {
		first = first.nextFile()
	}
	if err := s.filesIn(stage).overwriteMeta(state{read: first, write: first}); err != nil {
		return err
	}
	o := *s.Options
	o.Dir, o.Listing = stage, &Listing{numbers: map[string][]int64{}} // a new queue has no files to look for
	q, err := Stopped{s.Name, &o}.open(nil)
	if err != nil {
		return err
	}
	return errors.Join(q.putAll(messages), q.Close(nil))
}

func (q *Queue) putAll(messages iter.Seq2[message.Message, error]) error {
	var batch []message.Message
	size := 0
	for m, err := range messages {
		if err != nil {
			return err
		}
		batch = append(batch, m)
		if size += message.HeaderSize + len(m.Body); size >= writeBytes {
			if err := q.Put(batch); err != nil {
				return err
			}
			batch, size = batch[:0], 0
		}
	}
	return q.Put(batch)
}

// Install puts the replacement from Stage in the place of the queue. If it fails or is interrupted, call Unstage before
// anything else.
func (s Stopped) Install(stage string) error {
	from, to := s.filesIn(stage), s.filesIn(s.Options.Dir)
	next, known, err := from.loadMeta()
	if err != nil || !known {
		return errors.Join(errors.New("the replacement of disk queue "+s.Name+" is incomplete"), err)
	}
	old, _, err := to.loadMeta()
	if err != nil {
		return err
	}
	// The new due times include the old ones, so they fit both queues.
	if err := to.disk.Rename(from.duePath(), to.duePath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for n := next.read.file; n <= next.write.file; n++ {
		if err := to.disk.Rename(from.dataPath(n), to.dataPath(n)); err != nil {
			return err
		}
	}
	if err := to.disk.SyncDir(to.dir); err != nil {
		return err
	}
	if err := to.disk.Rename(from.metaPath(), to.metaPath()); err != nil {
		return err
	}
	if err := to.disk.SyncDir(to.dir); err != nil {
		return err
	}
	return to.removeData(old.read.file, next.read.file-1)
}

// Unstage takes the data files of an unfinished Install out of the queues of o.Dir again, where they would count as further
// messages. It leaves the stage to the caller.
func Unstage(o *Options, stage string) error {
	disk := files.On(o.Disk)
	staged, err := disk.List(stage)
	if err != nil {
		return err
	}
	for _, e := range staged {
		name, isMeta := strings.CutSuffix(e.Name, metaSuffix)
		if !isMeta {
			continue
		}
		from, to := Stopped{name, o}.filesIn(stage), Stopped{name, o}.filesIn(o.Dir)
		next, known, err := from.loadMeta()
		current, _, currentErr := to.loadMeta()
		err = errors.Join(err, currentErr)
		if err == nil && known && current.write.file < next.read.file { // otherwise a program has used those files since
			err = to.removeData(next.read.file, next.write.file)
		}
		if err != nil {
			return err
		}
	}
	return disk.SyncDir(o.Dir)
}

// removeData deletes the data files of a range of numbers, including last.
func (f *queueFiles) removeData(first, last int64) (failed error) {
	for n := first; n <= last; n++ {
		failed = errors.Join(failed, removeFile(f.disk, f.dataPath(n)))
	}
	return failed
}
