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

// maxInlineBytes is the size of entries that any socket takes at once if it has nothing else to send.
const maxInlineBytes = 4 << 10

// express holds the streams on which this member sends.
type express struct {
	group *group

	mu sync.Mutex

	// idle holds at most one unused stream to each member. A request takes it out until it has its
	// answer. mu guards it.
	idle map[raft.ServerAddress]*expressStream

	// early holds at most one request to each member whose answer nobody reads yet. mu guards it.
	early map[raft.ServerAddress]*earlyRequest
}

// earlyRequest is one that has left before raft has asked for it.
type earlyRequest struct {
	req    *raft.AppendEntriesRequest
	stream *expressStream
	sent   time.Time

	// written gets the result of the write.
	written chan error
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

// write sends a request.
func (s *expressStream) write(req *raft.AppendEntriesRequest) error {
	// The connection is a requestStream, which sets its own deadlines and takes this call as the start of a request.
	_ = s.conn.SetDeadline(time.Time{})
	return writeRequest(s.out, req)
}

// appendEntries sends a journal's entries to a follower and waits for the answer, in an encoding
// that copies less than raft's own.
func (e *express) appendEntries(to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	s, err := e.take(to)
	if err != nil {
		return err
	}
	return e.finish(to, s, resp, s.write(req))
}

// begin sends a request on the idle stream to a member, if there is one, and keeps it for takeEarly. It never waits
// for the member. A small request is written at once, because a goroutine would first have to wake another thread.
func (e *express) begin(to raft.ServerAddress, req *raft.AppendEntriesRequest) {
	s := e.takeIdle(to)
	if s == nil {
		return
	}
	early := &earlyRequest{req: req, stream: s, sent: time.Now(), written: make(chan error, 1)}
	write := func() { early.written <- s.write(req) }
	if sizeOf(req.Entries) <= maxInlineBytes { // the member has read all earlier requests, so the socket is empty
		write()
	} else {
		go write()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if unused := e.early[to]; unused != nil { // raft has sent its entry in another request, or has not stored it
		_ = unused.stream.conn.Close()
	}
	e.early[to] = early
}

// takeEarly returns the request of begin that carried the first entry of req, or nil if there was none. The caller must
// finish it.
func (e *express) takeEarly(to raft.ServerAddress, req *raft.AppendEntriesRequest) *earlyRequest {
	e.mu.Lock()
	defer e.mu.Unlock()
	early := e.early[to]
	if early == nil || len(req.Entries) == 0 || early.req.Term != req.Term || early.req.PrevLogEntry != req.PrevLogEntry {
		return nil
	}
	delete(e.early, to)
	return early
}

// finish waits for the answer to a request, unless its write has failed with err. After a success it keeps the stream
// for the next request.
func (e *express) finish(to raft.ServerAddress, s *expressStream, resp *raft.AppendEntriesResponse, err error) error {
	if err == nil {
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

// takeIdle returns the idle stream to a member, or nil.
func (e *express) takeIdle(to raft.ServerAddress) *expressStream {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.idle[to]
	delete(e.idle, to)
	return s
}

// take returns the idle stream to a member, or else a new one.
func (e *express) take(to raft.ServerAddress) (*expressStream, error) {
	if s := e.takeIdle(to); s != nil {
		return s, nil
	}
	conn, err := streams{group: e.group}.Dial(to, 2*e.group.o.Timeout)
	if err != nil {
		return nil, err
	}
	s := e.group.newExpressStream(conn, answerBytes, writeBytes)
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
