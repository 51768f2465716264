package wal

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
)

// Supply sends these frames to other members.
func TestFramesKeepTheirFormat(t *testing.T) {
	l := raft.Log{Index: 2, Term: 3, Type: raft.LogConfiguration, Data: []byte("x")}
	stored := wiretest.Bytes(t, append(appendFrameHead(nil, 0, 0, &l), l.Data...),
		"0000000000000000 0200000000000000 0300000000000000 0000000000000000 01000000 05 ee36386d 'x'")
	var got raft.Log
	if _, intact := decodeFrame(stored, &got); !intact || got.Index != l.Index || got.Term != l.Term || got.Type != l.Type || string(got.Data) != "x" {
		t.Errorf("read %+v (intact: %v), want %+v", got, intact, l)
	}
}
