package main

import (
	"fmt"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

// tally counts the deliveries of a channel.
type tally struct {
	name  string
	first int64 // lower ids belong to earlier drills

	mu                    sync.Mutex
	seen                  map[int64]bool
	newest                map[int64]int64 // id, by key
	duplicates, reordered int
	repeats               int // deliveries after the first attempt, which a publish that was stored twice does not cause
	last                  time.Time
	pause                 time.Duration // the longest between two deliveries
}

func newTally(name string, first int64) *tally {
	return &tally{name: name, first: first, seen: map[int64]bool{}, newest: map[int64]int64{}}
}

// HandleMessage counts a delivery.
func (t *tally) HandleMessage(m *nsq.Message) error {
	var key, id int64
	if _, err := fmt.Sscanf(string(m.Body), bodyFormat, &key, &id); err != nil || id < t.first {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.seen) > 0 {
		t.pause = max(t.pause, time.Since(t.last))
	}
	t.last = time.Now()
	if m.Attempts > 1 {
		t.repeats++
	}
	switch {
	case t.seen[id]:
		t.duplicates++
	case id < t.newest[key]:
		t.reordered++
	default:
		t.newest[key] = id
	}
	t.seen[id] = true
	return nil
}

// missing returns how many ids below next have not been delivered.
func (t *tally) missing(next int64) (count int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := t.first; id < next; id++ {
		if !t.seen[id] {
			count++
		}
	}
	return count
}
