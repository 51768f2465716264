package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

var errUnreadable = errors.New("the disk failed to read raft's log")

// mappedStore turns a failed read of raft's log into an error. bbolt maps the file into memory, so such a read raises SIGBUS, which
// would end the node with all messages in its memory.
//
// bbolt may still hold its locks afterwards. So calls run one at a time, and none reaches it after the first fault, not even Close.
type mappedStore struct {
	bolt *raftboltdb.BoltStore

	// mu is held during each call into bolt.
	mu sync.Mutex

	// unreadable is set for good by the first memory fault.
	unreadable atomic.Bool
}

// memoryFault is the value with which the runtime panics after debug.SetPanicOnFault.
type memoryFault interface{ Addr() uintptr }

// guard runs a call into bbolt, and turns a memory fault into errUnreadable.
func (s *mappedStore) guard(call func() error) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unreadable.Load() {
		return errUnreadable
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if _, isFault := p.(memoryFault); isFault {
			s.unreadable.Store(true)
			err = errUnreadable
		} else if p != nil {
			panic(p)
		}
	}()
	return call()
}

func (s *mappedStore) FirstIndex() (index uint64, err error) {
	err = s.guard(func() error { index, err = s.bolt.FirstIndex(); return err })
	return index, err
}

func (s *mappedStore) LastIndex() (index uint64, err error) {
	err = s.guard(func() error { index, err = s.bolt.LastIndex(); return err })
	return index, err
}

func (s *mappedStore) GetLog(index uint64, log *raft.Log) error {
	if err := s.guard(func() error { return s.bolt.GetLog(index, log) }); err != nil {
		return err
	}
	if len(log.Extensions) > 0 && !bytes.Equal(log.Extensions, checksumOf(log)) { // the checksum is optional
		return ErrDamaged
	}
	log.Extensions = nil
	return nil
}

// checksumOf returns the checksum that is stored in the extensions of an entry, because bbolt has none for its values.
func checksumOf(l *raft.Log) []byte {
	head := crc32.ChecksumIEEE(fmt.Append(nil, l.Index, l.Term, uint8(l.Type)))
	return binary.BigEndian.AppendUint32(nil, crc32.Update(head, crc32.IEEETable, l.Data))
}

func (s *mappedStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

func (s *mappedStore) StoreLogs(logs []*raft.Log) error {
	summed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		summed[i] = new(*l)
		summed[i].Extensions = checksumOf(l)
	}
	return s.guard(func() error { return s.bolt.StoreLogs(summed) })
}

func (s *mappedStore) DeleteRange(first, last uint64) error {
	return s.guard(func() error { return s.bolt.DeleteRange(first, last) })
}

func (s *mappedStore) Get(key []byte) (value []byte, err error) {
	err = s.guard(func() error { value, err = s.bolt.Get(key); return err })
	return value, err
}

func (s *mappedStore) Set(key, value []byte) error {
	return s.guard(func() error { return s.bolt.Set(key, value) })
}

func (s *mappedStore) GetUint64(key []byte) (value uint64, err error) {
	err = s.guard(func() error { value, err = s.bolt.GetUint64(key); return err })
	return value, err
}

func (s *mappedStore) SetUint64(key []byte, value uint64) error {
	return s.guard(func() error { return s.bolt.SetUint64(key, value) })
}

func (s *mappedStore) Close() error { return s.guard(s.bolt.Close) }
