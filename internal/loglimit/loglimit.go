// Package loglimit keeps a failure that repeats, or bad traffic on a port, from flooding the log.
package loglimit

import (
	"sync"
	"time"
)

const (
	window   = time.Minute
	maxLines = 60 // in each window; it also bounds the keys that are remembered
)

// Limiter allows one line a minute for each key, and maxLines in all. Its zero value is ready for use by many goroutines.
type Limiter struct {
	mu         sync.Mutex
	began      time.Time      // of this window
	seen, last map[string]int // lines by key, in this window and in the one before
}

// Allow reports whether a line may be logged, and how many with its key were suppressed in the previous minute.
func (l *Limiter) Allow(key string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.began) > window {
		l.began, l.seen, l.last = time.Now(), make(map[string]int), l.seen
	}
	if l.seen[key] == 0 && len(l.seen) >= maxLines {
		return 0, false
	}
	l.seen[key]++
	return max(0, l.last[key]-1), l.seen[key] == 1
}
