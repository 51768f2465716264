package server

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// dataMarker is the file by which a running node recognizes its data directory.
const dataMarker = "nsqmesh.id"

var errDataHidden = errors.New("--data-path no longer leads to this node's data directory; check its mounts")

// anchorDisk makes all later steps of the start use an anchoredDisk, unless the disk is simulated.
func (s *Server) anchorDisk() error {
	if _, isReal := s.volume.(files.NodeOS); !isReal {
		return nil
	}
	if dir, err := os.OpenRoot(s.opts.DataPath); err == nil { // openQueues reports an error, in the words of a stock nsqd
		s.volume = anchoredDisk{dir: dir}
		s.life.onStopErr("data directory", dir.Close)
	}
	return nil
}

// leaseDisk makes all later steps of the start write under a lease, if the data directory may be on
// a share. The broker takes the lease with its lock.
func (s *Server) leaseDisk() error {
	if _, isReal := s.volume.(anchoredDisk); isReal && !s.isLocal(s.opts.DataPath) {
		s.lease = files.NewLease(s.volume, s.opts.DataPath)
		s.volume = s.lease.Disk()
	}
	return nil
}

// keepLease fails, and so stops the node, once another process has taken over the data directory.
// The disk refuses the writes of that stop. It waits for nobody, as the successor has this node's id.
func (s *Server) keepLease(ctx context.Context) error {
	err := s.lease.Run(ctx)
	if err != nil {
		s.Hurry()
		s.log.Error("failed to keep the data directory, stopping without writing to it", "dir", s.opts.DataPath, "err", err)
	}
	return err
}

// anchoredDisk fails like a broken disk while the data directory is renamed, or hidden by another
// mount. Otherwise its files would seem lost, and new ones would vanish with that mount. Only
// operations that miss or create a file pay for the check.
type anchoredDisk struct {
	files.NodeOS

	// dir is the directory on which the node has started, wherever that is now.
	dir *os.Root
}

// check returns errDataHidden if the directory has the marker, and its path does not.
func (d anchoredDisk) check() error {
	if _, err := d.NodeOS.Stat(filepath.Join(d.dir.Name(), dataMarker)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := d.dir.Lstat(dataMarker); errors.Is(err, fs.ErrNotExist) { // the node is new, or somebody has deleted it
		return nil
	}
	return errDataHidden
}

// explain replaces the error for a missing file if the whole directory is hidden.
func (d anchoredDisk) explain(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(d.check(), err)
	}
	return err
}

func (d anchoredDisk) Open(path string, flags int) (files.Handle, error) {
	if flags&os.O_EXCL == 0 {
		f, err := d.NodeOS.Open(path, flags&^os.O_CREATE)
		if flags&os.O_CREATE == 0 || !errors.Is(err, fs.ErrNotExist) {
			return f, d.explain(err)
		}
	}
	if err := d.check(); err != nil {
		return nil, err
	}
	return d.NodeOS.Open(path, flags)
}

func (d anchoredDisk) MakeDir(dir string) error {
	if err := d.check(); err != nil {
		return err
	}
	return d.NodeOS.MakeDir(dir)
}

func (d anchoredDisk) Stat(path string) (files.Entry, error) {
	e, err := d.NodeOS.Stat(path)
	return e, d.explain(err)
}

func (d anchoredDisk) List(dir string) ([]files.Entry, error) {
	all, err := d.NodeOS.List(dir)
	return all, cmp.Or(d.check(), err)
}

func (d anchoredDisk) Names(dir string) ([]string, error) {
	all, err := d.NodeOS.Names(dir)
	return all, cmp.Or(d.check(), err)
}

func (d anchoredDisk) SyncDir(dir string) error     { return cmp.Or(d.check(), d.NodeOS.SyncDir(dir)) }
func (d anchoredDisk) Rename(from, to string) error { return d.explain(d.NodeOS.Rename(from, to)) }
func (d anchoredDisk) Remove(path string) error     { return d.explain(d.NodeOS.Remove(path)) }

// A files.Volume finds these methods by type assertion.
var _ interface {
	Stat(string) (files.Entry, error)
	Names(string) ([]string, error)
} = anchoredDisk{}
