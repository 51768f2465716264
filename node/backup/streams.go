package backup

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
)

const (
	// batchBytes limits a batch in the file and a page from a node, unless one message is larger.
	batchBytes = 1 << 20

	// mergeBytes is the memory that the pages of all streams of a topic share, but each gets at least
	// minPageBytes.
	mergeBytes   = 32 << 20
	minPageBytes = 16 << 10
)

// stream is a Stream that is being read.
type stream struct {
	Stream

	// node serves the stream now. It is nil if no node does, or if reading from it has been given up.
	node *surveyed

	// next is the number of the first message that has not been fetched.
	next uint64

	// fetched holds the records of the last page that are not written yet.
	fetched []Record
}

// readAll writes the messages of the wanted topics, up to where a survey saw their streams end. It returns why streams
// could not be read, and stops at the first of them unless the backup accepts gaps.
func (run *backupRun) readAll(ctx context.Context, s *survey, wanted func(topic string) bool) (obstacles []string, err error) {
	run.locate(s)
	for _, topic := range slices.Sorted(maps.Keys(run.streams)) {
		if !wanted(topic) {
			continue
		}
		unread, err := run.readTopic(ctx, topic)
		obstacles = append(obstacles, unread...)
		if err != nil || (len(obstacles) > 0 && !run.acceptsGaps) {
			return obstacles, err
		}
	}
	return obstacles, nil
}

// locate notes which node serves each stream, a topic's messages in one journal, and where it ends according to s. Read
// positions are kept, so the next read gets only what was added.
func (run *backupRun) locate(s *survey) {
	for _, streams := range run.streams {
		for _, one := range streams {
			one.node = nil
		}
	}
	for n := range s.nodes {
		for _, now := range s.nodes[n].Streams {
			streams := run.streams[now.Topic]
			i := slices.IndexFunc(streams, func(one *stream) bool { return one.Journal == now.Journal && one.Name == now.Name })
			if i < 0 {
				i, streams = len(streams), append(streams, &stream{})
				run.streams[now.Topic] = streams
			}
			if streams[i].next == 0 || streams[i].next > now.Last+1 { // it is new, or has been removed and begun again
				streams[i].next = 1
			}
			streams[i].Stream, streams[i].node = now, &s.nodes[n]
		}
	}
}

// readTopic writes a topic's messages from all journals to the backup, merged by time so that they are in order even if
// restored on fewer nodes. obstacles names the nodes that failed. After the first pass a failing sidecar is skipped.
func (run *backupRun) readTopic(ctx context.Context, topic string) (obstacles []string, err error) {
	streams := run.streams[topic]
	pageBytes := max(min(mergeBytes/len(streams), batchBytes), minPageBytes)
	batch, size := Batch{Topic: topic}, 0
	for {
		var first *stream
		for _, s := range streams {
			switch err := run.fetch(ctx, s, pageBytes); {
			case err == nil:
			case s.node.Sidecar && run.startedOver:
				run.summary.missSidecars(s.node.Name)
				s.node = nil
			default:
				obstacles = append(obstacles, fmt.Sprintf("%s cannot read topic %s: %v", s.node.Name, topic, err))
				if !run.acceptsGaps {
					return obstacles, run.write(batch)
				}
				s.node = nil
			}
			if len(s.fetched) > 0 && (first == nil || s.fetched[0].precedes(&first.fetched[0])) {
				first = s
			}
		}
		if first == nil {
			return obstacles, run.write(batch)
		}
		record := first.fetched[0]
		if first.fetched = first.fetched[1:]; len(first.fetched) == 0 {
			first.fetched = nil // releases the page
		}
		if size += record.Size(); size > batchBytes {
			if err := run.write(batch); err != nil {
				return nil, err
			}
			batch.Records, size = batch.Records[:0], record.Size()
		}
		batch.Records = append(batch.Records, record)
	}
}

func (r *Record) precedes(other *Record) bool {
	return r.Timestamp < other.Timestamp || (r.Timestamp == other.Timestamp && r.ID < other.ID)
}

// fetch refills the buffer of a stream, one topic's messages in one journal, if it is empty. It tags the records with a
// number for their journal, by which a restore keeps them together and in order.
func (run *backupRun) fetch(ctx context.Context, s *stream, bytes int) error {
	for len(s.fetched) == 0 && s.node != nil && s.next <= s.Last {
		page, err := run.mesh.readPage(ctx, s, bytes)
		if err != nil {
			return err
		}
		if page.Lost > 0 {
			run.addGaps(fmt.Sprintf("messages of topic %s are damaged on the disk of %s", s.Topic, s.node.Name))
		}
		source, known := run.sources[s.Journal]
		if !known {
			source = uint32(len(run.sources))
			run.sources[s.Journal] = source
		}
		for i := range page.Records {
			page.Records[i].Source = source
		}
		s.next, s.fetched = page.Next, page.Records
	}
	return nil
}

// readPage fetches about the given bytes of a stream, from s.next on. A page that makes no progress
// is an error, so that callers cannot loop forever.
func (m *Mesh) readPage(ctx context.Context, s *stream, bytes int) (Page, error) {
	var encoded string
	err := m.Client.Get(ctx, s.node.HTTP, "/backup/messages", url.Values{
		"journal": {s.Journal}, "stream": {s.Name}, "hold": {s.Hold}, "bytes": {strconv.Itoa(bytes)},
		"first": {strconv.FormatUint(s.next, 10)}, "last": {strconv.FormatUint(s.Last, 10)},
	}, &encoded)
	if err != nil {
		return Page{}, err
	}
	page, err := decodePage([]byte(encoded))
	if err != nil || page.Next <= s.next {
		return Page{}, ErrMalformed
	}
	return page, nil
}

// write appends a batch to the file, counts it, and reports the progress. It skips an empty batch,
// which would cancel the earlier ones.
func (run *backupRun) write(b Batch) error {
	if len(b.Records) == 0 {
		return nil
	}
	run.summary.count(b)
	for i := range b.Records {
		run.messages, run.bytes = run.messages+1, run.bytes+int64(len(b.Records[i].Body))
	}
	run.mesh.report(run.messages, run.bytes)
	return run.file.write(kindBatch, b.Append)
}
