package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A stop has these steps:
//
//  1. End the deliveries, and save the messages in memory. This comes first, because whoever sent
//     the signal may kill the process at any moment.
//  2. Tell the mesh, so that publishers' lookups drop this node.
//  3. Hand over the leadership of the catalog and the replicated journals, and then store no more publishes.
//     Consumers keep their jobs, about which the new leaders ask this node (queue.Channel.Claims).
//     First, the reserved topics that would lose their quorum move to a single node.
//  4. Wait for the running jobs, whatever their durability and their workers' protocol.
//     They may need to publish, so publishes are forwarded to other nodes until this step ends.
//     Meanwhile a sidecar moves its messages to permanent nodes, because its disk may go with it.
//  5. Let the last answers reach the nodes that store those jobs, and the last forwards get theirs.
//  6. Only if step 1 has failed: move the messages that the disk still refuses to other nodes.
//  7. Stop the node's parts in the reverse order of their start, which leaves the mesh.
//  8. Send statsd a last report. It takes up to a second, so it follows the last save.
//
// Until step 7 the node is a full member: its replicas vote, its relay carries answers both ways,
// and consumers' lookups list it, because some clients close their connections to unlisted nodes.
// Steps 3 and 4 share the deadline of --stop-grace. Hurry ends the waits of steps 3 to 6 and 8.

const (
	// jobPoll is the time between two looks at the running jobs, each of which visits all channels.
	jobPoll = 50 * time.Millisecond

	// longStop is the time after which a waiting node sends its idle consumers elsewhere, and says
	// for whom it waits. A stop with the default grace ends before that.
	longStop = 5 * time.Second

	// waitReportPeriod is the time between two log lines about the running jobs.
	waitReportPeriod = 15 * time.Second

	// lastAnswersTimeout limits step 5, in which a journal may have no leader. A shorter one repeats
	// finished jobs on a busy machine, and a longer one holds up the stop of a whole mesh.
	lastAnswersTimeout = 2 * time.Second

	// lastMove is the end of the grace in which a sidecar moves the running jobs of memory topics. They
	// may run twice then, but would otherwise stay on its disk.
	lastMove = 500 * time.Millisecond

	// rescueTimeout limits step 6. With the default grace, a stop then waits for less than the 30 seconds
	// after which Kubernetes kills a pod.
	rescueTimeout = 20 * time.Second
)

// stop stops the node, or those parts of it that have started.
func (s *Server) stop() error {
	s.ready.stopping.Store(true)
	if s.users != nil {
		s.users.Release(false) // logins that wait for the first sync fail
	}
	if s.node != nil {
		s.node.Workers.Refuse(queue.ErrExiting)
	}
	saveFailed := false
	if s.broker != nil {
		if err := s.broker.Save(); err != nil {
			saveFailed = true
			s.log.Error("failed to save messages, trying again at the end of the stop", "err", err)
		} else {
			s.log.Info("messages saved")
		}
	}
	var rescue *queue.Rescue
	if s.ready.started.Load() {
		s.finishWork()
		if saveFailed {
			rescue = s.rescue()
		}
	}
	err := s.life.stop()
	if rescue != nil {
		s.logRescue(rescue) // after the last save, which is a part of step 7
	}
	if s.sendLastReport != nil {
		s.sendLastReport(s.graceCtx)
	}
	return err
}

// finishWork takes steps 2 to 5 of a stop.
func (s *Server) finishWork() {
	began := time.Now()
	grace, cancel := context.WithTimeout(s.graceCtx, s.opts.StopGrace)
	defer cancel()

	s.registry.SetStopping()
	s.broker.Suspend(true) // also for the channels that are created from now on

	s.yieldCatalog()
	half, cancelHalf := context.WithTimeout(grace, s.opts.StopGrace/2) // the other journals need the rest
	defer cancelHalf()
	s.node.AwaitHomes(half)
	s.node.Replication.Yield(grace)
	s.broker.Refuse(queue.ErrExiting)

	var moving sync.WaitGroup
	if s.opts.Sidecar && grace.Err() == nil && !s.isDrained() && !s.node.HoldsNothing() {
		moving.Go(func() { s.moveMessagesAway(grace, began) })
	}
	s.awaitJobs(grace, began)
	isCutShort := grace.Err() != nil
	moving.Wait()

	s.node.EndForwarding(lastAnswersTimeout)
	last, cancel := context.WithTimeout(s.graceCtx, min(lastAnswersTimeout, s.opts.StopGrace))
	defer cancel()
	s.node.Workers.HandOver()
	if jobs := s.broker.UnheldJobs(); len(jobs) > 0 && isCutShort {
		s.log.Warn("stopping although jobs still run: a longer --stop-grace lets them finish", describeJobs(jobs)...)
	}
	s.node.SendLastAnswers(last)
}

// moveMessagesAway moves the messages of a stopping sidecar to permanent nodes, until the grace ends. began is when that
// began.
func (s *Server) moveMessagesAway(grace context.Context, began time.Time) {
	s.drainer.MoveAtStop(grace, began.Add(s.opts.StopGrace-min(lastMove, s.opts.StopGrace/5)))
	status := s.drainer.Status()
	if s.node.HoldsNothing() {
		s.log.Info("messages handed over", "moved", status.Moved, "to", status.MovedTo)
		return
	}
	s.log.Warn("failed to hand over all messages within --stop-grace, the rest stays on this disk",
		"moved", status.Moved, "left", status.Waiting+status.InFlight+status.Deferred, "err", cmp.Or(status.Err, grace.Err()))
}

// rescue takes step 6 of a stop.
func (s *Server) rescue() *queue.Rescue {
	ctx, cancel := context.WithTimeout(s.graceCtx, rescueTimeout)
	defer cancel()
	s.drainer.End() // it would send the same messages
	r := s.broker.BeginRescue()
	if r.Unsaved() == 0 || ctx.Err() != nil || seeded.Sometimes(seeded.SkipRescue, 1) {
		return r
	}
	s.log.Warn("trying to move the unsaved messages to other nodes; a second signal ends that", "messages", r.Unsaved(), "limit", rescueTimeout)
	movedTo, err := s.node.Rescue(ctx, r, s.admin.VitalsOf)
	for _, name := range slices.Sorted(maps.Keys(movedTo)) {
		s.log.Info("another node took unsaved messages", "node", name, "messages", movedTo[name])
	}
	if err != nil {
		s.log.Error("failed to move all unsaved messages", "err", err)
	}
	return r
}

func (s *Server) logRescue(r *queue.Rescue) {
	saved, moved, lost := r.Result()
	if counts := []any{"saved", saved, "moved", moved, "lost", lost}; lost > 0 {
		s.log.Error("failed to save or move all messages", counts...)
	} else {
		s.log.Warn("all messages were saved or moved", counts...)
	}
}

// awaitJobs returns when no job runs, or ctx is done. began is when the grace began.
func (s *Server) awaitJobs(ctx context.Context, began time.Time) {
	var reported time.Time
	for jobs := s.broker.RunningJobs(); len(jobs) > 0 && ctx.Err() == nil; jobs = s.broker.RunningJobs() {
		if waited := time.Since(began); waited >= longStop {
			if slices.ContainsFunc(s.meshMembers(), servesConsumers) {
				s.tcp.DismissIdleConsumers()
			}
			if time.Since(reported) >= waitReportPeriod {
				reported = time.Now()
				s.log.Info("waiting for running jobs", append(describeJobs(jobs), "left", (s.opts.StopGrace-waited).Round(time.Second))...)
			}
		}
		sleep.For(ctx, jobPoll)
	}
}

// servesConsumers reports whether a member could take the consumers of a node that stops.
func servesConsumers(m api.Member) bool {
	return m.Present() && !m.Draining && !m.Sidecar && m.TCPPort != 0
}

// describeJobs returns the log attributes for running jobs, which are given as counts by worker.
func describeJobs(byWorker map[string]int) []any {
	const maxNamed = 10
	total := 0
	for _, n := range byWorker {
		total += n
	}
	workers := slices.Sorted(maps.Keys(byWorker))
	if len(workers) > maxNamed {
		workers = append(workers[:maxNamed], "and others")
	}
	return []any{"jobs", total, "workers", strings.Join(workers, "; ")}
}
