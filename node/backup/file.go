package backup

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A file is the magic and then frames: one Head, any number of Batches, and one Catalog. The catalog is written last, so a file that was cut
// off has none. A batch without records cancels the earlier ones of its topic.
//
//	frame = kind (1 byte), length of the payload (4), payload, checksum (4)
//
// Numbers are big endian. The checksum is the CRC-32C of all frames up to there, without their checksums, so it also shows frames that are
// missing or swapped. Head and Catalog are JSON, to which later releases may add fields without a new format number.
const (
	magic  = "nsqmesh backup\n"
	format = 1

	kindHead    = 'H'
	kindBatch   = 'B'
	kindCatalog = 'C'

	frameHead = 5
	// MaxBatch limits an encoded batch, and any other payload. It has room for the largest message of a durable topic.
	MaxBatch = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Head begins a backup.
type Head struct {
	Format int       `json:"format"`
	Began  time.Time `json:"began"`

	// Mesh is the id of the mesh. A node that has always been alone has none.
	Mesh string `json:"mesh,omitempty"`

	// Node is the id of one member, by which a mesh without an id recognizes its own backups.
	Node string `json:"node,omitempty"`
}

// Catalog ends a backup. It describes the mesh at the moment whose messages it has.
type Catalog struct {
	Ended time.Time `json:"ended"`

	// Nodes counts the nodes of the mesh, including those that could not be read.
	Nodes int `json:"nodes"`

	Policies []policy.Rule `json:"policies"`
	Topics   []Topic       `json:"topics"`

	// Moved is set if messages moved between nodes or journals during the backup, so that it may have
	// some twice.
	Moved bool `json:"moved,omitempty"`

	// Gaps says why the backup is incomplete. It is empty for a complete one.
	Gaps []string `json:"gaps,omitempty"`

	// Failed is set if the command that took the backup has ended with an error because of Gaps.
	Failed bool `json:"failed,omitempty"`

	// MissedSidecars could not be read, and may have had durable messages. They are no gap.
	MissedSidecars []string `json:"missed_sidecars,omitempty"`
}

// Topic is a non-ephemeral topic.
type Topic struct {
	Name     string    `json:"name"`
	Paused   bool      `json:"paused,omitempty"`
	Channels []Channel `json:"channels"`

	// InMemory counts the messages that are not durable, once for each channel. A backup leaves them out.
	InMemory int64 `json:"in_memory,omitempty"`
}

// Channel is a non-ephemeral channel.
type Channel struct {
	Name   string `json:"name"`
	Paused bool   `json:"paused,omitempty"`
}

// writer writes the frames of a file.
type writer struct {
	out io.Writer

	// sum is the running checksum of all frames so far.
	sum uint32

	// frame is a buffer that each write reuses.
	frame []byte
}

func newWriter(out io.Writer, head Head) (*writer, error) {
	if _, err := io.WriteString(out, magic); err != nil {
		return nil, err
	}
	w := &writer{out: out}
	return w, w.writeJSON(kindHead, head)
}

func (w *writer) writeJSON(kind byte, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return w.write(kind, func(b []byte) []byte { return append(b, text...) })
}

// write writes one frame: kind, length, payload, and a running checksum that also reveals missing or swapped frames.
func (w *writer) write(kind byte, appendPayload func([]byte) []byte) error {
	b := appendPayload(append(w.frame[:0], kind, 0, 0, 0, 0))
	if len(b)-frameHead > MaxBatch {
		return fmt.Errorf("a part of %d bytes is too large for a backup", len(b))
	}
	binary.BigEndian.PutUint32(b[1:], uint32(len(b)-frameHead))
	w.sum = crc32.Update(w.sum, castagnoli, b)
	w.frame = binary.BigEndian.AppendUint32(b, w.sum)
	_, err := w.out.Write(w.frame)
	return err
}

// Errors of a file that cannot be used.
var (
	ErrNotABackup = errors.New("it is not a backup of nsqmesh; if it is compressed, decompress it first")
	ErrCutOff     = errors.New("it is cut off: the backup was interrupted, or the file was not copied whole")
	ErrDamaged    = errors.New("it is damaged")
	ErrNewer      = errors.New("written by a newer release: use that release")
)

// Read calls take with each batch of a file, and returns the rest of the file's content once it has found all of it intact.
func Read(in io.Reader, take func(Batch) error) (head Head, catalog Catalog, err error) {
	r := reader{in: bufio.NewReader(in)}
	if head, err = r.readHead(); err != nil {
		return head, catalog, err
	}
	for {
		kind, payload, err := r.next()
		if err != nil {
			return head, catalog, err
		}
		if kind == kindCatalog {
			return head, catalog, r.readCatalog(payload, &catalog)
		}
		batch, err := DecodeBatch(payload)
		if err != nil || kind != kindBatch {
			return head, catalog, r.damaged("a part cannot be read")
		}
		if err := take(batch); err != nil {
			return head, catalog, err
		}
	}
}

// reader reads and checks the frames of a file.
type reader struct {
	in *bufio.Reader

	// sum is the running checksum of all frames so far.
	sum uint32

	// start and end are the offsets of the last frame in the file, for error messages.
	start, end int64
}

func (r *reader) damaged(why string) error {
	return fmt.Errorf("%w after byte %d: %s", ErrDamaged, r.start, why)
}

// readHead checks the magic and returns the first frame. It refuses a format that is newer than this
// release's.
func (r *reader) readHead() (head Head, err error) {
	first := make([]byte, len(magic))
	n, err := io.ReadFull(r.in, first)
	if string(first[:n]) != magic[:n] {
		return head, ErrNotABackup
	}
	if err != nil {
		return head, orCutOff(err)
	}
	r.end = int64(n)
	switch kind, payload, err := r.next(); {
	case err != nil:
		return head, err
	case kind != kindHead || json.Unmarshal(payload, &head) != nil || head.Format < 1:
		return head, r.damaged("its head cannot be read")
	case head.Format > format:
		return head, fmt.Errorf("format %d, this release reads up to %d: %w", head.Format, format, ErrNewer)
	}
	return head, nil
}

// readCatalog decodes the last frame, and checks that nothing follows it.
func (r *reader) readCatalog(payload []byte, into *Catalog) error {
	if json.Unmarshal(payload, into) != nil {
		return r.damaged("its catalog cannot be read")
	}
	r.start = r.end
	_, err := r.in.ReadByte()
	if err == nil {
		return r.damaged("more follows the end of the backup")
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// next returns the next frame, in memory of its own.
func (r *reader) next() (kind byte, payload []byte, err error) {
	r.start = r.end
	head, err := r.in.Peek(frameHead)
	if err != nil {
		return 0, nil, orCutOff(err)
	}
	length := int64(binary.BigEndian.Uint32(head[1:]))
	if length > MaxBatch {
		return 0, nil, r.damaged("a part has an impossible length")
	}
	size := frameHead + length + crc32.Size
	buffer := bytes.NewBuffer(make([]byte, 0, min(size, 2*batchBytes)+bytes.MinRead)) // a damaged length alone must not cost much memory
	if _, err := io.CopyN(buffer, r.in, size); err != nil {
		return 0, nil, orCutOff(err)
	}
	frame, sum := buffer.Bytes()[:frameHead+length], buffer.Bytes()[frameHead+length:]
	if r.sum = crc32.Update(r.sum, castagnoli, frame); r.sum != binary.BigEndian.Uint32(sum) {
		return 0, nil, r.damaged("a checksum is wrong")
	}
	r.end += size
	return frame[0], frame[frameHead:], nil
}

func orCutOff(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrCutOff
	}
	return err
}
