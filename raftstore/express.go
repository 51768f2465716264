package raftstore

import (
	"bufio"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A journal's entries travel on express streams, where they go from the leader's memory to the socket and from there to the follower's.
// Raft's own encoding copies them twice on each side, and a large one again for each 256 kB. An express stream begins with a byte that is no
// request of raft, which the other member repeats.

const expressByte = 0xd2

// express holds the streams on which this member sends.
type express struct {
	group *group

	mu sync.Mutex

	// idle holds at most one unused stream to each member. A request takes it out until it has its
	// answer. mu guards it.
	idle map[raft.ServerAddress]*expressStream
}

// expressStream is a buffered connection for a journal's entries. It is closed when the group ends.
type expressStream struct {
	conn net.Conn
	in   *bufio.Reader
	out  *bufio.Writer
}

func (g *group) newExpressStream(conn net.Conn, readBuffer, writeBuffer int) *expressStream {
	return &expressStream{closeWith(g.ctx, conn), bufio.NewReaderSize(conn, readBuffer), bufio.NewWriterSize(conn, writeBuffer)}
}

// appendEntries sends a journal's entries to a follower and waits for the answer, in an encoding
// that copies less than raft's own. After a success it keeps the stream for the next request.
func (e *express) appendEntries(to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	s, err := e.take(to)
	if err != nil {
		return err
	}
	// The connection is a requestStream, which sets its own deadlines and takes this call as the start of a request.
	_ = s.conn.SetDeadline(time.Time{})
	if err = writeRequest(s.out, req); err == nil {
		err = readAnswer(s.in, resp)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if err == nil && e.idle[to] == nil {
		e.idle[to] = s
	} else {
		_ = s.conn.Close()
	}
	return err
}

// take returns the idle stream to a member, or else a new one.
func (e *express) take(to raft.ServerAddress) (*expressStream, error) {
	e.mu.Lock()
	s := e.idle[to]
	delete(e.idle, to)
	e.mu.Unlock()
	if s != nil {
		return s, nil
	}
	conn, err := streams{group: e.group}.Dial(to, 2*e.group.o.Timeout)
	if err != nil {
		return nil, err
	}
	s = e.group.newExpressStream(conn, answerBytes, writeBytes)
	if _, err = conn.Write([]byte{expressByte}); err == nil {
		_, err = s.in.ReadByte() // the member echoes the byte to accept the stream
	}
	if err != nil {
		_ = s.conn.Close()
		return nil, err
	}
	return s, nil
}

// serveExpress reads a leader's AppendEntries requests in the encoding of expresswire.go, passes
// them to raft and writes its answers back, until the connection or the group ends.
func (g *group) serveExpress(conn net.Conn) error {
	s := g.newExpressStream(conn, writeBytes, answerBytes)
	defer s.conn.Close()
	if _, err := conn.Write([]byte{expressByte}); err != nil {
		return err
	}
	answers := make(chan raft.RPCResponse, 1)
	for {
		req, err := readRequest(s.in)
		if err != nil {
			return err
		}
		g.transport.admit(raft.RPC{Command: req, RespChan: answers})
		select {
		case resp := <-answers:
			if resp.Error != nil {
				return resp.Error
			}
			if err := writeAnswer(s.out, resp.Response.(*raft.AppendEntriesResponse)); err != nil {
				return err
			}
		case <-g.ctx.Done():
			return nil
		}
	}
}
