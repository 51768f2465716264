package journal

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Inspect calls use with the journal in a directory, and changes no file. use may only read.
func Inspect(dir string, log *slog.Logger, use func(*Journal) error) error {
	return inspect(Options{Dir: dir, Log: log}, wal.Options{ReadOnly: true}, use)
}

// InspectCopy is like Inspect for a replica. Its last entries may never have been committed.
func InspectCopy(o Options, use func(*Journal) error) error {
	return inspect(o, wal.Options{Member: true, ReadOnly: true}, use)
}

// inspect replays a journal's files, and calls use with a Journal that is already closed, so that it cannot write.
func inspect(o Options, how wal.Options, use func(*Journal) error) error {
	r, err := openFiles(ReplicaOptions{Options: o, Salvage: true}, how)
	if err != nil {
		return err
	}
	defer func() { _ = r.files.Close() }() // nothing was written
	if err := r.replay(); err != nil {
		return err
	}
	r.member = soleMember{r}
	j := r.newJournal()
	j.ended = ErrClosed
	close(j.done)
	return use(j)
}

// Mend lets a closed replica open although entries after its snapshot are damaged or disputed, for when there is no
// better replica. It treats damage as a local journal does, and calls save with a snapshot that covers the whole log.
// It does not call save for an intact log.
func Mend(o Options, save func(files *wal.Store, write func(io.Writer) error) error) error {
	r, err := openFiles(ReplicaOptions{Options: o, Salvage: true}, wal.Options{Member: true})
	if err != nil {
		return err
	}
	if err = r.replay(); err == nil && (r.state.skipped || o.Disputed > 0) {
		err = save(r.files, r.state.write)
	}
	return errors.Join(err, r.files.Close())
}

// Verify reads all needed messages, log entries and snapshots to find damage, also in parts that a
// start does not read. Stats counts the damage.
func (j *Journal) Verify() {
	j.replica.maintainer.sweep() // so that messages that are no longer needed are not checked
	j.replica.checkAll(func(int) (proceed bool) { return true })
}

// Stored is a message that is not finished.
type Stored struct {
	message.Message

	// Channels lists those that have yet to finish the message, sorted. It is empty if the message
	// waits in the topic.
	Channels []string
}

// Contents summarizes the messages with one name in the journal, as far as they are committed.
type Contents struct {
	Name

	// Messages counts those that some channel has yet to finish, or that wait in the topic.
	Messages int64

	// Bytes estimates the stored size of the unfinished messages and of those retained for replay.
	Bytes int64
}

// Contents returns a summary of each stream in the journal, sorted by name.
func (j *Journal) Contents() (all []Contents) {
	s := j.replica.currentState()
	for _, name := range s.names() {
		if ParseName(name).isNote() {
			continue
		}
		kept := s.topics[name].need()
		u := s.topics[name].usage(kept)
		all = append(all, Contents{Name: ParseName(name), Messages: kept.unfinished(), Bytes: u.Unfinished + u.Retained})
	}
	return all
}

// Read calls yield for each unfinished message of the topic, oldest first. The journal must not be in use meanwhile.
func (t *Topic) Read(yield func(Stored) error) error {
	return t.readUnfinished(func(p Places, channels []string, number uint64, m message.Message) error {
		return yield(p.describe(channels, number, m))
	})
}

// ReadQueue is like Read for the messages that one channel has yet to finish, with the attempts and due times that they
// have there. Without a channel, it reads those that wait in the topic.
func (t *Topic) ReadQueue(channel string, yield func(message.Message) error) error {
	only, owner := []string{channel}, t.Name().Channel
	return t.readUnfinished(func(p Places, _ []string, number uint64, m message.Message) error {
		_, hasCursor := p.Channels[channel]
		switch released := number <= p.Released; {
		case !released && channel == owner:
			return yield(m)
		case released && hasCursor:
			if s := p.describe(only, number, m); len(s.Channels) > 0 {
				return yield(s.Message)
			}
		}
		return nil
	})
}

// readUnfinished calls yield for each unfinished message, with the committed positions and their sorted channels.
func (t *Topic) readUnfinished(yield func(p Places, channels []string, number uint64, m message.Message) error) error {
	r := t.journal.replica
	r.mu.Lock()
	committed := r.state.topics[t.name]
	r.mu.Unlock()
	if committed == nil {
		return nil
	}
	n := committed.need()
	n.from = n.unread // leave out messages that are only retained
	positions := committed.places()
	channels := slices.Sorted(maps.Keys(positions.Channels))
	var failed error
	_, err := t.eachKept(n, 0, func(number uint64, m *message.Message) bool {
		failed = yield(positions, channels, number, *m)
		return failed == nil
	})
	return cmp.Or(failed, err)
}

// describe returns a message with the names of the channels that have yet to finish it, and with
// the most attempts and the latest due time that it has in any of them.
func (p Places) describe(channels []string, number uint64, published message.Message) Stored {
	s := Stored{Message: published}
	for _, channel := range channels {
		u, delivered := p.Channels[channel].Lookup(number)
		if !delivered && number < p.Channels[channel].Next {
			continue
		}
		m := published
		pending{due: u.Due, attempts: u.Attempts}.applyTo(&m)
		if len(s.Channels) == 0 {
			s.Message = m
		}
		s.Channels, s.Attempts, s.Due = append(s.Channels, channel), max(s.Attempts, m.Attempts), max(s.Due, m.Due)
	}
	return s
}
