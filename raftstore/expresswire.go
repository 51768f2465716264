package raftstore

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// On an express stream all numbers are varints, and bytes follow their length:
//
//	request   the leader, its term, index and term of the entry before, the commit index, the number of entries
//	entry     term, type, data
//	answer    term, last index, success, whether to try again at once

const (
	// answerBytes is the size of the largest answer.
	answerBytes = 4 * binary.MaxVarintLen64

	// maxServer limits the length of a server's id, in bytes.
	maxServer = 1 << 10
)

var errLongField = errors.New("a field is longer than its format allows")

// writeNumbers writes each number as a varint. w reports a failed write at its next Flush.
func writeNumbers(w *bufio.Writer, all ...uint64) {
	for _, n := range all {
		_, _ = w.Write(binary.AppendUvarint(w.AvailableBuffer(), n))
	}
}

func writeField(w *bufio.Writer, b []byte) {
	writeNumbers(w, uint64(len(b)))
	_, _ = w.Write(b)
}

func writeRequest(w *bufio.Writer, req *raft.AppendEntriesRequest) error {
	writeField(w, req.ID)
	writeNumbers(w, req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex, uint64(len(req.Entries)))
	for _, l := range req.Entries {
		writeNumbers(w, l.Term, uint64(l.Type))
		writeField(w, l.Data)
	}
	return w.Flush()
}

func writeAnswer(w *bufio.Writer, resp *raft.AppendEntriesResponse) error {
	writeNumbers(w, resp.Term, resp.LastLog, bit(resp.Success), bit(resp.NoRetryBackoff))
	return w.Flush()
}

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// fieldReader keeps its first error, and reads nothing after it.
type fieldReader struct {
	in  *bufio.Reader
	err error
}

func (r *fieldReader) number() (n uint64) {
	if r.err == nil {
		n, r.err = binary.ReadUvarint(r.in)
	}
	return n
}

// field reads a length and then that many bytes. It fails if the length exceeds limit.
func (r *fieldReader) field(limit uint64) (b []byte) {
	n := r.number()
	if n > limit {
		r.err = cmp.Or(r.err, errLongField)
	}
	if r.err == nil && n > 0 {
		b = make([]byte, n)
		_, r.err = io.ReadFull(r.in, b)
	}
	return b
}

func readRequest(in *bufio.Reader) (*raft.AppendEntriesRequest, error) {
	r := fieldReader{in: in}
	req := &raft.AppendEntriesRequest{RPCHeader: headerOf(r.field(maxServer))}
	req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex = r.number(), r.number(), r.number(), r.number()
	for left := r.number(); left > 0 && r.err == nil; left-- {
		index := req.PrevLogEntry + 1 + uint64(len(req.Entries))
		l := &raft.Log{Index: index, Term: r.number(), Type: raft.LogType(r.number()), Data: r.field(wal.MaxEntry)}
		req.Entries = append(req.Entries, l)
	}
	return req, r.err
}

func readAnswer(in *bufio.Reader, resp *raft.AppendEntriesResponse) error {
	r := fieldReader{in: in}
	*resp = raft.AppendEntriesResponse{Term: r.number(), LastLog: r.number(), Success: r.number() == 1, NoRetryBackoff: r.number() == 1}
	return r.err
}
