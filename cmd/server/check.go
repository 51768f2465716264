package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

// CheckFiles reads the certificates, keys and users that the options name, as a start does.
func (o *Options) CheckFiles() error { return o.dryRunServer().prepare() }

// Check returns the errors that would end a start on this host. It runs the steps of a start that change nothing, and may do so beside a
// running node. So it does not notice that a port or the data directory is in use, and reads none of the data.
func (o *Options) Check() error {
	s := o.dryRunServer()
	s.network = new(dryRunNetwork)
	if err := s.openFilter(); err != nil { // no port can be tried without it
		return err
	}
	err := errors.Join(s.prepare(), s.guardMesh(), s.checkTrust(), s.queueOptions().Check(), checkDirectory(o.DataPath), s.listen(), s.checkMeshPorts())
	return errors.Join(err, s.stop())
}

// dryRunServer returns a Server with these options that logs nothing.
func (o *Options) dryRunServer() *Server {
	silent := *o
	silent.Log = nil
	return New(silent)
}

// checkMeshPorts tries to bind the gossip and link ports for a config check, under a placeholder id.
func (s *Server) checkMeshPorts() error {
	if s.opts.GossipAddress == "" {
		return nil
	}
	s.id = "rehearsal"
	return s.bindMesh(gossip.New(s.meshConfig()))
}

// checkDirectory checks --data-path, unless it is empty: the default depends on where the node is started.
func checkDirectory(dir string) error {
	if dir == "" {
		return nil
	}
	if err := usableDirectory(dir); err != nil {
		return fmt.Errorf("--data-path cannot be used: %w", err)
	}
	return nil
}

func usableDirectory(dir string) error {
	info, err := os.Stat(dir)
	switch {
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", dir)
	}
	return checkWritable(dir)
}

// dryRunNetwork is a network that binds any free port of a host instead of the one that is asked for. It refuses an address that it has
// given out, as the operating system would.
type dryRunNetwork struct {
	// ports and sockets hold the TCP addresses and the paths of Unix sockets that were asked for so
	// far.
	ports   []*net.TCPAddr
	sockets []string
}

// Listen checks an address without taking its port, which a running node may have. It fails if an earlier option has
// the same port, and otherwise binds any free port of that host.
func (r *dryRunNetwork) Listen(address string) (net.Listener, error) {
	if _, _, err := net.SplitHostPort(address); err != nil {
		return r.listenUnix(address)
	}
	wanted, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(r.ports, func(taken *net.TCPAddr) bool { return overlap(taken, wanted) }) {
		return nil, fmt.Errorf("another option has port %d: %w", wanted.Port, syserr.ErrAddressInUse)
	}
	r.ports = append(r.ports, wanted)
	anyPort := net.TCPAddr{IP: wanted.IP, Zone: wanted.Zone}
	return net.Listen("tcp", anyPort.String())
}

// overlap reports whether two addresses could not be bound at the same time.
func overlap(a, b *net.TCPAddr) bool {
	everywhere := func(ip net.IP) bool { return ip == nil || ip.IsUnspecified() }
	return a.Port != 0 && a.Port == b.Port && (everywhere(a.IP) || everywhere(b.IP) || a.IP.Equal(b.IP))
}

// listenUnix checks that a Unix socket could be created at path. It creates none, and returns a nil listener.
func (r *dryRunNetwork) listenUnix(path string) (net.Listener, error) {
	info, err := os.Lstat(path)
	fileInTheWay := err == nil && info.Mode().Type() != os.ModeSocket
	if slices.Contains(r.sockets, path) || fileInTheWay {
		return nil, syserr.ErrAddressInUse
	}
	r.sockets = append(r.sockets, path)
	if path[0] == '@' { // an abstract socket has no file
		return nil, nil
	}
	return nil, usableDirectory(filepath.Dir(path))
}

// ListenPacket binds the address as it is, because Listen has already replaced its port by a free one.
func (*dryRunNetwork) ListenPacket(address string) (net.PacketConn, error) {
	return net.ListenPacket("udp", address)
}

func (*dryRunNetwork) Dial(context.Context, string) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}
