package api

import (
	"cmp"
	"slices"
	"strings"
)

// Journals is the answer of /journals: the replicas on one node.
type Journals struct {
	Journals []Journal `json:"journals"`
}

// Journal is a node's replica of a replicated journal. Only the leader knows how far behind the others are.
type Journal struct {
	ID string `json:"id"`

	// Owner names the node whose publishes the journal stores. It is empty if that node is
	// permanently gone.
	Owner string `json:"owner"`

	// Replicas is the number of replicas that the policy asks for. It is 0, and the owner is unknown, if
	// the node cannot read even that.
	Replicas int `json:"replicas"`

	// Role is the answering node's role: "leader", "follower", or "closed" if its replica cannot be used.
	Role string `json:"role"`

	// Leader names the node that delivers the journal's messages. It is empty if there is none.
	Leader string `json:"leader"`

	Members []JournalCopy `json:"members"`

	// Warnings describes the journal's problems. If its leader reports none, it survives the loss of
	// another node.
	Warnings []string `json:"warnings"`

	// AtRisk is set if the loss of one more node, or of a zone, would stop the journal. Only the
	// leader reports it.
	AtRisk bool `json:"at_risk"`

	// LagMs says for how many milliseconds the slowest reachable replica has lacked an entry. Only
	// the leader reports it.
	LagMs int64 `json:"lag_ms"`

	// Waiting is present only while the journal lacks a quorum. At least these messages wait in it,
	// and no depth includes them.
	Waiting []JournalTopic `json:"waiting,omitempty"`
}

// JournalTopic counts the unfinished messages of a topic in a journal.
type JournalTopic struct {
	Topic    string `json:"topic"`
	Messages int64  `json:"messages"`
}

// JournalCopy is the replica on one node.
type JournalCopy struct {
	Node string `json:"node"`

	// Voter is false until the replica is complete.
	Voter bool `json:"voter"`

	Alive bool `json:"alive"`

	// Behind counts the log entries that the replica lacks. It is -1 unless the leader answers.
	Behind int64 `json:"behind"`

	// InStep is set if the replica is complete, up to date and able to write. Only the leader reports it.
	InStep bool `json:"in_step"`
}

// MergeJournals merges the answers of several nodes, sorted by owner. Each journal appears once, preferably as its leader reports
// it. One that no leader reports has a warning. One without a leader also has those of its closed replicas, because
// only they know why they have stopped.
func MergeJournals(all []Journal) []Journal {
	rank := map[string]int{"leader": -2, "follower": -1}
	slices.SortStableFunc(all, func(a, b Journal) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(rank[a.Role], rank[b.Role]), cmp.Compare(b.waiting(), a.waiting()),
			cmp.Compare(b.Replicas, a.Replicas))
	})
	var shown *Journal
	for i, j := range all {
		if shown == nil || j.ID != shown.ID {
			shown = &all[i]
		} else if j.Role == "closed" && shown.Leader == "" && !shown.knowsOfLostMajority() {
			shown.extendLastWarning(j.Warnings)
		}
	}
	all = slices.CompactFunc(all, func(a, b Journal) bool { return a.ID == b.ID })
	slices.SortStableFunc(all, func(a, b Journal) int { return cmp.Compare(a.Owner, b.Owner) }) // last, because not every replica knows it
	for i := range all {
		if j := &all[i]; j.Role != "leader" && len(j.Warnings) == 0 {
			j.Warnings = []string{"no node reports that it delivers its messages"}
		}
	}
	return all
}

// knowsOfLostMajority reports whether an open replica counts too few usable voters. Its own warning then names all nodes
// on which to recover the journal.
func (j *Journal) knowsOfLostMajority() bool {
	voters, alive := 0, 0
	for _, m := range j.Members {
		if m.Voter {
			voters++
		}
		if m.Voter && m.Alive {
			alive++
		}
	}
	return voters > 0 && 2*alive <= voters
}

// extendLastWarning appends to the last warning, because tables and alerts show only that one. An operator would discard
// a replica that it does not name.
func (j *Journal) extendLastWarning(more []string) {
	if len(more) > 0 {
		last := max(len(j.Warnings)-1, 0)
		j.Warnings = append(slices.Clip(j.Warnings[:last]), strings.Join(slices.Concat(j.Warnings[last:], more), "; "))
	}
}

func (j *Journal) waiting() (messages int64) {
	for _, t := range j.Waiting {
		messages += t.Messages
	}
	return messages
}

// JournalRole says that a node has a replica of a journal, and whether its counters include that journal.
type JournalRole struct {
	// Journal is absent while the node has yet to list its replicas.
	Journal string `json:"journal,omitempty"`

	// LeadsForMs is how long the node has led the journal without a break. It is 0 while the node
	// takes it over or hands it on, and absent on a follower.
	LeadsForMs *int64 `json:"leads_for_ms,omitempty"`
}
