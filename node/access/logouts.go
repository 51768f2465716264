package access

import (
	"maps"
	"slices"
	"time"
)

// maxLogouts limits the sessions of one user that are remembered as ended. Beyond it the oldest are forgotten, and all of her sessions
// that are as old count as ended instead.
const maxLogouts = 1000

// Logouts lists by user the sessions that were ended before they expired, the oldest first. Its methods do not change it.
type Logouts map[string][]SessionID

// ends reports whether a session of a user is over.
func (l Logouts) ends(name string, id SessionID) bool {
	ended := l[name]
	at, listed := slices.BinarySearch(ended, id)
	return listed || (at == 0 && len(ended) == maxLogouts)
}

// With returns the logouts of both, without the sessions that have expired at now. The order of merges does not matter, so all nodes
// get the same result.
func (l Logouts) With(more Logouts, now time.Time) Logouts {
	all := Logouts{}
	for _, part := range []Logouts{l, more} {
		for name, ended := range part {
			all[name] = append(all[name], ended...)
		}
	}
	for name, ended := range all {
		ended = slices.DeleteFunc(ended, func(id SessionID) bool { return id.expiredAt(now) })
		slices.Sort(ended)
		ended = slices.Compact(ended)
		all[name] = slices.Clone(ended[max(len(ended)-maxLogouts, 0):])
	}
	maps.DeleteFunc(all, func(name string, ended []SessionID) bool { return len(ended) == 0 || !ValidName(name) })
	return all
}

// Logouts returns the logouts in force.
func (u *Users) Logouts() Logouts {
	if l := u.logouts.Load(); l != nil {
		return *l
	}
	return nil
}

// SetLogouts replaces the logouts in force by a result of With.
func (u *Users) SetLogouts(l Logouts) { u.logouts.Store(&l) }
