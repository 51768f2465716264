package tcpserver

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// echo answers each line with itself, once may is closed.
type echo struct {
	conn net.Conn
	may  <-chan struct{}
}

func (e *echo) Serve() {
	lines := bufio.NewReader(e.conn)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		<-e.may
		_, _ = io.WriteString(e.conn, line)
	}
}

func newEchoes(may <-chan struct{}) *Server[*echo] {
	return New(slog.New(slog.DiscardHandler), func(c net.Conn) *echo { return &echo{c, may} })
}

// failingListener is a listener that returns the given errors, then one connection, then net.ErrClosed.
type failingListener struct{ errs []error }

func (f *failingListener) Accept() (net.Conn, error) {
	if len(f.errs) == 0 {
		f.errs = []error{net.ErrClosed}
		ours, theirs := net.Pipe()
		_ = ours.Close()
		return theirs, nil
	}
	err := f.errs[0]
	f.errs = f.errs[1:]
	return nil, &net.OpError{Op: "accept", Err: err}
}

func (f *failingListener) Close() error   { return nil }
func (f *failingListener) Addr() net.Addr { return &net.UnixAddr{Name: "failing"} }

func TestAcceptingGoesOnAfterTemporaryErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, s := time.Now(), newEchoes(nil)
		err := s.Serve(&failingListener{[]error{syscall.EMFILE, syscall.ECONNABORTED, syscall.EPROTO, syscall.EPERM, syscall.EHOSTUNREACH}})
		if took := time.Since(start); err != nil || s.count != 1 || took != 155*time.Millisecond {
			t.Errorf("got %d connections after %v, %v; want 1 after 155ms", s.count, took, err)
		}
		s.Stop(0)
	})
}

func TestABrokenListenerIsAnError(t *testing.T) {
	for _, broken := range []error{syscall.EBADF, syscall.EINVAL, errors.New("no idea")} {
		if err := newEchoes(nil).Serve(&failingListener{[]error{broken}}); !errors.Is(err, broken) {
			t.Errorf("got %v, want %v", err, broken)
		}
	}
}

func listen(t *testing.T, s *Server[*echo]) func() *net.TCPConn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Stop(0)
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return func() *net.TCPConn {
		t.Helper()
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c.(*net.TCPConn)
	}
}

func TestStopAnswersPendingInput(t *testing.T) {
	may := make(chan struct{})
	s := newEchoes(may)
	dial := listen(t, s)
	busy, idle := dial(), dial()
	_, _ = io.WriteString(busy, "hello\n")
	for s.Len() < 2 {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(10 * time.Millisecond) // so that the line has been read in most runs; it must be answered in all
	stopped := make(chan struct{})
	go func() {
		s.Stop(time.Minute)
		close(stopped)
	}()
	if b, err := io.ReadAll(idle); len(b) != 0 || err != nil {
		t.Errorf("the idle client got %q, %v", b, err)
	}
	close(may)
	if b, err := io.ReadAll(busy); string(b) != "hello\n" || err != nil {
		t.Errorf("the busy client got %q, %v", b, err)
	}
	<-stopped
	if n := s.Len(); n != 0 {
		t.Errorf("%d connections are left", n)
	}
}

// stuck is a session that ends only when its connection is cut.
type stuck struct{ net.Conn }

func (s stuck) Serve() {
	for {
		if _, err := s.Write(make([]byte, 1<<20)); err != nil {
			return
		}
	}
}

func TestStopClosesStuckSessionsAfterGrace(t *testing.T) {
	s := New(slog.New(slog.DiscardHandler), func(c net.Conn) stuck { return stuck{c} })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(l) }()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = c.Read(make([]byte, 1))
	s.Stop(10 * time.Millisecond)
}

func TestSessionsAreInAcceptOrder(t *testing.T) {
	s := newEchoes(nil)
	defer s.Stop(0)
	var want []net.Conn
	for range 20 {
		ours, theirs := net.Pipe()
		defer ours.Close()
		s.Start(theirs)
		want = append(want, theirs)
	}
	for i, e := range s.Sessions() {
		if e.conn != want[i] {
			t.Fatalf("session %d has the wrong connection", i)
		}
	}
}
