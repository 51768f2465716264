package access

import "sync"

// loginBarrier makes logins wait while a node learns what has happened to the users in its absence.
type loginBarrier struct {
	// once makes only the first Release count.
	once sync.Once

	// ended is closed by Release. It is nil unless Hold was called.
	ended chan struct{}

	// learnt is set if the node has got the mesh's users. It may be read once ended is closed.
	learnt bool
}

// Hold delays logins until Release, so that a starting node first learns which users have changed in its absence. Nodes
// and the admins of the users file are exempt. Call it before the first login.
func (u *Users) Hold() { u.barrier.ended = make(chan struct{}) }

// Release ends a Hold. If the node has not learnt the mesh's users, the delayed logins fail. Only the first call counts.
func (u *Users) Release(learnt bool) {
	barrier := &u.barrier
	if barrier.ended == nil {
		return
	}
	barrier.once.Do(func() {
		barrier.learnt = learnt
		close(barrier.ended)
	})
}

// wait blocks during a Hold, and reports whether the node knows what has happened in its absence.
func (b *loginBarrier) wait() bool {
	if b.ended == nil {
		return true
	}
	<-b.ended
	return b.learnt
}

// find looks up an account. While a starting node is still fetching the users of the mesh, it waits, and returns nil if
// the fetch fails. Admins of the users file need not wait, because the mesh cannot change them.
func (u *Users) find(look func(*roster) *Account) *Account {
	r := u.current()
	a := look(r)
	if u.barrier.ended == nil || (a != nil && r.sources[a.Name] == AdminOfFile) {
		return a
	}
	if !u.barrier.wait() {
		return nil
	}
	return look(u.inForce.Load())
}
