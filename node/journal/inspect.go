package journal

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Inspect calls use with the journal in a directory, and changes no file. use may only read.
func Inspect(dir string, log *slog.Logger, use func(*Journal) error) error {
	return InspectReplica(dir, dir, log, use)
}

// InspectReplica is like Inspect for a replica, whose member has its log in logDir. The last entries may never have been committed.
func InspectReplica(dir, logDir string, log *slog.Logger, use func(*Journal) error) error {
	files, err := wal.Open(logDir, wal.Options{ReadOnly: true, Log: log})
	if err != nil {
		return fmt.Errorf("open journal: %w", err)
	}
	defer func() { _ = files.Close() }() // nothing was written
	j := emptyJournal(Options{Dir: dir, Log: log})
	j.readOnly = true
	if err := j.restore(files); err != nil {
		return fmt.Errorf("read journal %s: %w", dir, err)
	}
	for _, t := range j.allTopics() {
		t.free()
	}
	return use(j)
}

// Stored is a message that is not finished.
type Stored struct {
	message.Message
	Channels []string // which have yet to finish it, sorted; none if it waits in the topic
}

// Contents summarizes the messages of a topic in the journal.
type Contents struct {
	Topic    string
	Messages int64 // that some channel has yet to finish, or that wait in the topic
	Bytes    int64 // including other messages in the same chunks, which are removed together
}

// Contents returns a summary for each topic, sorted by name.
func (j *Journal) Contents() (all []Contents) {
	for _, name := range j.Topics() {
		t := j.Topic(name)
		t.mu.Lock()
		c := Contents{Topic: name, Messages: t.countUnfinished()}
		for _, chunk := range t.chunks {
			c.Bytes += max(chunk.size, int64(chunk.length))
		}
		t.mu.Unlock()
		all = append(all, c)
	}
	return all
}

// countUnfinished counts the messages that some channel has yet to finish, or that wait in the topic. t.mu is held.
func (t *Topic) countUnfinished() int64 {
	unread, delivered := t.unfinished()
	n := t.count(unread)
	for number := range delivered {
		if number < unread {
			n++
		}
	}
	return n
}

// unfinished returns the number of the first message that some channel, or the topic, has not read, and for each message that was
// delivered the channels that have not finished it. t.mu is held.
func (t *Topic) unfinished() (unread uint64, delivered map[uint64]map[string]*unfinished) {
	unread, delivered = t.released+1, map[uint64]map[string]*unfinished{}
	for name, c := range t.cursors {
		unread = min(unread, c.next)
		for _, u := range c.allUnfinished() {
			if delivered[u.number] == nil {
				delivered[u.number] = map[string]*unfinished{}
			}
			delivered[u.number][name] = u
		}
	}
	return unread, delivered
}

// Read calls yield for each unfinished message of the topic, oldest first. The journal must not be in use meanwhile.
func (t *Topic) Read(yield func(Stored) error) error {
	t.mu.Lock()
	_, unfinished := t.unfinished()
	t.mu.Unlock()
	for next := uint64(0); ; {
		t.mu.Lock()
		first, messages, err := t.read(next)
		t.mu.Unlock()
		if err != nil || len(messages) == 0 {
			return err
		}
		next = first + uint64(len(messages))
		for i, m := range messages {
			number := first + uint64(i)
			s := Stored{Message: m}
			for name, cursor := range t.cursors {
				u := unfinished[number][name]
				if u != nil {
					s.Attempts, s.Due = max(s.Attempts, u.attempts), max(s.Due, u.due)
				}
				if u != nil || number >= cursor.next {
					s.Channels = append(s.Channels, name)
				}
			}
			if len(s.Channels) == 0 && number <= t.released {
				continue
			}
			slices.Sort(s.Channels)
			if err := yield(s); err != nil {
				return err
			}
		}
	}
}
