package server

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// runOnShare runs a node, which takes its directory for a share, until ctx is done. ended gets the result of Run.
func runOnShare(ctx context.Context, t *testing.T, opts Options) (n testNode, ended chan error) {
	t.Helper()
	n, ended = testNode{Server: New(opts)}, make(chan error, 1)
	n.isLocal = func(string) bool { return false }
	go func() { ended <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-ended:
		t.Fatal(err)
	}
	return n, ended
}

// A late write of another machine may land on any file of an earlier run.
func TestJournalOnAShareBeginsANewFileInEachRun(t *testing.T) {
	t.Parallel()
	opts := loopback(t)
	for run := 1; run <= 2; run++ {
		ctx, stop := context.WithCancel(t.Context())
		n, ended := runOnShare(ctx, t, opts)
		n.post(t, "/pub?topic=orders")
		if logs, _ := filepath.Glob(filepath.Join(opts.DataPath, "journal", "fsync", "log", "*.log")); len(logs) != run {
			t.Errorf("run %d has the files %v", run, logs)
		}
		stop()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
	}
}

func TestNodeStopsWithoutWritingOnceItsDirectoryIsTakenOver(t *testing.T) {
	t.Parallel()
	opts := loopback(t)
	opts.StopGrace = time.Hour
	opts.Policies = []policy.Rule{
		{Pattern: "orders", Policy: policy.Policy{"durability": "fsync"}},
		{Pattern: "clicks", Policy: policy.Policy{"durability": "memory"}},
	}
	n, ended := runOnShare(t.Context(), t, opts)
	n.post(t, "/pub?topic=orders")
	n.post(t, "/pub?topic=clicks")
	worker := testkit.Dial(t, n.Addresses().TCP)
	worker.Send("SUB orders c\n", "RDY 1\n")
	worker.Answer()
	worker.Message() // an ordinary stop would wait for this job

	if err := files.NewLease(nil, opts.DataPath).Take(nil); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-ended:
		if !errors.Is(err, files.ErrTakenOver) {
			t.Errorf("the node ended with %v", err)
		}
	case <-time.After(testkit.Patience):
		t.Fatal("the node goes on")
	}
	if saved, _ := filepath.Glob(filepath.Join(opts.DataPath, "clicks.diskqueue.0*")); len(saved) > 0 {
		t.Errorf("the stop has written %v", saved)
	}
	if err := n.writeCatalog(func() error { return nil }); !errors.Is(err, files.ErrTakenOver) {
		t.Errorf("a write to the catalog returns %v", err)
	}
}
