package standing

import "slices"

// Only its leader counts, searches or changes the messages of a replicated journal. Between two leaders, each node truly
// answers that it has none of them. So an answer about the mesh is complete only if each of its journals had one leader
// throughout. Searches, previews, counts and actions all gather Claims, and decide by Cover.

// Claims says which nodes have had the messages of which journals while an answer was made.
type Claims []claim

type claim struct {
	node, journal string
	throughout    bool
}

// Add records that a node has had messages of a journal. throughout says that it has led the journal from the start to
// the end of its part of the answer.
func (all *Claims) Add(node, journal string, throughout bool) {
	if c := (claim{node, journal, throughout}); !slices.Contains(*all, c) {
		*all = append(*all, c)
	}
}

// Cover reports whether the answer has the messages of a journal exactly once. With two claims it may have them twice,
// as from a former leader that has just woken up.
func (all Claims) Cover(journal string) (covered bool) {
	for _, c := range all {
		if c.journal != journal {
			continue
		}
		if covered || !c.throughout {
			return false
		}
		covered = true
	}
	return covered
}

// Has reports whether any node claims a journal.
func (all Claims) Has(journal string) bool {
	return slices.ContainsFunc(all, func(c claim) bool { return c.journal == journal })
}

// Journals returns the claimed journals.
func (all Claims) Journals() (ids []string) {
	for _, c := range all {
		ids = append(ids, c.journal)
	}
	return ids
}
