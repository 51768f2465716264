package server

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/testkit"
)

func TestNodeStopsWithoutWritingOnceItsDirectoryIsTakenOver(t *testing.T) {
	t.Parallel()
	opts := loopback(t)
	opts.StopGrace = time.Hour
	opts.Policies = []policy.Rule{
		{Pattern: "orders", Policy: policy.Policy{"durability": "fsync"}},
		{Pattern: "clicks", Policy: policy.Policy{"durability": "memory"}},
	}
	n := testNode{Server: New(opts)}
	n.isLocal = func(string) bool { return false }
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-ended:
		t.Fatal(err)
	}
	if !files.On(n.volume).IsShare() {
		t.Error("journals would append to the files of earlier runs")
	}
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
