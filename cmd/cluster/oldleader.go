package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// A leader of 0.2.0 warns only of replicas that do not answer. It does say how many entries each one lacks, so a command works out the
// other warnings itself. No limit on that number would do: under traffic a sound replica always lacks a few entries, and at rest one that
// cannot write may lack just one.

const (
	catchUpTime  = 2 * time.Second // in which a replica must get all that its leader had at first
	catchUpPause = 20 * time.Millisecond
)

// hasOldLeader reports whether a journal is described by a leader of 0.2.0. A later one calls it at risk if no replica is in step.
func hasOldLeader(j *api.Journal) bool {
	return j.Role == "leader" && !j.AtRisk && !slices.ContainsFunc(j.Members, func(c api.JournalCopy) bool { return c.InStep })
}

type replicaName struct{ journal, node string }

// progress follows one replica through the answers of its leader.
type progress struct {
	behind  int64 // in the latest answer
	missing int64 // of the entries that the leader had at first, at most
}

// after returns the progress after another answer. The leader's log only grows, so if a replica is n entries less behind, it has
// stored at least n.
func (p progress) after(behind int64) progress {
	return progress{behind: behind, missing: p.missing - max(p.behind-behind, 0)}
}

// judgedJournals returns the journals of one node, with the warnings that 0.2.0 leaves out. Any other node is asked once.
func judgedJournals(ctx context.Context, ask func() ([]api.Journal, error)) ([]api.Journal, error) {
	seen, deadline := map[replicaName]progress{}, time.Now().Add(catchUpTime)
	for {
		journals, err := ask()
		if err != nil {
			return nil, err
		}
		lagging := false
		for i := range journals {
			if j := &journals[i]; hasOldLeader(j) && len(j.Warnings) == 0 {
				j.Warnings = judge(j, seen)
				lagging = lagging || len(j.Warnings) > 0
			}
		}
		if !lagging || time.Now().After(deadline) {
			return journals, nil
		}
		if !sleep.For(ctx, catchUpPause) {
			return nil, ctx.Err()
		}
	}
}

// judge adds an answer of an old leader to seen, and returns the warnings that follow from all answers so far.
func judge(j *api.Journal, seen map[replicaName]progress) []string {
	warnings, voters := []string{}, 0
	for _, c := range j.Members {
		if !c.Voter || !c.Alive {
			continue
		}
		voters++
		name := replicaName{j.ID, c.Node}
		before, known := seen[name]
		if !known {
			before = progress{behind: c.Behind, missing: c.Behind}
		}
		seen[name] = before.after(c.Behind)
		if seen[name].missing > 0 {
			warnings = append(warnings, "the replica on "+c.Node+" is catching up")
		}
	}
	if voters < j.Replicas { // 0.2.0 does not say so of a new journal
		warnings = append(warnings, fmt.Sprintf("only %d of %d replicas can be used", voters, j.Replicas))
	}
	return warnings
}

// warnOfSilentFollowers compares the answers of all nodes. An old leader counts a replica for a minute after its last answer, even if
// its node has restarted and cannot open it.
func warnOfSilentFollowers(all []api.Journal) {
	followers := map[replicaName]int{} // by their leader
	for i := range all {
		if j := &all[i]; j.Role == "follower" && len(j.Warnings) == 0 {
			followers[replicaName{j.ID, j.Leader}]++
		}
	}
	for i := range all {
		j := &all[i]
		working := 1 + followers[replicaName{j.ID, j.Leader}]
		if hasOldLeader(j) && len(j.Warnings) == 0 && working < len(j.Members) {
			j.Warnings = []string{fmt.Sprintf("only %d of %d replicas report that they work", working, len(j.Members))}
		}
	}
}
