package inspect

import (
	"encoding/gob"
	"errors"
	"io"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// A history stream carries one question and then one answer, by gob. Gob matches fields by their Go names, and drops
// unknown ones without an error. So no field of these types, or of those in them, may change its name or kind.
// TestHistoryQuestionsKeepTheirFormat notices if one does.

// question is a request to other nodes: to move a channel, or to read a page.
type question struct {
	Topic   string
	Replay  *Replay
	Reading *Reading
	Without []string      // journals to skip, because they were already answered for
	Waited  time.Duration // since the first attempt
}

type answer struct {
	Journals []string     // that this answer covers
	Copies   []peers.Copy // with messages of the topic

	Moved   journal.Moved
	Created bool
	Pages   []durable.Page

	Error       string
	Unknown     bool // Error is that the node lacks the topic
	NotRetained bool // Error is ErrNotRetained
}

// newHistoryCall defines the RPC by which nodes ask each other to replay a channel or to read retained messages.
func newHistoryCall(maxMsgSize int64) peers.Call[question, answer] {
	return peers.Call[question, answer]{
		Name: HistoryPurpose, OnStream: true, CallOptions: peers.CallOptions{Timeout: historyTimeout},
		Question: peers.Format[question]{Write: func(w io.Writer, q question) error { return q.write(w) }, Read: readQuestion},
		Answer: peers.Format[answer]{
			Write: func(w io.Writer, a answer) error { return a.write(w) },
			Read:  func(r io.Reader) (answer, error) { return readAnswer(r, maxHistoryAnswer+maxMsgSize) },
		},
	}
}

const (
	maxHistoryQuestion = 1 << 20 // names and places of some thousand journals
	maxHistoryAnswer   = 1 << 30 // besides its largest message: a full page from each of a hundred journals and their archives
)

var errMalformedPage = errors.New("malformed page of history")

func (q question) write(to io.Writer) error { return gob.NewEncoder(to).Encode(q) }
func (a answer) write(to io.Writer) error   { return gob.NewEncoder(to).Encode(a) }

func readQuestion(from io.Reader) (q question, err error) {
	err = gob.NewDecoder(io.LimitReader(from, maxHistoryQuestion)).Decode(&q)
	return q, err
}

// readAnswer decodes an answer of at most limit bytes, and checks that each message has its number.
func readAnswer(from io.Reader, limit int64) (a answer, err error) {
	if err := gob.NewDecoder(io.LimitReader(from, limit)).Decode(&a); err != nil {
		return answer{}, err
	}
	for _, p := range a.Pages {
		if len(p.Numbers) != len(p.Messages) {
			return answer{}, errMalformedPage
		}
	}
	return a, nil
}
