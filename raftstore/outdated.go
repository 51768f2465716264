package raftstore

import (
	"bufio"
	"errors"

	"github.com/hashicorp/raft"
)

// A node whose group was recovered without it follows the recovered group, so its catalog is then of a later
// generation than its own log. That log must never run again: it would replace the newer catalog, and its
// terms could depose the recovered group's leader.

var errOutdatedLog = errors.New("the catalog group was recovered without this node: " +
	"stop it, run nsqmesh raft discard --data-path=DIR server, and start it")

// identityOf returns the group to which a raft directory belongs. It is zero if the directory does not
// show one yet, or cannot be read, which raft then reports.
func identityOf(d disk) identity {
	if all, _ := d.snaps.List(); len(all) > 0 {
		_, content, err := d.snaps.Open(all[0].ID)
		if err != nil {
			return identity{}
		}
		defer content.Close()
		at, _, _ := readSnapshotHead(bufio.NewReader(content))
		return at.identity
	}
	var l raft.Log
	for index := uint64(1); d.logs.GetLog(index, &l) == nil; index++ {
		if id := identityIn(&l); id.Cluster != "" {
			return id
		}
	}
	return identity{}
}

// identityIn returns the identity in a group's first entry, and zero for any other entry.
func identityIn(l *raft.Log) identity {
	if l.Type != raft.LogCommand {
		return identity{}
	}
	e, _ := decodeEntry(l.Data)
	return e.identity
}

// openLog records the group of the log that raft is about to run, and fails if that log is outdated.
func (r *replica) openLog(id identity) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ofLog = id
	return r.checkLogLocked()
}

// checkLog fails if the state comes from a later recovery than this node's log.
func (r *replica) checkLog() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkLogLocked()
}

func (r *replica) checkLogLocked() error {
	if r.ofLog.Cluster == r.id.Cluster && r.ofLog.Generation < r.id.Generation {
		return errOutdatedLog
	}
	return nil
}

// applyFromLog applies an entry of this node's own log, unless that log is outdated.
func (r *replica) applyFromLog(l *raft.Log) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ofLog.Cluster == "" {
		r.ofLog = identityIn(l)
	}
	if err := r.checkLogLocked(); err != nil {
		return nil, err
	}
	return r.applyLocked(l.Index, l.Data), nil
}
