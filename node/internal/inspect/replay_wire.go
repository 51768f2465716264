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
	Topic string

	// Replay is set to move a channel, and otherwise Reading is set to read a page.
	Replay *Replay

	Reading *Reading

	// Without lists the journals to skip, because an earlier round has had answers for them.
	Without []string

	// Waited is the time since the first round, so that a point such as "1h" is the same in a retry.
	Waited time.Duration
}

// answer is a node's reply to a question.
type answer struct {
	// Journals lists the journals that this answer covers.
	Journals []string

	// Copies lists the node's replicas of journals that may have messages of the topic.
	Copies []peers.Copy

	Others otherJournals

	// Moved counts the messages that a replay delivers again or skips.
	Moved journal.Moved

	// Created is set if the node lacked the channel, which a replay creates unless it is a preview.
	Created bool

	// Pages holds the messages that a Reading has asked for, one page for each journal.
	Pages []durable.Page

	Error string

	// Unknown is set if Error says that the node lacks the topic.
	Unknown bool

	// NotRetained is set if Error is ErrNotRetained.
	NotRetained bool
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
	// maxHistoryQuestion has room for the names and positions of some thousand journals.
	maxHistoryQuestion = 1 << 20

	// maxHistoryAnswer has room for a full page from each of a hundred journals and their archives.
	// The size of the largest message is added to it.
	maxHistoryAnswer = 1 << 30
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
