package commands

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// The formats of pub's input.
const (
	formatLines = "lines"
	formatJSON  = "json"
	formatCSV   = "csv"
)

const (
	encodingUnicode = "unicode" // UTF-8 or UTF-16, as the first bytes show
	encodingWindows = "windows-1252"
)

// inputFormat says how JSON or CSV is read.
type inputFormat struct {
	name      string
	encoding  string
	skipLines int
	separator byte     // of CSV; 0 is the one that the first line uses
	columns   []string // of CSV without a header
}

func (f inputFormat) structured() bool { return f.name == formatJSON || f.name == formatCSV }

// inputPerByte estimates how many bytes of input may decode to one byte of a message, so that the size limit can be
// checked before decoding. UTF-16 takes two, and whitespace is dropped.
func (f inputFormat) inputPerByte() int {
	if f.name == formatJSON {
		return 16 // deep indentation
	}
	return 3
}

// A recordDecoder returns the records of an input, and then io.EOF. An empty record is skipped. Its errors name the place.
type recordDecoder interface {
	next() ([]byte, error)
}

var (
	errNotUTF8    = errors.New("the text is not in UTF-8: save it as UTF-8, or use --encoding=windows-1252 if it comes from Windows")
	errLongRecord = errors.New("the record is longer than any message may be")
)

// readFormatted reads an input of JSON or CSV to its end, and returns io.EOF there.
func (r *recordReader) readFormatted(in io.Reader, interrupted func() bool) error {
	source := &recordSource{in: in, reader: r, perByte: r.format.inputPerByte()}
	// Each read of the source ends a batch, and so costs an fsync. The decoder of the text would read only 4 kB at a time.
	text, err := r.format.text(bufio.NewReaderSize(source, inputBuffer))
	if err != nil {
		return err
	}
	var records recordDecoder
	if r.format.name == formatJSON {
		records = newJSONRecords(text, r.format.skipLines)
	} else if records, err = newCSVRecords(text, r.format, r.say); err != nil {
		return err
	}
	r.pending.after.record = 1 // the number of the next record to read
	for !interrupted() {
		body, err := records.next()
		if err != nil {
			return err
		}
		source.recordBytes = 0
		r.pending.after.record++
		r.add(body, 0) // the source has counted the bytes that were read
	}
	return errInterrupted
}

// recordSource is the input of a recordDecoder. It sends the pending records before it waits for more bytes, and ends a record that grows
// without bound.
type recordSource struct {
	in          io.Reader
	reader      *recordReader
	perByte     int // for recordLimit.check
	recordBytes int // bytes read since the last record
}

// Read reads input for a decoder, and fails if the current record has grown too long. It first sends the pending batch,
// so that complete records do not wait while the read blocks.
func (s *recordSource) Read(p []byte) (int, error) {
	if err := s.reader.limit.check(s.recordBytes, s.perByte); err != nil {
		return 0, err
	}
	s.reader.flush()
	n, err := s.in.Read(p[:min(len(p), inputBuffer)])
	s.recordBytes += n
	s.reader.pending.read += int64(n)
	return n, err
}

// text returns the input in UTF-8, without a byte-order mark and the lines to skip.
func (f inputFormat) text(in io.Reader) (*bufio.Reader, error) {
	assumed := textfile.UTF8
	if f.encoding == encodingWindows {
		assumed = textfile.Windows1252
	}
	text, err := textfile.NewReader(in, assumed)
	if err != nil {
		return nil, err
	}
	for range f.skipLines {
		if _, err := text.ReadBytes('\n'); err != nil {
			return nil, err
		}
	}
	return text, nil
}

// formatWarning returns what to tell a user whose input is read as lines although it looks like another format, or "".
func formatWarning(name string, head []byte) string {
	const silence = "--format=lines keeps it so, without this warning"
	switch {
	case spansLinesOrIsArray(head):
		return fmt.Sprintf("warning: %s looks like JSON, and each line of it becomes a message. "+
			"--format=json publishes the elements of an array, or whole objects; %s", name, silence)
	case looksLikeCSV(name, head):
		return fmt.Sprintf("warning: %s looks like CSV, and each line of it becomes a message, the header too. "+
			"--format=csv publishes each row as a JSON object; %s", name, silence)
	}
	return ""
}
