package server

import (
	"context"

	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// measureDisk makes all later steps of the start write through the monitor of the disk's speed.
func (s *Server) measureDisk() error {
	s.catalogDisk, _ = s.volume.(sockets.CatalogDisk)
	s.diskMonitor = node.MonitorDisk(s.volume, s.opts.DataPath, s.log)
	s.volume = s.diskMonitor.Disk()
	return nil
}

// writeCatalog runs and times a write to the catalog's log, which bypasses s.volume.
func (s *Server) writeCatalog(write func() error) error {
	return s.diskMonitor.Measure(func() error {
		if s.catalogDisk != nil {
			if err := s.catalogDisk.BeforeCatalogWrite(); err != nil {
				return err
			}
		}
		if s.lease != nil {
			return s.lease.Change(write)
		}
		return write()
	})
}

func (s *Server) startDiskMonitor() error {
	s.life.run("disk monitor", func(ctx context.Context) error { return s.diskMonitor.Run(ctx, diskNotes{s}) })
	return nil
}

// diskNotes gossips the speed of disks through the registry. Sidecars take no part, because they lead nothing.
type diskNotes struct{ s *Server }

func (d diskNotes) takesPart() bool { return d.s.mesh != nil && !d.s.opts.Sidecar }

// Announce says nothing against the disk of a node that must keep leading. Its warnings do not depend on that.
func (d diskNotes) Announce(speed string) {
	if !d.takesPart() {
		return
	}
	isSuspect := d.s.diskMonitor.Trouble() != nil
	if isSuspect && d.s.ready.started.Load() && d.s.node.NeedsOwnJournal() {
		speed = ""
	}
	d.s.registry.SetNote(registry.DiskNote, []byte(speed))
}

func (d diskNotes) Speeds() (all []string) {
	for _, n := range d.s.registry.Notes(registry.DiskNote) {
		if d.takesPart() && d.s.mesh.Alive(n.Owner) {
			all = append(all, n.Text)
		}
	}
	return all
}
