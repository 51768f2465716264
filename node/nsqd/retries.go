package nsqd

import (
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/clientname"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/node/internal/traces"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Any client may add a word to its REQ:
//
//   - "REQ id delay error TEXT" says why a message has failed.
//   - "REQ id delay reject TEXT" also says that it can never succeed.
//   - "REQ id delay postpone" delays a message that has not failed.
//
// A client that sends report_retries in IDENTIFY learns of these from requeue_errors and requeue_verdicts. It also gets
// the response "_retries_" before the first message after each change of the channel's policy, followed by those of
// "max-attempts" and "retry-delay" that the policy has. With max-attempts=1 it ends in "never". It ends in "outlasts=N"
// if the policy lets a message outlast an outage, for which that needs N attempts.

var requeueWords = map[string]queue.Outcome{
	"error": queue.Requeued, "reject": queue.Rejected, "postpone": queue.Postponed,
}

// explain tells the channel why a message is requeued. rest follows the delay of the REQ: "error",
// "reject" or "postpone", and an optional text. Like a stock nsqd, it ignores words that it does not
// know.
func (s *consumer) explain(id message.ID, rest []byte) {
	word, text := cutWord(rest)
	outcome, known := requeueWords[string(word)]
	if !known {
		return
	}
	why := queue.Failure{Outcome: outcome, Error: immutable(text)}.Cleaned()
	if whole := errtext.WithoutPasswords(traces.FromLine(immutable(text))); whole != why.Error {
		s.sub.KeepTrace([]message.ID{id}, why, traces.Clean(whole)) // like Cleaned, it copies the text
	}
	s.sub.Explain(id, why)
}

// workerName returns the name by which errors and dead letters refer to the connection.
func (c *conn) workerName() string {
	name := clientname.ClientName(c.info.ClientID, c.info.Hostname)
	if name == "" || strings.HasPrefix(c.info.RemoteAddress, name+":") { // without IDENTIFY the name is the IP address
		return c.info.RemoteAddress
	}
	return name + " (" + c.info.RemoteAddress + ")"
}

// appendRetries appends the response that announces the channel's retry settings, if they have changed. s.out is locked.
func (s *consumer) appendRetries(b []byte) []byte {
	now := s.sub.Retries()
	if now == s.retries {
		return b
	}
	s.retries = now
	text := "_retries_"
	if now&queue.LimitsAttempts != 0 {
		text += " max-attempts"
	}
	if now&queue.DelaysRetries != 0 {
		text += " retry-delay"
	}
	if now&queue.NeverRetries != 0 {
		text += " never"
	}
	if n := now.AttemptsToOutlast(); n > 0 {
		text += " outlasts=" + strconv.Itoa(int(n))
	}
	return appendFrame(b, frameResponse, text)
}
