package traces

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/abridge"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

// MaxText is the number of bytes that a node keeps of a trace.
const MaxText = 16 << 10

// Clean returns a trace within MaxText, with escapes for all control characters but newlines and tabs.
// It is empty for a blank text. A second call changes nothing.
func Clean(text string) string {
	text = strings.ReplaceAll(abridge.Text(text, MaxText), "\r\n", "\n")
	return strings.TrimRightFunc(abridge.Text(plaintext.Lines(text), MaxText), unicode.IsSpace)
}

var lineEnds = strings.NewReplacer(`\r\n`, "\n", `\n`, "\n")

// FromLine restores the line breaks in the text of a REQ. Clients do not escape their own backslashes,
// so it spares a word that begins like C:\new.
func FromLine(line string) string {
	if !strings.Contains(line, `\n`) {
		return line
	}
	var b strings.Builder
	for word := range strings.SplitAfterSeq(line, " ") {
		drive, _, found := strings.Cut(strings.TrimLeft(word, `"'(`), `:\`)
		if isPath := found && len(drive) == 1 && unicode.IsUpper(rune(drive[0])); !isPath {
			word = lineEnds.Replace(word)
		}
		b.WriteString(word)
	}
	return b.String()
}

// Example is a trace with what the Store compares. It must not change once a Store has it.
type Example struct {
	api.Trace
	kind
}

// kind is equal for traces that probably come from one bug, although their texts may differ.
type kind struct {
	// row is a digest of the reason and the short error, without ids.
	row uint64

	// place is a digest of the positions in the source or, if there are none, of the first words.
	place uint64
}

// wordsOfPlace is how many words stand for the place of an error without frames, as in "charge card: ...".
const wordsOfPlace = 2

// NewExample cleans and copies the text of t, and sets its Fingerprint. It reads the whole text, so the
// caller should hold no lock.
func NewExample(t api.Trace) *Example {
	t.Text = strings.Clone(Clean(t.Text))
	var positions, rest strings.Builder
	for line := range strings.Lines(t.Text) {
		position := positionIn(line)
		positions.WriteString(position)
		rest.WriteString(plaintext.WithoutIDs(line[len(position):]+"\n") + "\n") // it would shorten a text that ends in dots
	}
	row, place := plaintext.WithoutIDs(t.Error), positions.String()
	if place == "" {
		words := strings.Fields(row)
		place = strings.Join(words[:min(len(words), wordsOfPlace)], " ")
	}
	t.Fingerprint = fmt.Sprintf("%016x", digest(t.Reason, row, place, rest.String()))
	return &Example{t, kind{row: digest(t.Reason, row), place: digest(place)}}
}

// fileAndLine matches the beginning of a frame of Go, Ruby or PHP.
var fileAndLine = regexp.MustCompile(`^\s*(#\d+ )?\S+\.[a-z]+[:(]\d+`)

// longestPath bounds the work of fileAndLine.
const longestPath = 256

// positionIn returns the beginning of a line that says where in the source it is, or "". Its digits are
// no ids: two bugs in one function may differ in nothing else.
func positionIn(line string) string {
	unindented := strings.TrimLeft(line, " \t")
	word, _, _ := strings.Cut(unindented, " ")
	if len(unindented) < len(line) && (word == "at" || word == "File" || word == "from") {
		return line
	}
	return fileAndLine.FindString(line[:min(len(line), longestPath)])
}

// digest is the same on all nodes, so that their examples of one trace can be merged.
func digest(parts ...string) uint64 {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return binary.BigEndian.Uint64(sum[:])
}

func (e *Example) bytes() int {
	return int(unsafe.Sizeof(*e)) + len(e.Text) + len(e.Error) + len(e.Worker) + len(e.ID) + len(e.Fingerprint)
}
