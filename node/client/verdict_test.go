package client

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

func TestVerdictsFitTheNodeAndAreNoOutage(t *testing.T) {
	stock, older, current := serverInfo{}, serverInfo{RequeueErrors: true}, serverInfo{RequeueErrors: true, RequeueVerdicts: true}
	rejected, postponed := fmt.Errorf("parse: %w", Reject(io.EOF)), fmt.Errorf("busy: %w", Postpone(time.Second))
	for _, c := range []struct {
		node serverInfo
		err  error
		want string
	}{
		{current, rejected, "90000 reject parse: EOF"},
		{older, rejected, "90000 error parse: EOF"},
		{stock, rejected, "90000"},
		{current, Reject(Outage(io.EOF)), "90000 reject EOF"},
		{current, postponed, "1000 postpone"},
		{older, postponed, "1000 error busy: postponed for 1s"},
		{stock, postponed, "1000"},
		{current, Postpone(unhandled), "0 postpone"},
		{current, errors.Join(rejected, postponed), "1000 postpone"},
	} {
		for _, policy := range [][]string{nil, {"max-attempts"}} {
			consumer, _ := NewConsumer("t", "c", nsq.NewConfig())
			consumer.SetLogger(nil, nsq.LogLevelError)
			s := &subscription{consumer: consumer, conn: &conn{server: c.node}}
			s.writing = true // so that its answers stay in the buffer
			s.setRetries(policy)
			const id = "0123456789abcdef"
			consumer.answer(&nsq.Message{ID: nsq.MessageID([]byte(id)), Attempts: 1, Delegate: s}, c.err)
			if got := strings.TrimPrefix(string(s.out), "REQ "+id+" "); got != c.want+"\n" {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if consumer.backingOff.Load() || !consumer.streak.isEmpty() {
				t.Errorf("%q counts towards an outage", c.err)
			}
		}
	}
}

func TestAHandlersTestCanTellVerdictsApart(t *testing.T) {
	if err := Reject(io.EOF); !errors.Is(err, ErrRejected) || !errors.Is(err, io.EOF) || Reject(nil) != nil {
		t.Errorf("got %#v", err)
	}
	err := fmt.Errorf("busy: %w", Postpone(time.Second))
	if !errors.Is(err, Postpone(time.Second)) || errors.Is(err, Postpone(time.Hour)) || errors.Is(err, ErrRejected) {
		t.Errorf("got %#v", err)
	}
}

func TestAMessageBeyondMaxAttemptsIsRejectedWhereANodeCanKeepIt(t *testing.T) {
	const id = "0123456789abcdef"
	for _, limit := range []uint16{5, 2} { // the default, and one that the program has chosen
		for node, want := range map[serverInfo]string{
			{}: "FIN " + id + "\n",
			{RequeueErrors: true, RequeueVerdicts: true}: fmt.Sprintf(" reject no attempt is left under the consumer's MaxAttempts of %d\n", limit),
		} {
			config := nsq.NewConfig()
			config.MaxAttempts = limit
			consumer, _ := NewConsumer("t", "c", config)
			consumer.SetLogger(nil, nsq.LogLevelError)
			s := &subscription{consumer: consumer, conn: &conn{server: node}}
			s.writing = true // so that its answers stay in the buffer
			var logged atomic.Int32
			consumer.handle(&runner{Handler: failureCounter{n: &logged}}, s, &nsq.Message{ID: nsq.MessageID([]byte(id)), Attempts: limit + 1, Delegate: s})
			if got := string(s.out); !strings.HasSuffix(got, want) || logged.Load() != 1 {
				t.Errorf("got %q and %d calls of LogFailedMessage, want %q and 1", got, logged.Load(), want)
			}
		}
	}
}
