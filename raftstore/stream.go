package raftstore

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// streams are the connections between servers, for raft's transport.
type streams struct {
	net.Listener
	group *group
}

// address is a server id as a net.Addr.
type address string

func (address) Network() string  { return "raft" }
func (a address) String() string { return string(a) }

func (s streams) Addr() net.Addr { return address(s.group.o.Server) }

// Accept returns the next connection for raft. A journal's is wrapped, because it may carry one of our own protocols.
func (s streams) Accept() (net.Conn, error) {
	c, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if s.group.isJournal() {
		return &acceptedStream{stream: stream{c, s.group}}, nil
	}
	return stream{c, s.group}, nil
}

func (s streams) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := s.group.o.Dial(string(to), timeout)
	if err != nil {
		return nil, err
	}
	return &requestStream{stream: stream{c, s.group}, to: raft.ServerID(to), timeout: timeout}, nil
}

// stream sends nothing while this server must stay out of the group.
type stream struct {
	net.Conn
	group *group
}

// Write sends nothing while this server's disk hangs or has failed, so that the others elect another leader.
func (s stream) Write(b []byte) (int, error) {
	if s.group.hung() {
		return 0, errHung
	}
	if err := s.group.disk.failure(); err != nil {
		return 0, err
	}
	return s.Conn.Write(b)
}

// scopedConn is a connection that is closed at the latest when a context ends.
type scopedConn struct {
	net.Conn

	// stopWatching releases the context's reference to the connection.
	stopWatching func() bool
}

// closeWith returns conn, wrapped so that it is also closed when ctx ends.
func closeWith(ctx context.Context, conn net.Conn) net.Conn {
	return scopedConn{conn, context.AfterFunc(ctx, func() { _ = conn.Close() })}
}

func (c scopedConn) Close() error {
	c.stopWatching()
	return c.Conn.Close()
}

// acceptedStream is a stream that another member has opened. Its first byte says whether it is for raft.
type acceptedStream struct {
	stream

	// begun is set once the first byte has been read.
	begun bool
}

// Read passes raft's own traffic through. If the first byte announces one of our protocols, for fetching messages or
// for sending entries, it serves the whole connection itself and then gives raft an EOF.
func (s *acceptedStream) Read(b []byte) (int, error) {
	n, err := s.stream.Read(b)
	if s.begun || n == 0 {
		return n, err
	}
	s.begun = true
	switch b[0] {
	case dataStreamByte:
		err = s.group.serveDataStream(s.stream)
	case expressByte:
		<-s.group.hasTransport
		err = s.group.serveExpress(s.stream)
	default:
		return n, err
	}
	if err != nil {
		s.group.o.Log.Debug("failed to exchange data with another member", "err", err)
	}
	return 0, io.EOF
}

// requestStream carries this server's requests, one at a time. Its deadline follows their progress. Raft gives each request a fixed
// time, in which a large one may never get through a slow link, and a snapshot so much that a server that hangs holds it for hours.
type requestStream struct {
	stream
	to raft.ServerID

	// timeout is what each read or write may take beyond the time for its bytes.
	timeout time.Duration

	// sent counts the bytes of the current request so far. A larger request gets longer deadlines.
	sent int64

	// patient is set if the answer to the current request may have to wait for a slow disk.
	patient bool
}

const (
	// writeBytes is how many bytes are gathered for one write. Fewer cost system calls, and more cost
	// memory for each stream.
	writeBytes = 64 << 10

	// pieceBytes is how many bytes are written before the deadline is extended.
	pieceBytes = 256 << 10

	// bufferBytes is how much the operating system may have to send before it accepts more.
	bufferBytes = 1 << 20

	// slowestLink is the rate that deadlines allow for, in bytes a second. A higher one would fail
	// large requests on slow links, and a lower one would wait longer for a server that hangs.
	slowestLink = 64 << 10
)

// SetDeadline ignores raft's fixed deadline, as Read and Write set their own. Raft calls it when a request begins.
func (s *requestStream) SetDeadline(time.Time) error {
	s.sent = 0
	return nil
}

// extendDeadline sets the deadline to s.timeout from now, plus the time that the given number of
// bytes takes at the rate slowestLink.
func (s *requestStream) extendDeadline(bytes int64) error {
	timeout := s.timeout
	if s.patient {
		timeout += diskPatience
	}
	return s.Conn.SetDeadline(time.Now().Add(timeout + time.Duration(bytes/(slowestLink/1000))*time.Millisecond))
}

// awaitsSlowDisk reports whether the request with that first byte goes to a slow follower, or asks for a
// vote. Even a vote that comes too late is of use (election.go).
func (s *requestStream) awaitsSlowDisk(first byte) bool {
	r := s.group.started.Load()
	if r == nil {
		return false
	}
	if r.State() == raft.Candidate {
		return first == voteRequestByte
	}
	p := s.group.transport.progress(s.to, r.CurrentTerm())
	return p.slow && p.silence() < s.group.o.Timeout
}

// Write writes in pieces and extends the deadline for each, so that a large request gets through a slow link.
func (s *requestStream) Write(b []byte) (written int, err error) {
	if s.sent == 0 && len(b) > 0 {
		s.patient = s.awaitsSlowDisk(b[0])
	}
	for written < len(b) && err == nil {
		piece := b[written:min(written+pieceBytes, len(b))]
		s.sent += int64(len(piece))
		buffered := min(s.sent, bufferBytes) // the socket may have to send this much before it accepts the piece
		if err = s.extendDeadline(buffered); err == nil {
			var n int
			n, err = s.stream.Write(piece)
			written += n
		}
	}
	return written, err
}

// Read waits for the answer, which comes when the other server has stored the whole request.
func (s *requestStream) Read(b []byte) (int, error) {
	if err := s.extendDeadline(s.sent); err != nil {
		return 0, err
	}
	if s.patient { // raft's shutdown waits for this request
		stopWatching := context.AfterFunc(s.group.ctx, func() { _ = s.Close() })
		defer stopWatching()
	}
	return s.Conn.Read(b)
}
