package raftstore

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// Members exchange the data of their machines beside raft, so that neither raft's goroutines nor its log wait for it. A dialogue uses a
// stream of raft's and begins with a byte that is no request of raft.
//
//   - A member whose data is damaged sends a request, and gets what the other's machine supplies.
//   - A leader offers its snapshot. The other member answers with a request for the data that it lacks, gets that, gives the snapshot to
//     its own raft, and sends raft's answer. So it never has a state without the data.

const (
	dialogueByte = 0xd1
	silentAfter  = 30 // raft timeouts without a byte, which end a dialogue
)

// ErrCannotFetch means that another member has ended just now.
var ErrCannotFetch = errors.New("that member does not exchange data")

// turn is a line of JSON in a dialogue. It has one of its fields.
type turn struct {
	Offer     *raft.InstallSnapshotRequest  `json:"offer,omitempty"`   // the snapshot follows
	Request   []byte                        `json:"request,omitempty"` // the answer is what the machine supplies
	Installed *raft.InstallSnapshotResponse `json:"installed,omitempty"`
	Failed    string                        `json:"failed,omitempty"`
}

// dialogue is a stream whose deadline follows its progress. It is closed when the group ends.
type dialogue struct {
	*bufio.Reader
	conn  patientConn
	leave func() bool
}

func (g *group) newDialogue(conn net.Conn) *dialogue {
	patient := patientConn{conn, silentAfter * g.o.Timeout}
	return &dialogue{bufio.NewReaderSize(patient, writeBytes), patient, context.AfterFunc(g.life, func() { _ = conn.Close() })}
}

func (d *dialogue) Write(b []byte) (int, error) { return d.conn.Write(b) }

func (d *dialogue) Close() error {
	d.leave()
	return d.conn.Close()
}

func (d *dialogue) say(t turn) error { return json.NewEncoder(d).Encode(t) }

func (d *dialogue) hear() (t turn, err error) {
	line, err := d.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &t)
	}
	return t, err
}

// patientConn waits as long as bytes move.
type patientConn struct {
	net.Conn
	patience time.Duration
}

func (c patientConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.patience)) // a closed stream fails in the next line
	return c.Conn.Read(b)
}

func (c patientConn) Write(b []byte) (written int, err error) {
	for n := 0; written < len(b) && err == nil; written += n {
		_ = c.SetDeadline(time.Now().Add(c.patience))
		n, err = c.Conn.Write(b[written:min(written+writeBytes, len(b))])
	}
	return written, err
}

// begin begins a dialogue with another member.
func (g *group) begin(server string, first turn) (*dialogue, error) {
	conn, err := g.o.Dial(server, 2*g.o.Timeout)
	if err != nil {
		return nil, err
	}
	d := g.newDialogue(stream{conn, g})
	if _, err = d.Write([]byte{dialogueByte}); err == nil {
		_, err = d.ReadByte()
	}
	if errors.Is(err, io.EOF) {
		err = ErrCannotFetch
	} else if err == nil {
		err = d.say(first)
	}
	if err != nil {
		_ = d.Close()
		return nil, err
	}
	return d, nil
}

// Others returns the servers of the other members.
func (m *Member) Others() (all []string) {
	for _, one := range m.servers() {
		if string(one.ID) != m.o.Server {
			all = append(all, string(one.ID))
		}
	}
	return all
}

// Fetch returns what the machine of another member supplies for a request.
func (m *Member) Fetch(server string, request []byte) (io.ReadCloser, error) {
	d, err := m.begin(server, turn{Request: request})
	if err != nil {
		return nil, err
	}
	return d, nil
}

// offer gives a snapshot to another member, with the data that it asks for.
func (g *group) offer(server string, q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, snapshot io.Reader) error {
	d, err := g.begin(server, turn{Offer: q})
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	for _, err = io.Copy(d, snapshot); err == nil; {
		var t turn
		switch t, err = d.hear(); {
		case err != nil:
		case t.Installed != nil:
			*a = *t.Installed
			return nil
		case t.Request != nil:
			err = g.o.Machine.Supply(t.Request, d)
		default:
			err = errors.New(t.Failed)
		}
	}
	return err
}

// answer holds a dialogue that another member has begun.
func (g *group) answer(conn net.Conn) error {
	d := g.newDialogue(conn)
	defer func() { _ = d.Close() }()
	if _, err := d.Write([]byte{dialogueByte}); err != nil {
		return err
	}
	t, err := d.hear()
	if err != nil || g.started.Load() == nil {
		return err
	}
	if t.Offer == nil {
		return g.o.Machine.Supply(t.Request, d)
	}
	offered := io.LimitReader(d, t.Offer.Size)
	a, err := g.adopt(d, *t.Offer, offered)
	if err != nil {
		_, _ = io.Copy(io.Discard, offered) // the leader listens only when it has sent all
		return errors.Join(err, d.say(turn{Failed: err.Error()}))
	}
	return d.say(turn{Installed: a})
}

// adopt fetches the data of an offered snapshot, and then passes it to raft as if the leader had sent it.
func (g *group) adopt(d *dialogue, q raft.InstallSnapshotRequest, offered io.Reader) (a *raft.InstallSnapshotResponse, err error) {
	switch {
	case q.LastLogIndex < g.applied():
		return nil, errStaleSnapshot
	case g.o.Room != nil && !g.o.Room(q.Size):
		return nil, errNoRoom
	}
	fetch := func(request []byte) (io.Reader, error) {
		return roomyReader{d, g.o.Room}, d.say(turn{Request: request})
	}
	err = g.o.Machine.Adopt(q.LastLogIndex, offered, fetch, func(own []byte) error {
		q.Size = int64(len(own))
		answers := make(chan raft.RPCResponse, 1)
		for requests := g.transport.requests; ; requests = nil {
			select {
			case requests <- raft.RPC{Command: &q, Reader: bytes.NewReader(own), RespChan: answers}:
			case answer := <-answers:
				a, _ = answer.Response.(*raft.InstallSnapshotResponse)
				return answer.Error
			case <-g.life.Done():
				return fmt.Errorf("install a snapshot: %w", raft.ErrRaftShutdown)
			}
		}
	})
	return a, err
}

// roomyReader fails when this member's disk has no room for more.
type roomyReader struct {
	io.Reader
	room func(bytes int64) bool // nil is always
}

func (r roomyReader) Read(b []byte) (int, error) {
	if r.room != nil && !r.room(int64(len(b))) {
		return 0, errNoRoom
	}
	return r.Reader.Read(b)
}
