package access

import "sync"

// hold makes logins wait while a node learns what has happened to the users in its absence.
type hold struct {
	once   sync.Once
	ended  chan struct{} // nil if there is no hold
	learnt bool
}

// Hold makes all logins wait for Release, except those of the file's admins and of nodes. It comes before the first login.
func (u *Users) Hold() { u.hold.ended = make(chan struct{}) }

// Release ends a Hold. Unless the node has learnt the users, as when it stops before that, they stay out. Only the first call counts.
func (u *Users) Release(learnt bool) {
	h := &u.hold
	if h.ended == nil {
		return
	}
	h.once.Do(func() {
		h.learnt = learnt
		close(h.ended)
	})
}

// find returns the account that look finds, once that can be trusted.
func (u *Users) find(look func(*roster) *Account) *Account {
	r := u.current()
	a := look(r)
	if u.hold.ended == nil || a != nil && r.sources[a.Name] == AdminOfFile {
		return a
	}
	<-u.hold.ended
	if !u.hold.learnt {
		return nil
	}
	return look(u.inForce.Load())
}
