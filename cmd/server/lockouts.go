package server

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const (
	// lockoutMemory outlasts the minute for which NSQ's libraries wait before they connect again.
	lockoutMemory = 2 * time.Minute

	// maxLockouts limits the entries of a node, and maxHostLockouts those of one host, so that a client
	// that makes up names hides no other.
	maxLockouts, maxHostLockouts = 100, 20

	// maxNetworkLockouts leaves room for other causes while many strangers knock.
	maxNetworkLockouts = maxLockouts / 2
)

// lockouts counts the clients that a node has lately turned away, for status. Its zero value is ready for use.
type lockouts struct {
	mu      sync.Mutex
	entries []lockoutEntry
}

type lockoutEntry struct {
	client   api.Lockout // without its count
	refusals int64
	last     time.Time
}

// add counts a refusal. A client that does not fit is left to the log and the metrics.
func (ls *lockouts) add(l api.Lockout) {
	if !names.ValidTopic(l.Topic) || !names.ValidChannel(l.Channel) {
		l.Topic, l.Channel = "", ""
	}
	l.User = l.User[:min(len(l.User), access.MaxNameLength)] // an authorization server may send any name
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.expire()
	ofHost, ofCause := 0, 0
	for i := range ls.entries {
		e := &ls.entries[i]
		if e.client == l {
			e.refusals++
			e.last = time.Now()
			return
		}
		if e.client.Host == l.Host {
			ofHost++
		}
		if e.client.Cause == l.Cause {
			ofCause++
		}
	}
	if len(ls.entries) < maxLockouts && ofHost < maxHostLockouts && (l.Cause != api.LockoutNetwork || ofCause < maxNetworkLockouts) {
		// The names may be parts of a long request.
		l.Topic, l.Channel, l.User = strings.Clone(l.Topic), strings.Clone(l.Channel), strings.Clone(l.User)
		ls.entries = append(ls.entries, lockoutEntry{l, 1, time.Now()})
	}
}

// recent returns the clients that were refused within lockoutMemory.
func (ls *lockouts) recent() (list []api.Lockout) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.expire()
	for _, e := range ls.entries {
		e.client.Lately = e.refusals
		list = append(list, e.client)
	}
	return list
}

// expire forgets the clients that are no longer refused. ls.mu is held.
func (ls *lockouts) expire() {
	now := time.Now()
	ls.entries = slices.DeleteFunc(ls.entries, func(e lockoutEntry) bool { return now.Sub(e.last) >= lockoutMemory })
}
