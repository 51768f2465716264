package journal

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// File positions differ from node to node. Between members a message is named by its topic and its sequence number.
//
// A replica that is offered a snapshot keeps the runs that it has, fetches the others, and only then installs the snapshot with its own
// positions. So it never votes without the bodies. It notes what it has fetched, and goes on from there after a break or a crash. Messages
// that were finished meanwhile are left out: later entries say so, and every future leader has those.

const requestFormat = 1

// request asks another member for messages, of topics as they were after an entry.
type request struct {
	// index is the log entry as of which the topics are meant. A name may have passed to a new topic
	// since.
	index uint64

	wants []wantedRange
}

// wantedRange is the messages of a topic with sequence numbers in [from, to).
type wantedRange struct {
	topic    string
	from, to uint64
}

func (q request) append(b []byte) []byte {
	b = appendUints(append(b, requestFormat), q.index, uint64(len(q.wants)))
	for _, w := range q.wants {
		b = appendUints(message.AppendText(b, w.topic), w.from, w.to)
	}
	return b
}

func decodeRequest(b []byte) (q request, err error) {
	if len(b) == 0 || b[0] != requestFormat {
		return q, errFormat
	}
	r := newReader(b[1:])
	q.index = r.Uint()
	const smallestRange = 3 // bytes
	for range r.count(smallestRange) {
		q.wants = append(q.wants, wantedRange{r.Text(), r.Uint(), r.Uint()})
	}
	if r.Bad {
		return q, errMalformed
	}
	return q, nil
}

// The answer to each want is a sequence of blocks, which begin with one of these.
const (
	answerRun     = 'r' // a run, and its bytes
	answerDamaged = 'd' // a run that this member cannot read
	answerEnd     = 'e' // it has no other messages in that range
	answerUnknown = 'u' // it is behind, or cannot tell whether its topic of that name is the same
)

// Supply sends another member the ranges of messages that it requests, each followed by answerEnd or answerUnknown.
func (r *Replica) Supply(request []byte, answer io.Writer) error {
	q, err := decodeRequest(request)
	if err != nil {
		return err
	}
	files, out := r.files.NewReader(), bufio.NewWriterSize(answer, runBytes)
	defer files.Close()
	for _, w := range q.wants {
		table, end := r.runTableAt(w.topic, q.index)
		if err := r.supply(out, files, table, w); err != nil {
			return err
		}
		_ = writeBlock(out, []byte{end}) // out keeps the error
	}
	return out.Flush()
}

// runTableAt returns the runs of a topic, and answerEnd, if it is still the topic that had this name at the given log index.
// It returns answerUnknown if this replica cannot tell: a createdIndex from the restored snapshot may be too high.
func (r *Replica) runTableAt(topic string, index uint64) (_ *runTable, end byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch t := r.state.topics[topic]; {
	case r.state.index < index: // this replica is behind
	case t == nil || t.createdIndex > max(index, r.restored): // the topic was removed, and perhaps created again
		return noMessages, answerEnd
	case t.createdIndex <= index:
		return t.runTable, answerEnd
	}
	return noMessages, answerUnknown
}

// supply writes the messages that another replica wants, one block for each run. Of a damaged run it sends only the
// range, marked as damaged.
func (r *Replica) supply(out io.Writer, files *wal.Reader, table *runTable, w wantedRange) error {
	var block []byte
	for w.from < w.to {
		runs := runsFrom(table.all(), w.from)
		if len(runs) == 0 || runs[0].first >= w.to {
			break
		}
		next := runs[0]
		part, b, err := next.within(files, w.from, w.to)
		if err != nil {
			r.handleReadError(topicRun{next, table}, err)
			if !table.has(next) {
				continue // it was copied or freed meanwhile
			}
			if !errors.Is(err, wal.ErrDamaged) || !r.isCurrent(table) {
				return err
			}
			part = &run{first: max(next.first, w.from), end: min(next.end, w.to), length: next.length, oldest: next.oldest, newest: next.newest}
			part.count = int(min(uint64(next.count), part.end-part.first))
			block = part.append(append(block[:0], answerDamaged))
		} else if part != nil {
			block = append(part.append(append(block[:0], answerRun)), b...)
		}
		w.from = next.end
		if part != nil { // a sparse run may have no message in the range
			if err := writeBlock(out, block); err != nil {
				return err
			}
		}
	}
	return nil
}

// within cuts a run down to the sequence numbers in [from, to). It returns the part and its bytes, or nil if empty.
func (r *run) within(files *wal.Reader, from, to uint64) (*run, []byte, error) {
	b, err := r.bytes(files)
	if err != nil {
		return nil, nil, err
	}
	if from <= r.first && r.end <= to && !r.legacyChecksum {
		return &run{first: r.first, end: r.end, count: r.count, oldest: r.oldest, newest: r.newest, length: r.length, sum: r.sum}, b, nil
	}
	p, err := r.decode(b)
	if err != nil {
		return nil, nil, err
	}
	var part runBuilder
	for i := p.search(from); i < p.search(to); i++ {
		part.add(p.number(i), &p.messages[i])
	}
	_, sections, _ := r.readIndex(nil, files) // without an index the part is only slower to read
	one, b := part.take(len(sections) > 0)
	return one, b, nil
}

// receive stores the runs that another member sends for w, and calls got with each. A run damaged there has no file.
func (k *maintainer) receive(answer io.Reader, w wantedRange, got func(*run) error) error {
	for {
		b, err := readBlock(answer)
		if err != nil {
			return err
		}
		if len(b) == 1 && b[0] == answerEnd {
			return nil
		}
		in := newReader(b)
		kind := in.Uint()
		r := in.run("")
		switch {
		case kind == answerUnknown:
			err = errNoAnswer
		case in.Bad || r.first < w.from || r.end > w.to:
			err = errMalformed
		case kind == answerDamaged:
			r.health.Store(unreadable)
		case kind != answerRun || len(in.Rest) != r.length || crc32.Checksum(in.Rest, castagnoli) != r.sum:
			err = errMalformed
		default:
			err = k.writeRun(r, in.Rest)
		}
		if err == nil {
			w.from, err = r.end, got(r)
		}
		if err != nil {
			return err
		}
	}
}

// Adopt reads the leader's snapshot at an index, fetches the messages that this replica lacks, and calls install with a snapshot of its own.
func (r *Replica) Adopt(index uint64, offered io.Reader, fetch func(request []byte) (io.Reader, error), install func(own []byte) error) error {
	s, err := readOffered(offered, index)
	if err != nil {
		return fmt.Errorf("read the leader's snapshot: %w", err)
	}
	k := &r.maintainer
	k.work.Lock()
	defer k.work.Unlock()
	defer sleep.Signal(r.wake)
	if k.closed {
		return ErrClosed
	}
	q := k.reuse(s)
	if len(q.wants) > 0 {
		answer, err := fetch(q.append(nil))
		if err == nil {
			err = k.fetchInto(s, q, answer)
		}
		if err != nil {
			return fmt.Errorf("fetch messages: %w", err)
		}
	}
	var own bytes.Buffer
	_ = s.write(&own) // a buffer takes everything
	return install(own.Bytes())
}

// readOffered decodes another member's snapshot, and reads offered to its end. Its file positions mean nothing here.
func readOffered(offered io.Reader, index uint64) (s *state, err error) {
	in := bufio.NewReader(offered)
	if s, err = readAnyState(in, index, ""); err == nil {
		_, err = io.Copy(io.Discard, in)
	}
	return s, err
}

// reuse points s, a snapshot from the leader, at the messages that are already on this disk, also from an interrupted
// fetch. It returns a request for the missing ones.
func (k *maintainer) reuse(s *state) request {
	q, own := request{index: s.index}, k.currentState()
	for _, name := range s.names() {
		t := s.topics[name]
		var have []*run
		for _, other := range []*state{own, k.staged} {
			if other == nil {
				continue
			}
			// If each existed at the other's index, the two are the same topic.
			if o := other.topics[name]; o != nil && o.createdIndex <= s.index && t.createdIndex <= other.index {
				have = append(have, o.runTable.runs...)
			}
		}
		offered := t.runTable.runs
		t.runTable.runs = usable(have, offered, t.last)
		q.wants = appendMissing(q.wants, name, offered, t.runTable.runs)
	}
	return q
}

// usable returns the local runs that need not be fetched for a leader's snapshot: intact ones that overlap an offered
// run and end by last, the snapshot's newest message. They are sorted and do not overlap each other.
func usable(have, offered []*run, last uint64) (runs []*run) {
	slices.SortFunc(have, byFirst)
	end := uint64(0)
	for _, r := range have {
		offered = runsFrom(offered, r.first)
		isOffered := len(offered) > 0 && offered[0].first < r.end && r.end <= last+1
		if isOffered && r.first >= end && r.health.Load() == intact {
			runs, end = append(runs, r), r.end
		}
	}
	return runs
}

// appendMissing adds to wants the ranges of sequence numbers that the offered runs cover and those in have do not.
func appendMissing(wants []wantedRange, topic string, offered, have []*run) []wantedRange {
	for _, r := range offered {
		for from := r.first; from < r.end; {
			have = runsFrom(have, from)
			if len(have) > 0 && have[0].first <= from {
				from = have[0].end
				continue
			}
			to := r.end
			if len(have) > 0 {
				to = min(to, have[0].first)
			}
			if n := len(wants); n > 0 && wants[n-1].topic == topic && wants[n-1].to == from {
				wants[n-1].to = to
			} else {
				wants = append(wants, wantedRange{topic, from, to})
			}
			from = to
		}
	}
	return wants
}

// fetchInto stores the runs (batches of messages) that another replica sends in answer to q, and
// adds them to s. It saves its progress after each file's worth and at the end, so that a retry can
// resume. After an error it does so only if an output file is still open, which is not the case
// once this disk has failed.
func (k *maintainer) fetchInto(s *state, q request, answer io.Reader) (err error) {
	fresh, unstagedBytes := map[*runTable][]*run{}, int64(0)
	for i := 0; i < len(q.wants) && err == nil; i++ {
		table := s.topics[q.wants[i].topic].runTable
		err = k.receive(answer, q.wants[i], func(r *run) error {
			fresh[table], unstagedBytes = append(fresh[table], r), unstagedBytes+int64(r.length)
			if unstagedBytes < k.o.fileBytes {
				return nil
			}
			unstagedBytes = 0
			return k.saveFetched(s, fresh)
		})
	}
	if err != nil && k.out == nil { // this disk has failed, and the last runs are not on it
		return err
	}
	return errors.Join(err, k.saveFetched(s, fresh))
}

// saveFetched syncs the fetched runs, adds them to s, and saves the list of its runs, so that a fetch survives a restart.
func (k *maintainer) saveFetched(s *state, fresh map[*runTable][]*run) error {
	if err := k.syncData(); err != nil {
		return err
	}
	for table, runs := range fresh {
		table.replace(nil, runs)
	}
	clear(fresh)
	staged := newState(s.index)
	for name, t := range s.topics {
		one := staged.add(name)
		one.createdIndex, one.last, one.runTable.runs = t.createdIndex, t.last, t.runTable.all()
	}
	var note bytes.Buffer
	_ = staged.write(&note) // a buffer takes everything
	k.staged = staged
	return k.files.SetNote(note.Bytes())
}

// loadStaged reads which messages an earlier process has fetched for a snapshot that it never installed, so that they
// are not fetched again. It leaves out those whose files are gone.
func (k *maintainer) loadStaged() error {
	s, err := readOffered(bytes.NewReader(k.files.Note()), 0)
	if err != nil {
		return nil //nolint:nilerr // without a note all is fetched again
	}
	all, err := k.files.Files()
	present := fileSet{}
	for _, f := range all {
		present[f.Name] = true
	}
	for _, t := range s.topics {
		t.runTable.runs = slices.DeleteFunc(t.runTable.runs, func(r *run) bool { return !present[r.at.File] })
	}
	k.staged = s
	return err
}
