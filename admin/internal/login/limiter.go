package login

import (
	"slices"
	"sync"
	"time"
)

const (
	// Tries limits the failed logins within window for one user from one address.
	Tries = 5

	// nameTries limits them for one user, and for one address. It is higher, because many people may
	// share a proxy.
	nameTries = 50

	window = time.Minute

	// maxFailedLogins limits the failures that are remembered.
	maxFailedLogins = 10_000
)

// limiter slows down guessing of passwords.
type limiter struct {
	mu sync.Mutex

	// failed holds the failures of the last window, oldest first. mu guards it.
	failed []failedLogin

	// busy is a semaphore that limits how many passwords are compared at a time, which takes CPU.
	busy chan struct{}
}

// failedLogin is one wrong password: for which user name it was given, and from which IP address.
type failedLogin struct {
	at         time.Time
	user, from string
}

// newLimiter returns a limiter that lets two passwords be compared at a time, because that takes CPU.
func newLimiter() *limiter { return &limiter{busy: make(chan struct{}, 2)} }

// try calls isRight, unless this user or address has failed too often, and counts the result.
func (g *limiter) try(user, from string, isRight func() bool) (wasTried bool) {
	g.busy <- struct{}{} // this comes first, so that concurrent attempts see each other's failures
	defer func() { <-g.busy }()
	if !g.allows(time.Now(), user, from) {
		return false
	}
	g.record(time.Now(), isRight(), user, from)
	return true
}

// allows reports whether another login attempt is allowed for this user and address.
func (g *limiter) allows(now time.Time, user, from string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failed = slices.DeleteFunc(g.failed, func(f failedLogin) bool { return now.Sub(f.at) >= window })
	ofUser := 0
	ofAddress := 0
	ofBoth := 0
	for _, f := range g.failed {
		if f.user == user {
			ofUser++
		}
		if f.from == from {
			ofAddress++
		}
		if f.user == user && f.from == from {
			ofBoth++
		}
	}
	return ofBoth < Tries && max(ofUser, ofAddress) < nameTries
}

// record counts a failed login, or forgets earlier failures after a successful one.
func (g *limiter) record(now time.Time, succeeded bool, user, from string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if succeeded {
		g.failed = slices.DeleteFunc(g.failed, func(f failedLogin) bool { return f.user == user && f.from == from })
		return
	}
	g.failed = append(g.failed[max(len(g.failed)-maxFailedLogins+1, 0):], failedLogin{now, user, from})
}
