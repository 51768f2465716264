package relay

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// All nodes, also those of other releases, must agree on who keeps whom. This is the rule, from the
// source node's side.
func followers(node string, consumers []string, notes map[string]Note) (nearest, all []string) {
	after, _ := slices.BinarySearch(consumers, node)
	all = slices.DeleteFunc(slices.Concat(consumers[after:], consumers[:after]), func(id string) bool { return id == node })
	for i := 0; len(nearest) == 0; i++ {
		nearest = slices.DeleteFunc(slices.Clone(all), func(id string) bool { return notes[id].areas()[i] != notes[node].areas()[i] })
	}
	return nearest, all
}

func TestPermanentSubscribersAreTheNearestFollowersOfASourceNode(t *testing.T) {
	const hash = 7
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var nodes, consumers []string
		notes, size, share := map[string]Note{}, 2+rng.IntN(30), rng.Float64()
		self, regions, zones := fmt.Sprintf("%02d", rng.IntN(size)), 1+rng.IntN(3), 1+rng.IntN(2)
		for i := range size {
			id, has := fmt.Sprintf("%02d", i), channelFlags(0)
			if id == self || rng.Float64() < share {
				consumers, has = append(consumers, id), consumed
			}
			if rng.IntN(2*size) == 0 {
				has |= []channelFlags{waiting, queueing}[i%2]
			}
			if id != self {
				nodes = append(nodes, id)
			}
			notes[id] = Note{Text: encodeNote(map[uint32]channelFlags{hash: has}), Region: fmt.Sprint(rng.IntN(regions)), Zone: fmt.Sprint(rng.IntN(zones))}
		}
		places := maps.Collect(wideRing(nodes, notes, channelsNeedingHelp(notes)).walk(self, hash))
		for _, node := range nodes {
			nearest, all := followers(node, consumers, notes)
			want := ringPosition{notes[node].flagsOf(hash), slices.Index(all, self), slices.Contains(nearest[:min(permanentSubscribers, len(nearest))], self)}
			at, visited := places[node]
			if matters := want.isPermanent || want.flags&helpFlags != 0; (visited || matters) && at != want {
				t.Fatalf("%s sees %s at %+v, want %+v: its followers are %v, and the nearest %v", self, node, at, want, all, nearest)
			}
		}
	}
}

// crowdedRing returns the ring of node 0500 among 1,000 in three zones, which all consume the channel with hash 7.
func crowdedRing(change func(notes map[string]Note)) ring {
	var nodes []string
	notes := map[string]Note{}
	for i := range 1000 {
		id := fmt.Sprintf("%04d", i)
		notes[id] = Note{Text: encodeNote(map[uint32]channelFlags{7: consumed}), Zone: fmt.Sprint(i % 3)}
		if id != "0500" {
			nodes = append(nodes, id)
		}
	}
	change(notes)
	return wideRing(nodes, notes, channelsNeedingHelp(notes))
}

func TestChannelVisitsFewOfManySourceNodes(t *testing.T) {
	r := crowdedRing(func(notes map[string]Note) {
		notes["0001"] = Note{Text: encodeNote(map[uint32]channelFlags{8: waiting})} // another channel
	})
	if visited := maps.Collect(r.walk("0500", 7)); len(visited) != 3*permanentSubscribers {
		t.Errorf("visited %d owners, want those up to the second in the same zone", len(visited))
	}
}

func TestSourceNodesBeyondTheWalkKeepTheirSubscriptions(t *testing.T) {
	r := crowdedRing(func(notes map[string]Note) { delete(notes, "0900") })
	running, ended := lease{until: time.Now().Add(time.Hour)}, lease{until: time.Now().Add(-time.Hour)}
	c := &choice{self: "0500", hash: 7, usage: func(string) (uint64, bool) { return 0, false },
		leases: map[string]lease{"0100": running, "0101": ended, "0102": {permanent: true}, "gone": running}}
	if got, want := c.choose(r, nil), []string{"0100", "0102", "0494", "0497", "0900"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v: a running lease, a former keeper, two keepers and an owner without a note", got, want)
	}
}
