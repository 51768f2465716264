package raftstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// requestTimeout limits a write or a consistent read. It leaves time for an election, and stays
	// below the 5 s that are promised.
	requestTimeout = 4500 * time.Millisecond

	// attemptTimeout limits the wait for one node, so that there is time to ask another leader if it
	// hangs. A commit must fit into it.
	attemptTimeout = 1500 * time.Millisecond

	// minRetryDelay and maxRetryDelay bound the pause between two attempts, which doubles. News of a
	// leader ends it early.
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 200 * time.Millisecond

	// maxEntry limits the bytes of commands in one entry, unless a single one is longer.
	maxEntry = 32 << 10

	// batchWait is how long a batch waits for the previous one. A shorter wait makes more and smaller
	// entries, and a longer one lets a stuck batch hold up the next.
	batchWait = 100 * time.Millisecond
)

// Kinds of requests between stores; the first byte of a call.
const (
	askApply    = 'a' // commit an entry; the reply has its position and the machine's answers
	askRead     = 'r' // the position that a consistent read needs
	askPromise  = 'p' // to form a group
	askTransfer = 't' // give the leadership to the named server
	askRemove   = 'x' // remove the named server
)

// reply is the answer to a request.
type reply struct {
	// Position is what the caller's replica must reach before the request counts as done.
	Position position `json:"position"`

	// Before is the index of the entry that precedes the committed one in the state. See
	// replica.applyEarly.
	Before uint64 `json:"before,omitempty"`

	// Answer holds the machine's answer to each command, as blocks.
	Answer []byte `json:"answer,omitempty"`

	// NotLeader says that the node does not lead, and has done nothing.
	NotLeader bool `json:"not_leader,omitempty"`
}

// ErrNoQuorum means that no leader committed a command in time. It may still be committed later, if it had reached one.
var ErrNoQuorum = errors.New("no quorum")

var (
	errNotLeader = errors.New("that node does not lead the catalog group")
	errStopped   = errors.New("raft does not run on this node")
)

// noQuorum returns ErrNoQuorum with details on the leader and the voters.
func (s *Store) noQuorum() error {
	st := s.Status()
	leader := "no leader known"
	if st.LastLeader != "" {
		leader = "last leader " + st.LastLeader
	}
	if st.Leaderless > 0 {
		leader += fmt.Sprintf(", none for %v", st.Leaderless.Round(100*time.Millisecond))
	}
	voters := map[bool]string{} // names, by whether their nodes are up
	for _, v := range st.Servers {
		switch {
		case !v.Voter:
		case v.CannotWrite:
			voters[true] += " " + v.name() + " (cannot write to its disk)"
		default:
			voters[v.Alive] += " " + v.name()
		}
	}
	return fmt.Errorf("%w: %s; voters seen:%s; not seen:%s", ErrNoQuorum, leader, cmp.Or(voters[true], " none"), cmp.Or(voters[false], " none"))
}

// outbox gathers the commands of this node. Those that arrive while others are on their way wait and go together, as one entry of
// the log: many clients at the same time cost little more than one.
type outbox struct {
	// mu guards last, and the cmds, size and sent of all batches.
	mu sync.Mutex

	// last is the newest batch, or nil. It takes more commands until it is sent or full.
	last *batch
}

// batch is commands that become one entry. Its answers are there when done is closed.
type batch struct {
	cmds [][]byte

	// size is the total length of cmds, in bytes.
	size int

	// sent is set when the batch stops taking commands, just before it goes to the leader.
	sent bool

	done    chan struct{}
	answers [][]byte
	err     error
}

// Apply commits a command and returns the machine's answer once this node's machine has applied it. It may be called on any node.
// After ErrNoQuorum the command may still be applied.
func (s *Store) Apply(ctx context.Context, cmd []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	b, index := s.addToBatch(cmd)
	select {
	case <-b.done:
	case <-ctx.Done():
		return nil, s.noQuorum()
	}
	if b.err != nil || index >= len(b.answers) {
		return nil, b.err
	}
	return b.answers[index], nil
}

// addToBatch adds a command to the batch that waits to go to the leader as one log entry. If none
// has room, it begins a batch, and a goroutine that sends it. index is the command's position in the
// batch, and that of its answer.
func (s *Store) addToBatch(cmd []byte) (b *batch, index int) {
	o := &s.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	if b = o.last; b == nil || b.sent || b.size+len(cmd) > maxEntry {
		previous := b
		b = &batch{done: make(chan struct{})}
		o.last = b
		go s.send(b, previous)
	}
	b.cmds, b.size = append(b.cmds, cmd), b.size+len(cmd)
	return b, len(b.cmds) - 1
}

// send sends a batch to the leader once the previous one is answered, or has taken too long.
func (s *Store) send(b, previous *batch) {
	if previous != nil {
		select {
		case <-previous.done:
		case <-time.After(batchWait):
		}
	}
	s.outbox.mu.Lock()
	b.sent = true
	s.outbox.mu.Unlock()
	r, err := s.askLeader(context.Background(), askApply, encodeCommands(newRequestID(), b.cmds...))
	if err == nil {
		b.answers, err = splitBlocks(r.Answer)
	}
	b.err = err
	close(b.done)
}

// ReadBarrier returns when this node's machine holds all that was committed before the call: a read after it is linearizable.
func (s *Store) ReadBarrier(ctx context.Context) error {
	_, err := s.askLeader(ctx, askRead, nil)
	return err
}

// LeadsAll reports whether this node leads the group, and its machine holds all that was committed before the call.
// It is false while a live node has another group, or a later recovery of this one: our commands mean nothing there.
func (s *Store) LeadsAll(ctx context.Context) bool {
	leads := func() bool { return s.Active() && s.group.Load().Leads() }
	if !leads() || s.ReadBarrier(ctx) != nil || !leads() {
		return false
	}
	return !slices.ContainsFunc(s.peers(), s.replica.position().isApartFrom)
}

// isApartFrom reports whether p is alive, and will never get the commands of the group with this identity.
func (i identity) isApartFrom(p peer) bool {
	return p.Alive && (p.foreignTo(i.Cluster) || p.Generation > i.Generation)
}

// MayLag reports whether this node's machine may yet get a command that was committed before the call. It gets
// none once it has passed a ReadBarrier, or if no node, up or down, has a log of its group any more.
func (s *Store) MayLag(ctx context.Context) bool {
	cluster := s.replica.position().Cluster
	hasGroup := s.o.LacksNotes() || slices.ContainsFunc(s.peers(), func(p peer) bool { return p.State && !p.foreignTo(cluster) })
	return hasGroup && s.ReadBarrier(ctx) != nil
}

// askLeader sends a request to the leader, retrying after any error, and returns when this node has
// applied what the reply refers to. After at most 4.5 s it returns ErrNoQuorum, unless the request
// was a write that the leader has reported as committed.
func (s *Store) askLeader(ctx context.Context, kind byte, body []byte) (r reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for pause := minRetryDelay; ; pause = min(2*pause, maxRetryDelay) {
		changed := s.changed.next()
		r, err = s.tryLeader(ctx, kind, body)
		if err == nil {
			break
		}
		select {
		case <-changed:
		case <-time.After(pause):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			s.log.Debug("failed to send request to a leader", "err", err)
			return r, s.noQuorum()
		}
	}
	if kind == askApply {
		s.replica.applyEarly(ctx, r, body) // Raft tells a follower of the commit only with the next entry, or after a pause
	}
	if err := s.replica.wait(ctx, r.Position); err != nil {
		if kind != askApply { // a committed command has succeeded even if this node lags
			return r, s.noQuorum()
		}
		s.log.Warn("committed entry not yet applied on this node", "index", r.Position.At)
	}
	return r, nil
}

// tryLeader makes one attempt at a request, on this node if it leads, and otherwise on the known
// leader.
func (s *Store) tryLeader(ctx context.Context, kind byte, body []byte) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if s.group.Load().Leads() {
		return s.serve(ctx, kind, body)
	}
	p, ok := s.leader(s.peers())
	if !ok || p.Self {
		return reply{}, errNotLeader
	}
	return s.ask(ctx, p.Node, kind, body)
}

// ask sends a request to another store.
func (s *Store) ask(ctx context.Context, node string, kind byte, body []byte) (r reply, err error) {
	b, err := s.o.Network.Call(ctx, node, CallKind, append([]byte{kind}, body...))
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return r, fmt.Errorf("read the reply of a raft request: %w", err)
	}
	if r.NotLeader {
		return r, errNotLeader
	}
	return r, nil
}

// Answer handles a call of CallKind from another node's Store. It never forwards the call: if the
// request needs the leader and this node does not lead, the reply says so.
func (s *Store) Answer(ctx context.Context, _ string, body []byte) ([]byte, error) {
	if len(body) == 0 {
		return nil, errEntry
	}
	r, err := s.serve(ctx, body[0], body[1:])
	if errors.Is(err, errNotLeader) || errors.Is(err, errStopped) {
		r, err = reply{NotLeader: true}, nil
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(r)
}

// serve executes a request on this node. All but askPromise need it to be the leader.
func (s *Store) serve(ctx context.Context, kind byte, body []byte) (reply, error) {
	g := s.group.Load()
	switch {
	case g == nil:
		return reply{}, errStopped
	case kind == askPromise:
		return reply{}, s.answerPromise(body)
	case !g.Leads() || !s.replica.isConfirmed():
		return reply{}, errNotLeader
	}
	switch kind {
	case askApply:
		index, answer, err := g.commit(ctx, body)
		at := position{s.replica.position().identity, index}
		return reply{Position: at, Before: s.replica.before(index), Answer: answer}, err
	case askRead:
		at, err := s.readPosition(ctx, g)
		return reply{Position: at}, err
	case askTransfer:
		if string(body) == g.o.Server {
			return reply{}, nil
		}
		return reply{}, g.Transfer(ctx, string(body))
	case askRemove:
		return reply{}, g.Change(RemoveServer, string(body))
	}
	return reply{}, errEntry
}

// readPosition finds the position that holds everything committed before the call. The barrier makes sure that the entries of
// earlier terms are committed, and heartbeats from a quorum prove that no other node leads.
func (s *Store) readPosition(ctx context.Context, g *group) (position, error) {
	if err := g.CatchUp(ctx); err != nil {
		return position{}, err
	}
	at := s.replica.position()
	return at, await(ctx, g.raft.VerifyLeader())
}
