package relay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// All nodes, also those of other releases, must agree on who keeps whom. This is the rule, from the owner's side.
func followers(owner string, consumers []string, notes map[string]Note) (nearest, all []string) {
	after, _ := slices.BinarySearch(consumers, owner)
	all = slices.DeleteFunc(slices.Concat(consumers[after:], consumers[:after]), func(id string) bool { return id == owner })
	for i := 0; len(nearest) == 0; i++ {
		nearest = slices.DeleteFunc(slices.Clone(all), func(id string) bool { return notes[id].areas()[i] != notes[owner].areas()[i] })
	}
	return nearest, all
}

func TestKeepersAreTheNearestFollowersOfAnOwner(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		var owners, consumers []string
		notes, size, share := map[string]Note{}, 2+rng.IntN(20), rng.Float64()
		c := &choice{self: fmt.Sprintf("%02d", rng.IntN(size)), hash: 7}
		for i := range size {
			id, has := fmt.Sprintf("%02d", i), marks(0)
			if id == c.self || rng.Float64() < share {
				consumers, has = append(consumers, id), consumed
			}
			if id != c.self {
				owners = append(owners, id)
			}
			notes[id] = Note{Text: encodeNote(map[uint32]marks{c.hash: has}), Region: fmt.Sprint(rng.IntN(3)), Zone: fmt.Sprint(rng.IntN(2))}
		}
		var visited []string
		for owner, at := range c.ring(owners, notes) {
			visited = append(visited, owner)
			nearest, all := followers(owner, consumers, notes)
			if at.isKeeper != slices.Contains(nearest[:min(keepers, len(nearest))], c.self) || at.nodesAhead != slices.Index(all, c.self) {
				t.Fatalf("%s sees %s at %+v, but its followers are %v, and the nearest %v", c.self, owner, at, all, nearest)
			}
		}
		if slices.Sort(visited); !slices.Equal(visited, owners) {
			t.Fatalf("the ring has %v of %v", visited, owners)
		}
	}
}
