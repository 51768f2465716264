package servertest

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

var errCrashed = errors.New("the test has crashed this node")

// process is the network and disk of one run of a node. Goroutines cannot be killed, so a crash takes both away instead:
// while the node stops, it can neither save its messages nor tell anybody.
type process struct {
	files.OS

	// mu guards crashed and sockets. Writes to the disk hold it for reading, so that none ends after
	// crash has returned.
	mu sync.RWMutex

	crashed bool
	sockets []io.Closer
}

func (p *process) crash() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.crashed = true
	for _, socket := range p.sockets {
		socket.Close()
	}
}

// own registers a newly opened socket, so that a simulated crash closes it. It passes on err, the error of opening it.
func (p *process) own(socket io.Closer, err error) error {
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.crashed {
		socket.Close()
		return net.ErrClosed
	}
	p.sockets = append(p.sockets, socket)
	return nil
}

func (p *process) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return conn, p.own(conn, err)
}

func (p *process) ListenPacket(address string) (net.PacketConn, error) {
	conn, err := net.ListenPacket("udp", address)
	return conn, p.own(conn, err)
}

func (p *process) Listen(address string) (net.Listener, error) {
	network := "tcp"
	if _, _, err := net.SplitHostPort(address); err != nil {
		network = "unix"
	}
	l, err := net.Listen(network, address)
	return listener{l, p}, p.own(l, err)
}

type listener struct {
	net.Listener
	process *process
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return conn, l.process.own(conn, err)
}

// write makes a change to the disk, unless the node has crashed.
func (p *process) write(change func() error) error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if p.crashed {
		return errCrashed
	}
	return change()
}

func (p *process) Rename(from, to string) error {
	return p.write(func() error { return p.OS.Rename(from, to) })
}

func (p *process) Remove(path string) error {
	return p.write(func() error { return p.OS.Remove(path) })
}

func (p *process) Open(path string, flags int) (files.Handle, error) {
	f := file{process: p}
	err := p.write(func() (err error) {
		f.Handle, err = p.OS.Open(path, flags)
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// SyncDir does nothing, like file.Sync.
func (p *process) SyncDir(string) error { return nil }

type file struct {
	files.Handle
	process *process
}

func (f file) WriteAt(b []byte, offset int64) (n int, err error) {
	err = f.process.write(func() (err error) {
		n, err = f.Handle.WriteAt(b, offset)
		return err
	})
	return n, err
}

// Sync does nothing. No test cuts the power, and on some systems each sync would hold up a publish for
// many milliseconds.
func (f file) Sync() error { return nil }

func (f file) Truncate(size int64) error {
	return f.process.write(func() error { return f.Handle.Truncate(size) })
}
