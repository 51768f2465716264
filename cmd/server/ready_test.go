package server

import (
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

// slowReplicaList is a disk that takes long to list a node's replicas.
type slowReplicaList struct{ files.System }

func (d slowReplicaList) List(dir string) ([]files.Entry, error) {
	if filepath.Base(dir) == "replicas" {
		time.Sleep(200 * time.Millisecond)
	}
	return d.System.List(dir)
}

func TestNewNodeIsReadyAsSoonAsItSaysSo(t *testing.T) {
	s, stop := startOnDisk(t, loopback(t), slowReplicaList{simdisk.New(rand.New(rand.NewPCG(1, 1)))})
	defer stop()
	if why := s.notReady(); len(why) > 0 {
		t.Errorf("the node is not ready: %q", why)
	}
}
