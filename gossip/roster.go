package gossip

import (
	"cmp"
	"slices"
	"strings"
)

// roster indexes the records of the table, so that nothing which happens at each beat or for each event needs to visit them all. The
// table's lock guards it.
type roster struct {
	byID map[string]*record

	// sorted holds all records, in the order of their ids.
	sorted []*record

	// live holds the members that count as alive, in the order of their ranks.
	live []*record

	// watched holds, by id, the members whose status time alone can change. Each sweep visits them.
	watched map[string]*record
}

func compareIDs(a, b *record) int { return strings.Compare(a.id, b.id) }

func compareRanks(a, b *record) int { return cmp.Or(cmp.Compare(a.rank, b.rank), compareIDs(a, b)) }

// withRecord returns a sorted list with or without r.
func withRecord(list []*record, compare func(a, b *record) int, r *record, wanted bool) []*record {
	i, found := slices.BinarySearchFunc(list, r, compare)
	switch {
	case wanted && !found:
		return slices.Insert(list, i, r)
	case found && !wanted:
		return slices.Delete(list, i, i+1)
	}
	return list
}

func (ro *roster) add(r *record) {
	ro.byID[r.id] = r
	ro.sorted = withRecord(ro.sorted, compareIDs, r, true)
}

// drop removes a member that is not alive.
func (ro *roster) drop(r *record) {
	delete(ro.byID, r.id)
	delete(ro.watched, r.id)
	ro.sorted = withRecord(ro.sorted, compareIDs, r, false)
}

func (ro *roster) setStatus(r *record, status Status) {
	r.status = status
	ro.live = withRecord(ro.live, compareRanks, r, status.Alive())
}

// setWatched sets whether the periodic sweep visits a member, which it must while time alone can change its status.
func (ro *roster) setWatched(r *record, watched bool) {
	switch {
	case watched == r.watched:
	case watched:
		ro.watched[r.id] = r
	default:
		delete(ro.watched, r.id)
	}
	r.watched = watched
}

// present yields, once each, the members that are alive or whose status may still change with time.
func (ro *roster) present(yield func(*record) bool) {
	for _, r := range ro.watched {
		if !yield(r) {
			return
		}
	}
	for _, r := range ro.live {
		if !r.watched && !yield(r) {
			return
		}
	}
}

const (
	// fullMesh is the highest number of other members with which every pair is linked. That needs no
	// forwarding, but the number of links grows with its square.
	fullMesh = 30

	// linksPerNode is how many members each node dials in a larger mesh. With fewer, news takes more
	// hops. With more, pings and repeated pushes cost more.
	linksPerNode = 11
)

// neighbours returns the members to which this node keeps a connection: all live ones, or linksPerNode of them if they
// exceed limit. Each node picks those by its own random, fixed ranking, so no part of the mesh is left unconnected, and
// few connections change when members come and go.
func (ro *roster) neighbours(limit int) []*record {
	if len(ro.live) > limit {
		return ro.live[:linksPerNode]
	}
	return ro.live
}
