package inspect

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/standing"
	"github.com/nsqmesh/nsqmesh/node/wiretest"
)

func TestCensusesKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, censusQuestion{"t", "c", true}, `{"topic":"t","channel":"c","lacks_members":true}`)
	wiretest.JSON(t, censusAnswer{
		Share: &standing.Share{
			Mark: "m", Unsettled: "u", Suspended: true, HasChannel: true, InTopic: 1, Waiting: 2, Deferred: 3, InFlight: 4, Paused: true, TopicPaused: true,
		},
		HasChannels: true, Copies: []peers.Copy{{Journal: "j", Owner: "o", Led: true}},
		Roles: []api.JournalRole{{Journal: "j", LeadsForMs: new(int64(5))}}, Error: "e",
	}, `{"share":{"mark":"m","unsettled":"u","suspended":true,"has_channel":true,"in_topic":1,"waiting":2,"deferred":3,"in_flight":4,
		"paused":true,"topic_paused":true},"has_channels":true,"copies":[{"Journal":"j","Owner":"o","Led":true}],
		"roles":[{"journal":"j","leads_for_ms":5}],"error":"e"}`)
}

func TestSumCountsOnlyBetweenTwoRoundsLikeIt(t *testing.T) {
	same := []standing.Share{{NodeID: "a", Mark: "1", Waiting: 1}}
	if why := whyUnsettled(same, []standing.Share{{NodeID: "a", Mark: "1", Waiting: 2}}, same); why != "" {
		t.Errorf("after a publish: %s", why)
	}
	for name, other := range map[string][]standing.Share{
		"a departure": {{NodeID: "a", Mark: "2"}}, "another node": {{NodeID: "b", Mark: "1"}}, "no node": nil,
		"a first channel": {{NodeID: "a", Mark: "1", HasChannel: true}}, "a pause": {{NodeID: "a", Mark: "1", TopicPaused: true}},
	} {
		if whyUnsettled(other, same, same) == "" || whyUnsettled(same, same, other) == "" {
			t.Errorf("the sum counts in spite of %s", name)
		}
	}
	moving := []standing.Share{{NodeID: "a", Mark: "1", Unsettled: "moves"}}
	if whyUnsettled(moving, same, same) == "" || whyUnsettled(same, moving, same) == "" {
		t.Error("the sum counts in spite of a move that began earlier")
	}
}

func TestCensusNeedsOneLeaderThroughoutItsRound(t *testing.T) {
	for _, c := range []struct {
		leadsForMs []int64
		isCovered  bool
	}{{[]int64{50}, true}, {[]int64{5}, false}, {[]int64{50, 0}, false}, {[]int64{50, 50}, false}, {nil, false}} {
		peers.Cover(t.Context(), time.Time{}, func(covered *peers.Coverage) bool {
			copies := []peers.Copy{{Journal: "j"}}
			addClaims(covered, peers.Answer[censusAnswer]{Value: censusAnswer{Copies: copies}}, 0) // a follower
			for i, ms := range c.leadsForMs {
				roles := []api.JournalRole{{Journal: "j", LeadsForMs: &ms}, {Journal: "of another topic", LeadsForMs: new(int64(1))}}
				a := peers.Answer[censusAnswer]{From: peers.Member{ID: string(rune('a' + i))}, Value: censusAnswer{Copies: copies, Roles: roles}}
				if led := addClaims(covered, a, 10*time.Millisecond); led.Milliseconds() != ms {
					t.Errorf("a leader of %d ms has led for %v", ms, led)
				}
			}
			if isCovered := covered.Unanswered() == nil; isCovered != c.isCovered {
				t.Errorf("with leaders of %v ms, covered is %t", c.leadsForMs, isCovered)
			}
			return false
		})
	}
}
