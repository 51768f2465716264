package raftstore

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// Members exchange the data of their machines beside raft, so that neither raft's goroutines nor its log wait for it. A data stream uses a
// stream of raft's and begins with a byte that is no request of raft.
//
//   - A member whose data is damaged sends a request, and gets what the other's machine supplies.
//   - A leader offers its snapshot. The other member answers with a request for the data that it lacks, gets that, gives the snapshot to
//     its own raft, and sends raft's answer. So it never has a state without the data.

const (
	dataStreamByte = 0xd1

	// dataStreamIdle is the number of raft timeouts without a byte that end a data stream. It must
	// allow for a slow disk at the other end, but a hanging member holds the stream that long.
	dataStreamIdle = 30
)

// ErrCannotFetch means that another member has ended just now.
var ErrCannotFetch = errors.New("that member does not exchange data")

// dataMessage is a line of JSON in a data stream. It has one of its fields.
type dataMessage struct {
	// Offer announces the leader's snapshot, whose bytes follow the line.
	Offer *raft.InstallSnapshotRequest `json:"offer,omitempty"`

	// Request asks for data. The answer is whatever LogMachine.Supply writes.
	Request []byte `json:"request,omitempty"`

	// Installed and Failed end an offer, with raft's response or with the text of an error.
	Installed *raft.InstallSnapshotResponse `json:"installed,omitempty"`
	Failed    string                        `json:"failed,omitempty"`
}

// dataStream is a stream whose deadline follows its progress. It is closed when the group ends.
type dataStream struct {
	*bufio.Reader
	io.WriteCloser
}

// newDataStream wraps a connection for fetching messages or a snapshot. It ends after a long silence, or with the group.
func (g *group) newDataStream(conn net.Conn) *dataStream {
	timed := idleTimeoutConn{closeWith(g.ctx, conn), dataStreamIdle * g.o.Timeout}
	return &dataStream{bufio.NewReaderSize(timed, writeBytes), timed}
}

func (d *dataStream) send(t dataMessage) error { return json.NewEncoder(d).Encode(t) }

func (d *dataStream) receive() (t dataMessage, err error) {
	line, err := d.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &t)
	}
	return t, err
}

// idleTimeoutConn waits as long as bytes move.
type idleTimeoutConn struct {
	net.Conn
	timeout time.Duration
}

func (c idleTimeoutConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // a closed stream fails in the next line
	return c.Conn.Read(b)
}

func (c idleTimeoutConn) Write(b []byte) (written int, err error) {
	for n := 0; written < len(b) && err == nil; written += n {
		_ = c.SetDeadline(time.Now().Add(c.timeout))
		n, err = c.Conn.Write(b[written:min(written+writeBytes, len(b))])
	}
	return written, err
}

// openDataStream connects to another member to fetch messages or offer a snapshot, and sends the first message. The
// member echoes dataStreamByte, which tells this protocol from raft's.
func (g *group) openDataStream(server string, first dataMessage) (*dataStream, error) {
	conn, err := g.o.Dial(server, 2*g.o.Timeout)
	if err != nil {
		return nil, err
	}
	d := g.newDataStream(stream{conn, g})
	if _, err = d.Write([]byte{dataStreamByte}); err == nil {
		_, err = d.ReadByte()
	}
	if errors.Is(err, io.EOF) {
		err = ErrCannotFetch
	} else if err == nil {
		err = d.send(first)
	}
	if err != nil {
		_ = d.Close()
		return nil, err
	}
	return d, nil
}

// Others returns the server ids of the group's other members, with or without a vote.
func (m *Member) Others() (all []string) {
	for _, one := range m.servers() {
		if string(one.ID) != m.o.Server {
			all = append(all, string(one.ID))
		}
	}
	return all
}

// Fetch asks another member for data, as when the local copy is damaged. It returns a stream of what
// that member's LogMachine.Supply writes for request. The caller closes the stream.
func (m *Member) Fetch(server string, request []byte) (io.ReadCloser, error) {
	d, err := m.openDataStream(server, dataMessage{Request: request})
	if err != nil {
		return nil, err
	}
	return d, nil
}

// offer sends the leader's snapshot of a journal to another member. The snapshot only refers to the
// messages, so offer then supplies those that the member asks for. It returns when the member has
// sent its raft's response, which goes into resp, or an error.
func (g *group) offer(server string, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, snapshot io.Reader) error {
	d, err := g.openDataStream(server, dataMessage{Offer: req})
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	_, err = io.Copy(d, snapshot)
	for err == nil {
		var answer dataMessage
		switch answer, err = d.receive(); {
		case err != nil:
		case answer.Installed != nil:
			*resp = *answer.Installed
			return nil
		case answer.Request != nil:
			err = g.o.Machine.Supply(answer.Request, d)
		default:
			err = errors.New(answer.Failed)
		}
	}
	return err
}

// serveDataStream serves a data stream that another member has opened: it supplies data, or installs the offered snapshot.
func (g *group) serveDataStream(conn net.Conn) error {
	d := g.newDataStream(conn)
	defer func() { _ = d.Close() }()
	if _, err := d.Write([]byte{dataStreamByte}); err != nil {
		return err
	}
	opening, err := d.receive()
	if err != nil || g.started.Load() == nil {
		return err
	}
	if opening.Offer == nil {
		return g.o.Machine.Supply(opening.Request, d)
	}
	offered := io.LimitReader(d, opening.Offer.Size)
	resp, err := g.adopt(d, *opening.Offer, offered)
	if err != nil {
		_, _ = io.Copy(io.Discard, offered) // the leader listens only when it has sent all
		return errors.Join(err, d.send(dataMessage{Failed: err.Error()}))
	}
	return d.send(dataMessage{Installed: resp})
}

// adopt installs a snapshot that the leader offers. The state machine fetches the data that it lacks and builds a local
// snapshot of the same state, which raft then gets as if the leader had sent it.
func (g *group) adopt(d *dataStream, req raft.InstallSnapshotRequest, offered io.Reader) (resp *raft.InstallSnapshotResponse, err error) {
	switch {
	case req.LastLogIndex < g.applied():
		return nil, errStaleSnapshot
	case g.o.Room != nil && !g.o.Room(req.Size):
		return nil, errNoRoom
	}
	fetch := func(request []byte) (io.Reader, error) {
		return spaceCheckReader{d, g.o.Room}, d.send(dataMessage{Request: request})
	}
	err = g.o.Machine.Adopt(req.LastLogIndex, offered, fetch, func(localSnapshot []byte) error {
		req.Size = int64(len(localSnapshot))
		answers := make(chan raft.RPCResponse, 1)
		g.transport.admit(raft.RPC{Command: &req, Reader: bytes.NewReader(localSnapshot), RespChan: answers})
		select {
		case answer := <-answers:
			resp, _ = answer.Response.(*raft.InstallSnapshotResponse)
			return answer.Error
		case <-g.ctx.Done():
			return fmt.Errorf("install a snapshot: %w", raft.ErrRaftShutdown)
		}
	})
	return resp, err
}

// spaceCheckReader fails when this member's disk has no room for more.
type spaceCheckReader struct {
	io.Reader

	// room reports whether the disk can take that many more bytes. Nil means yes.
	room func(bytes int64) bool
}

func (r spaceCheckReader) Read(b []byte) (int, error) {
	if r.room != nil && !r.room(int64(len(b))) {
		return 0, errNoRoom
	}
	return r.Reader.Read(b)
}
