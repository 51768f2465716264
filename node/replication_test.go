package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/replicas"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

func withReplicas(o *Options) { o.Replicas = &ReplicaOptions{Grace: time.Minute, Timeout: time.Second} }

func TestNewNodeCountsAllItsMessagesOnceItHasStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, withReplicas)
		background(t, func(ctx context.Context) error {
			time.Sleep(time.Second)
			return n.Replication.Run(ctx)
		})
		if n.Replication.AwaitStart(); len(n.broker.Uncounted("", "")) > 0 {
			t.Errorf("it cannot count %v", n.broker.Uncounted("", ""))
		}
	})
}

func TestReplicaThatHasLostItsLogDoesNotOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, withReplicas)
		_, replica, err := n.Replication.open(replicas.Opening{Server: "a/b", Dir: t.TempDir(), Disk: &n.disk, HadLog: true, Changed: func() {}})
		if !errors.Is(err, raftstore.ErrDamaged) {
			t.Errorf("got %v, so it could vote for any candidate", err)
		}
		if err == nil {
			replica.Close()
		}
	})
}
