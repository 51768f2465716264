package raftstore

import (
	"fmt"
	"io"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// memberMachine adapts a LogMachine to raft.FSM.
type memberMachine struct{ LogMachine }

// Apply implements raft.FSM.
func (m memberMachine) Apply(l *raft.Log) any {
	entry, err := wal.Unseal(l.Data)
	if err != nil {
		return fmt.Errorf("entry %d: %w", l.Index, err)
	}
	if err := m.LogMachine.Apply(l.Index, entry); err != nil {
		return fmt.Errorf("apply entry %d: %w", l.Index, err)
	}
	return nil
}

// Restore implements raft.FSM.
func (m memberMachine) Restore(from io.ReadCloser) error {
	defer from.Close()
	if err := m.LogMachine.Restore(from); err != nil {
		return fmt.Errorf("restore a snapshot: %w", err)
	}
	return nil
}

// Snapshot implements raft.FSM.
func (m memberMachine) Snapshot() (raft.FSMSnapshot, error) {
	write, err := m.Capture()
	return fsmSnapshot{write}, err
}

func openMemberSnapshots(dir string) (*raft.FileSnapshotStore, error) {
	return raft.NewFileSnapshotStoreWithLogger(dir, 1, hclog.NewNullLogger())
}

// restoreLast gives a machine its last snapshot as it is on this disk. Raft would give it a portable one.
func restoreLast(snaps *raft.FileSnapshotStore, m LogMachine) error {
	all, err := snaps.List()
	if err != nil || len(all) == 0 {
		return err
	}
	_, state, err := snaps.Open(all[0].ID)
	if err != nil {
		return fmt.Errorf("%w: open the last snapshot: %w", ErrDamaged, err)
	}
	return memberMachine{m}.Restore(state)
}

// portableSnapshots makes a LogMachine's snapshots portable when raft opens them to send them to other members.
type portableSnapshots struct {
	*raft.FileSnapshotStore
	machine LogMachine
}

func (s portableSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if meta.Size, state, err = s.machine.Portable(meta.Size, state); err != nil {
		return nil, nil, fmt.Errorf("make a snapshot portable: %w", err)
	}
	return meta, state, nil
}
