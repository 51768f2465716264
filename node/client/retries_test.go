package client

import (
	"cmp"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

func TestAPolicyOverridesOnlyDefaults(t *testing.T) {
	const both = " max-attempts retry-delay"
	for name, c := range map[string]struct {
		reports  []string // of the node
		stock    bool
		change   func(*nsq.Config)
		keep     []string
		attempts uint16
		outage   bool

		answer   string
		backsOff bool
	}{
		"stock":            {stock: true, answer: "REQ ID 90000", backsOff: true},
		"no policy":        {answer: `REQ ID 90000 error a\nb`, backsOff: true},
		"policy":           {reports: []string{both}, attempts: 9, answer: `REQ ID 0 error a\nb`},
		"only a limit":     {reports: []string{" max-attempts"}, attempts: 6, answer: `REQ ID 540000 error a\nb`},
		"only a delay":     {reports: []string{" retry-delay"}, attempts: 6, answer: `REQ ID 0 error a\nb`},
		"removed":          {reports: []string{both, ""}, attempts: 6, answer: "FIN ID"},
		"own limit":        {reports: []string{both}, change: func(c *nsq.Config) { c.MaxAttempts = 2 }, attempts: 3, answer: "FIN ID"},
		"kept limit":       {reports: []string{both}, keep: []string{"max-attempts"}, attempts: 6, answer: "FIN ID"},
		"own delay":        {reports: []string{both}, change: func(c *nsq.Config) { c.DefaultRequeueDelay = time.Second }, answer: `REQ ID 1000 error a\nb`},
		"own backoff":      {reports: []string{both}, change: func(c *nsq.Config) { c.MaxBackoffDuration = time.Minute }, answer: `REQ ID 0 error a\nb`, backsOff: true},
		"outage":           {reports: []string{both}, outage: true, answer: `REQ ID 0 error a\nb`, backsOff: true},
		"outage, no delay": {reports: []string{" max-attempts"}, outage: true, answer: `REQ ID 90000 error a\nb`, backsOff: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := nsq.NewConfig()
				if c.change != nil {
					c.change(config)
				}
				consumer, _ := NewConsumer("t", "c", config)
				consumer.SetLogger(nil, nsq.LogLevelError)
				consumer.KeepOptions(c.keep...)
				s := &subscription{consumer: consumer, conn: &conn{server: serverInfo{RequeueErrors: !c.stock}}}
				s.writing = true // so that its answers stay in the buffer
				for _, settings := range c.reports {
					s.handleResponse("_retries_" + settings)
				}
				err := errors.New("a\nb")
				if c.outage {
					err = Outage(err)
				}
				const id = "0123456789abcdef"
				m := &nsq.Message{ID: nsq.MessageID([]byte(id)), Attempts: cmp.Or(c.attempts, 1), Delegate: s}
				consumer.handle(&runner{Handler: nsq.HandlerFunc(func(*nsq.Message) error { return err })}, s, m)
				answer, backsOff := strings.Replace(string(s.out), id, "ID", 1), consumer.backingOff.Load()
				if answer != c.answer+"\n" || backsOff != c.backsOff {
					t.Errorf("got %q and backoff %t, want %q and %t", answer, backsOff, c.answer, c.backsOff)
				}
			})
		})
	}
}

func TestErrorLineReachesALateCauseAndFitsACommand(t *testing.T) {
	line := errorLine(errors.New(strings.Repeat("\n", 4000) + "refused" + strings.Repeat("\n", 30_000) + "end"))
	if !strings.Contains(line, "refused") || !strings.HasSuffix(line, "end") || len("REQ 0123456789abcdef 9223372036854 reject \n"+line) > 16<<10 {
		t.Errorf("the line has %d bytes, or lacks the cause", len(line))
	}
	if whole := strings.Repeat("x", 16_000); errorLine(errors.New(whole)) != whole {
		t.Error("an error of 16 kB is cut")
	}
}
