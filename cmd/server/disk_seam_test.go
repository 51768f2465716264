package server

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// startOnDisk starts a node whose files are on the given disk, and returns as soon as it has announced itself.
func startOnDisk(t *testing.T, opts Options, disk files.System) (s *Server, stop func()) {
	t.Helper()
	if err := files.On(disk).MakeDir(opts.DataPath); err != nil {
		t.Fatal(err)
	}
	opts.Log = slog.New(slog.DiscardHandler)
	s = New(opts)
	ctx, cancel := context.WithCancel(sockets.WithDisk(t.Context(), disk))
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	select {
	case <-s.Ready():
	case err := <-ended:
		t.Fatal(err)
	}
	return s, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// A part that is not given the node's disk falls back to the real one. This node has no disk queue and no catalog group, whose libraries
// open real files. A lock is always the operating system's.
func TestNodeOnAnotherDiskLeavesOnlyItsLockInTheRealDirectory(t *testing.T) {
	opts, disk := loopback(t), files.On(simdisk.New(rand.New(rand.NewPCG(1, 1))))
	s, stop := startOnDisk(t, opts, disk)
	for _, name := range []string{AddressFile, "nsqmesh.events"} {
		testkit.Retry(t, func() error {
			_, err := disk.Stat(s.file(name))
			return err
		})
	}
	const ballast = 1 << 20
	if err := disk.Replace(s.file("ballast"), make([]byte, ballast)); err != nil {
		t.Fatal(err)
	}
	if use, err := s.node.DiskUse(""); err != nil || use.Total < ballast {
		t.Errorf("got %+v, %v, want at least %d bytes", use, err, ballast)
	}
	stop()
	if found, err := os.ReadDir(opts.DataPath); err != nil || len(found) != 1 || found[0].Name() != "nsqmesh.lock" {
		t.Errorf("the real directory has %v, %v", found, err)
	}
}
