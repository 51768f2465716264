package raftstore

import (
	"slices"
	"testing"
)

func TestServerThatTwoNodesAnnounceCountsOnce(t *testing.T) {
	s := &Store{o: Options{Expect: 3}}
	var peers []peer
	for _, server := range []string{"b", "a", "b", "c"} {
		if got := s.eligible(peers); got != nil {
			t.Fatalf("%q would form a group of three", got)
		}
		peers = append(peers, peer{MeshNode{Alive: true}, announcement{Server: server, Expect: 3}})
	}
	if got := s.eligible(peers); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("got %q", got)
	}
}
