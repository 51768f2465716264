package inspect

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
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

// fadingMesh has one other member. Its calls succeed as many times as answers says, and then fail.
type fadingMesh struct {
	peers.Mesh
	registry.Membership

	other   gossip.Member
	answers int
}

func (m *fadingMesh) Members() []gossip.Member           { return []gossip.Member{m.other} }
func (m *fadingMesh) Names() map[string]string           { return map[string]string{m.other.ID: m.other.Name} }
func (m *fadingMesh) Alive(string) bool                  { return true }
func (m *fadingMesh) Forgotten(string) bool              { return false }
func (m *fadingMesh) SilentSince(string, time.Time) bool { return false }
func (m *fadingMesh) Broadcast([]byte)                   {}

func (m *fadingMesh) Handle(string, func(context.Context, string, []byte) ([]byte, error)) {}

func (m *fadingMesh) Call(context.Context, string, string, []byte) ([]byte, error) {
	if m.answers == 0 {
		return nil, errors.New("connection reset")
	}
	m.answers--
	return []byte("{}"), nil
}

// Nodes list their possibly outdated replicas only if the question says that a member is missing. The counted round
// says so only for a member that was silent in the first round, so a later silence must repeat the census.
func TestCensusIsUnsettledIfANodeFallsSilentAfterItsFirstRound(t *testing.T) {
	for answers, want := range []string{"", "other has stopped answering", "other has stopped answering", ""} {
		mesh := &fadingMesh{other: gossip.Member{ID: strings.Repeat("1", 32), Name: "other", Status: gossip.Alive, Linked: true}, answers: answers}
		r := registry.New(registry.Options{ID: strings.Repeat("0", 32), Generation: 1}, nil)
		r.Connect(mesh)
		in := &Inspector{o: Options{Peers: peers.New(mesh, r)}}
		var lackedMembers []bool
		CensusCall.Handle(in.o.Peers, func(_ context.Context, q censusQuestion) (censusAnswer, error) {
			lackedMembers = append(lackedMembers, q.LacksMembers)
			return censusAnswer{}, nil
		})
		peers.Cover(t.Context(), time.Time{}, func(covered *peers.Coverage) bool {
			if c, _ := in.count(t.Context(), censusQuestion{}, covered); c.Unsettled != want {
				t.Errorf("after %d answers, the census is unsettled by %q, want %q", answers, c.Unsettled, want)
			}
			return false
		})
		if got := lackedMembers[1]; got != (answers == 0) {
			t.Errorf("after %d answers, LacksMembers of the counted round is %t", answers, got)
		}
	}
}

func (m *fadingMesh) Member(id string) (gossip.Member, bool) { return m.other, id == m.other.ID }
func (m *fadingMesh) LowestProtocol() int                    { return gossip.Protocol }
