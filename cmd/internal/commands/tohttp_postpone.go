package commands

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// statusList is the value of --postpone-status. Its first use replaces the default, and later ones add.
type statusList struct {
	statuses []int
	given    bool
}

var defaultPostponeStatus = statusList{statuses: []int{http.StatusTooManyRequests, http.StatusServiceUnavailable}}

func (l *statusList) String() string { return strings.Join(cli.Map(l.statuses, strconv.Itoa), ",") }

func (l *statusList) Set(text string) error {
	if !l.given {
		*l = statusList{given: true}
	}
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		status, err := strconv.Atoi(word)
		if err != nil || status < 400 || status > 599 {
			return fmt.Errorf("%q is not an HTTP status from 400 to 599", word)
		}
		l.statuses = append(l.statuses, status)
	}
	return nil
}

// The limits of a postponement. The longest is that of go-nsq's requeues, so that a wrong header cannot hide a message
// for days.
const (
	minRetryAfter = time.Second
	maxRetryAfter = 15 * time.Minute
)

// retryAfter returns the delay that an answer asks for, in seconds or as a date, and whether it has a valid one.
func retryAfter(h http.Header) (time.Duration, bool) {
	text := h.Get("Retry-After")
	var delay time.Duration
	if text != "" && strings.Trim(text, "0123456789") == "" {
		seconds, _ := strconv.ParseUint(text, 10, 32) // which returns its largest number for a larger one
		delay = time.Duration(seconds) * time.Second
	} else {
		date, err := http.ParseTime(text)
		if err != nil {
			return 0, false
		}
		now, err := http.ParseTime(h.Get("Date")) // the server's clock may differ from ours
		if err != nil {
			now = time.Now()
		}
		delay = date.Sub(now)
	}
	return min(max(delay, minRetryAfter), maxRetryAfter), true
}

// postponements counts how often messages were postponed, which their attempts do not show.
type postponements struct {
	mu       sync.Mutex
	counts   map[nsq.MessageID]int
	warnedAt time.Time
}

const (
	manyPostponements = 5      // of one message
	maxPostponedIDs   = 10_000 // then all counts start again
)

// add counts a postponement, and reports whether to warn of it. That is at most once a minute.
func (p *postponements) add(id nsq.MessageID) (warn bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.counts == nil || len(p.counts) >= maxPostponedIDs {
		p.counts = map[nsq.MessageID]int{}
	}
	p.counts[id]++
	if p.counts[id] < manyPostponements || time.Since(p.warnedAt) < time.Minute {
		return false
	}
	p.warnedAt = time.Now()
	return true
}
