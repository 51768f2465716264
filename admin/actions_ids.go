package admin

import "slices"

// idsPerAction keeps the ids of one action within the 64 KiB that a node allows for a URL.
const idsPerAction = 1000

// SplitByIDs divides an action into some that nodes accept.
func SplitByIDs(act Action) (parts []Action) {
	// Ids sort by age, so moved messages keep their order. The parts have equal sizes, because only the
	// preview of a small one has details, which would seem to be those of all.
	ids := slices.Sorted(slices.Values(act.IDs))
	count := (len(ids) + idsPerAction - 1) / idsPerAction
	for i := range count {
		act.IDs = ids[i*len(ids)/count : (i+1)*len(ids)/count]
		parts = append(parts, act)
	}
	return parts
}
