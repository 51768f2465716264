package commands

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

const (
	batchRecords = 500
	batchBytes   = 512 << 10
	inputBuffer  = 256 << 10
)

// batch holds records that are published together.
type batch struct {
	bodies [][]byte
	bytes  int64
	read   int64    // bytes of the input
	empty  int64    // empty records, which are not published
	after  position // where the next record begins
}

// position is a place in the input.
type position struct {
	name   string
	offset int64
	record int64 // counted from 1 in JSON and CSV, in place of offset
}

func (p position) String() string {
	if p.record > 0 {
		return fmt.Sprintf("%s, record %d", p.name, p.record)
	}
	return fmt.Sprintf("%s, byte %d", p.name, p.offset)
}

// recordReader splits inputs into records and sends them in batches. A batch holds the records that have arrived so far, so none waits
// for the next.
type recordReader struct {
	delimiter  byte
	text       bool        // an input is UTF-8 text, which may begin with a byte-order mark and have lines that end in CR LF
	whole      bool        // an input is one record
	maxRecords int         // records in a batch
	format     inputFormat // without a name it is lines, and the user is warned of input that looks like another format
	limit      recordLimit
	say        func(format string, args ...any)

	out          chan batch
	receiverDone chan struct{} // closed when the receiver has ended
	err          error         // why reading ended, once out is closed

	blocked atomic.Bool // blocked in a read, with every complete record already sent
	pending batch
}

// read reads the files, or in if there are none, to their end or until ctx is done. It still sends the records already read from a
// stream, because a stream, unlike a file, cannot be read again.
func (r *recordReader) read(ctx context.Context, files []string, in io.Reader) {
	defer close(r.out)
	if len(files) == 0 {
		files = []string{standardStream}
	}
	for _, name := range files {
		if r.err = r.readFile(ctx, name, in); r.err != nil {
			return
		}
	}
}

// openInput opens a file, or stdin for "-", and returns what to call it.
func openInput(path string, stdin io.Reader) (_ io.ReadCloser, name string, _ error) {
	if path == standardStream {
		return io.NopCloser(stdin), "standard input", nil
	}
	f, err := os.Open(path)
	return f, path, err
}

// errInterrupted means that reading was interrupted.
var errInterrupted = errors.New("interrupted")

// interruptibleReader returns errInterrupted once ctx is done. It cannot interrupt a Read that blocks, so blocked says whether one does.
type interruptibleReader struct {
	ctx     context.Context
	in      io.Reader
	blocked *atomic.Bool
}

// Read fails once ctx is done. It cannot interrupt a read that blocks, so it flags one, and the publisher stops waiting
// for it.
func (c interruptibleReader) Read(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, errInterrupted
	}
	c.blocked.Store(true)
	defer c.blocked.Store(false)
	return c.in.Read(p)
}

// readFile sends the records of one input in batches. When ctx ends, a file stops at once. Standard input first yields
// the records that are already buffered, because they cannot be read again.
func (r *recordReader) readFile(ctx context.Context, path string, stdin io.Reader) error {
	in, name, err := openInput(path, stdin)
	if err != nil {
		return err
	}
	defer in.Close()
	r.pending.after = position{name: name}
	read := r.readPlain
	if r.format.structured() {
		read = r.readFormatted
	}
	stopAtOnce := func() bool { return path != standardStream && ctx.Err() != nil }
	err = read(interruptibleReader{ctx, in, &r.blocked}, stopAtOnce)
	r.flush()
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case errors.Is(err, errInterrupted):
		return errInterrupted
	}
	return fmt.Errorf("read %s: %w", name, err)
}

// readPlain reads an input of delimited records to its end, and returns io.EOF there.
func (r *recordReader) readPlain(in io.Reader, interrupted func() bool) (err error) {
	b := bufio.NewReaderSize(in, inputBuffer)
	if r.whole {
		return r.readWhole(b)
	}
	if r.text {
		err = r.checkTextStart(b)
	}
	for err == nil {
		if interrupted() {
			return errInterrupted
		}
		err = r.readRecord(b)
	}
	return err
}

// checkTextStart skips a byte-order mark and rejects input that is not text. It looks only at the first bytes that arrive.
func (r *recordReader) checkTextStart(b *bufio.Reader) error {
	head, err := textfile.Head(b)
	if err != nil {
		return err
	}
	skip, err := textStart(head)
	if err != nil {
		return err
	}
	usesDefaults := r.format.name == "" && r.delimiter == '\n'
	if warning := formatWarning(r.pending.after.name, head[skip:]); warning != "" && usesDefaults {
		r.say("%s", warning)
	}
	_, err = b.Discard(skip)
	r.pending.after.offset = int64(skip)
	return err
}

// textStart returns the length of a byte-order mark to skip, or an error with advice if the input is not UTF-8 text.
func textStart(head []byte) (skip int, err error) {
	skip = len(head) - len(bytes.TrimPrefix(head, []byte("\ufeff")))
	if err = textfile.Check(head); err != nil {
		err = fmt.Errorf("%w (--whole publishes it as one message, --delimiter='\\n' its lines as they are; "+
			"--format=csv and --format=json also read UTF-16)", err)
	}
	return skip, err
}

// checkText rejects a file that is not text, before anything is published.
func checkText(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	head, err := textfile.Head(bufio.NewReader(f))
	if err == nil || errors.Is(err, io.EOF) {
		_, err = textStart(head)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	return nil
}

// readWhole reads the input as one message, byte for byte, and returns io.EOF on success.
func (r *recordReader) readWhole(b *bufio.Reader) error {
	body, err := io.ReadAll(&recordSource{in: b, reader: r, perByte: 1})
	if err != nil {
		return err
	}
	r.pending.after.offset = int64(len(body))
	r.add(body, 0) // the source has counted what was read
	return io.EOF
}

// readRecord reads one record. The last one needs no delimiter, and a newline at its end does not belong to it.
func (r *recordReader) readRecord(b *bufio.Reader) error {
	var record []byte
	for {
		piece, err := b.ReadSlice(r.delimiter)
		record = append(record, piece...)
		if err := r.limit.check(len(record), 1); err != nil {
			return fmt.Errorf("byte %d: %w: is --delimiter right?", r.pending.after.offset, err)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case err == nil:
			r.add(r.trimCR(record[:len(record)-1], r.delimiter == '\n'), int64(len(record)))
		case errors.Is(err, io.EOF) && len(record) > 0:
			body, endsLine := bytes.CutSuffix(record, []byte("\n"))
			r.add(r.trimCR(body, endsLine || r.delimiter == '\n'), int64(len(record)))
		}
		if err != nil || !r.hasNext(b) { // do not hold records back while waiting for more input
			r.flush()
		}
		return err
	}
}

func (r *recordReader) trimCR(record []byte, endsLine bool) []byte {
	if r.text && endsLine {
		return bytes.TrimSuffix(record, []byte("\r"))
	}
	return record
}

// hasNext reports whether the next record has arrived completely.
func (r *recordReader) hasNext(b *bufio.Reader) bool {
	arrived, _ := b.Peek(b.Buffered())
	return bytes.IndexByte(arrived, r.delimiter) >= 0
}

// add appends a record to the pending batch, and sends the batch if it is full. read is the record's size in the input.
func (r *recordReader) add(body []byte, read int64) {
	r.pending.after.offset += read
	r.pending.read += read
	if len(body) == 0 {
		r.pending.empty++
		return
	}
	r.pending.bodies = append(r.pending.bodies, body)
	r.pending.bytes += int64(len(body))
	if len(r.pending.bodies) >= r.maxRecords || r.pending.bytes >= batchBytes {
		r.flush()
	}
}

func (r *recordReader) flush() {
	if len(r.pending.bodies) > 0 || r.pending.empty > 0 {
		select {
		case r.out <- r.pending:
		case <-r.receiverDone:
		}
		r.pending = batch{after: r.pending.after}
	}
}

// parseDelimiter parses a delimiter: a byte, or an escape such as \n, \t or \x00.
func parseDelimiter(s string) (b byte, ok bool) {
	if len(s) == 1 {
		return s[0], true
	}
	if s == `\0` {
		return 0, true
	}
	text, err := strconv.Unquote(`"` + s + `"`)
	if err != nil || len(text) != 1 {
		return 0, false
	}
	return text[0], true
}
