package raftstore

import (
	"fmt"
	"slices"
	"testing"
)

// Each voter beside the leader is in each state in turn. Whatever the leader decides, it must keep a majority, or nothing could undo that.
func TestNoChangeCostsAGroupItsMajority(t *testing.T) {
	states := []ServerState{{Alive: true}, {}, {Overdue: true}, {Alive: true, Overdue: true}, {Gone: true}, {Alive: true, Gone: true}}
	hasMajority := func(all []ServerState) bool {
		lead := 0
		for _, s := range all {
			if s.Voter && s.Alive {
				lead++
			} else if s.Voter {
				lead--
			}
		}
		return lead > 0
	}
	var try func(servers []ServerState, more, wanted int)
	try = func(servers []ServerState, more, wanted int) {
		if more > 0 {
			for _, s := range states {
				s.Server, s.Voter = fmt.Sprint(more), true
				try(append(slices.Clip(servers), s), more-1, wanted)
			}
			return
		}
		what, server := Roster{Servers: servers, Voters: wanted, MinVoters: wanted/2 + 1}.Decide()
		after := slices.DeleteFunc(slices.Clone(servers), func(s ServerState) bool { return what == RemoveServer && s.Server == server })
		if hasMajority(servers) && !hasMajority(after) {
			t.Fatalf("server %s is removed from %+v", server, servers)
		}
	}
	for _, wanted := range []int{3, 5} {
		for _, others := range []int{wanted - 1, wanted} {
			try([]ServerState{{Server: "leader", Voter: true, Alive: true}, {Server: "spare", Alive: true, Ready: true}}, others, wanted)
		}
	}
}
