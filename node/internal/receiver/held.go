package receiver

import (
	"cmp"
	"encoding/hex"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A node reports a long job to the node that stores it: once, and again after each touch. That node then holds the
// delivery, and takes its receipt if this node no longer can. Short jobs are never reported.

// Keepers reaches the nodes that store jobs.
type Keepers interface {
	// TakeReports reports whether all members are new enough for that.
	TakeReports() bool

	// IsDurable reports whether a topic's jobs are in journals.
	IsDurable(topic string) bool

	// Report returns a result for each job.
	Report(topic, channel string, all queue.Reports) ([]queue.Reported, Reach)
}

// Reach says which nodes have answered a report.
type Reach int

// The reaches. Only with Complete is queue.NotHere final.
const (
	Complete Reach = iota // all that may store its jobs
	Partial
	Minority // less than half of the mesh, so that the others may go on without this node
)

const (
	reportPeriod = time.Second

	// reportAge is the least age of a job at its first report.
	reportAge = 500 * time.Millisecond

	// perReport is how many jobs fit into one call, with the longest names of workers.
	perReport = 700
)

// A receipt must tell the node that stores its job all that is needed. Receipts keep their layout, so that a node of
// release 1.2 can pass them on, and two of their numbers carry more.
const (
	timeoutBits = 24 // the low bits of origin.worker hold the worker's timeout in seconds
	attemptBits = 16 // the low bits of delivery.number hold the attempt
)

func (o *origin) timeout() time.Duration {
	return time.Duration(o.worker%(1<<timeoutBits)) * time.Second
}

func (d delivery) attempt() uint16 { return uint16(d.number) }

// report names a delivery. Its tag differs for any 65,535 successive deliveries of a run.
func (o *origin) report(d delivery) queue.Report {
	return queue.Report{ID: d.id, Attempt: d.attempt(), Tag: 1 + uint16((o.run>>1+d.number>>attemptBits)%0xffff)}
}

type channelName struct{ topic, channel string }

func (s *Service) mayReport() bool { return s.o.Keepers != nil && s.o.Keepers.TakeReports() }

// reportSoon makes sure that the jobs which need a report get one.
func (s *Service) reportSoon() {
	if s.o.Keepers == nil || s.isReportDue.Load() || s.isReportDue.Swap(true) {
		return
	}
	time.AfterFunc(reportPeriod, func() {
		s.isReportDue.Store(false)
		s.reportJobs(reportAge)
	})
}

// HandOver reports all jobs, and leaves the receipts of the held ones to the nodes that store them. It is for the end
// of a stop, after which an answer that this node took might get no further.
func (s *Service) HandOver() {
	s.reportJobs(0)
	if !s.mayReport() {
		return
	}
	s.hasHandedOver.Store(true)
	for _, w := range s.workers() {
		w.deliveries.Lock() // an answer that is under way comes first
		w.mu.Lock()
		for id, j := range w.jobs {
			if j.isHeld {
				j.from.HandOver(id)
				delete(w.jobs, id)
			}
		}
		w.mu.Unlock()
		w.deliveries.Unlock()
	}
}

// reportedJob is a job as it was at its report.
type reportedJob struct {
	worker *worker
	job
	left time.Duration
}

// reportJobs reports the jobs that have an age, unless their present deadlines are reported already.
func (s *Service) reportJobs(age time.Duration) {
	byChannel := map[channelName][]reportedJob{}
	for _, w := range s.workers() {
		w.mu.Lock()
		now, name := w.now(), channelName{w.Topic, w.Channel}
		for _, j := range w.jobs {
			if j.isReported {
				continue
			}
			s.reportSoon() // it is too young, or this report may fail
			if now-j.began >= age {
				byChannel[name] = append(byChannel[name], reportedJob{w, j, j.deadline - now})
			}
		}
		w.mu.Unlock()
	}
	if len(byChannel) == 0 || !s.mayReport() {
		return
	}
	var calls sync.WaitGroup
	for name, all := range byChannel {
		slices.SortFunc(all, func(a, b reportedJob) int { return cmp.Compare(a.left, b.left) }) // as a channel lists them
		calls.Go(func() {
			for some := range slices.Chunk(all, perReport) {
				s.report(name, some)
			}
		})
	}
	calls.Wait()
}

func (s *Service) report(name channelName, jobs []reportedJob) {
	all := queue.Reports{Outcome: queue.Kept, Node: s.o.Node, Jobs: make([]queue.Report, len(jobs))}
	for i, j := range jobs {
		r := j.worker.origin.report(j.delivery)
		r.Time, r.Renew = j.left, j.isRenewed
		if !j.isKnownByTag {
			r.Timestamp, r.Worker = j.timestamp, j.worker.name
		}
		all.Jobs[i] = r
	}
	results, reach := s.o.Keepers.Report(name.topic, name.channel, all)
	for i, result := range results {
		jobs[i].worker.noteResult(jobs[i].job, result, reach)
	}
}

// noteResult records what has become of the report of a job.
func (w *worker) noteResult(reported job, result queue.Reported, reach Reach) {
	w.mu.Lock()
	defer w.mu.Unlock()
	j, exists := w.jobs[reported.id]
	if !exists || j.number != reported.number {
		return
	}
	isCertain := result > queue.NotKnownYet || (result == queue.NotHere && reach == Complete && !reported.isKnownByTag)
	j.isKnownByTag = result == queue.Held
	j.isReported = isCertain && j.deadline == reported.deadline
	j.isCutOff = !isCertain && reach == Minority
	j.isHeld = j.isHeld || result == queue.Held
	j.isCancelled = j.isCancelled || result == queue.Interrupted || result == queue.WasInterrupted
	w.jobs[j.id] = j
}

// reclaim passes an answer to the nodes that store the jobs, for the receipts that their own nodes could not take, and
// corrects their causes.
func (s *Service) reclaim(a Answer, receipts []Receipt, causes []Cause) {
	var byChannel map[channelName][]int
	for i, cause := range causes {
		if cause == Accepted || cause == Cancelled || cause == Ended {
			continue
		}
		if cause == takenBack {
			causes[i] = Ended
		}
		if r := receipts[i]; s.o.Keepers != nil && s.o.Keepers.IsDurable(r.topic) {
			if byChannel == nil {
				byChannel = map[channelName][]int{}
			}
			name := channelName{r.topic, r.channel}
			byChannel[name] = append(byChannel[name], i)
		}
	}
	if byChannel == nil || !s.mayReport() {
		return
	}
	var calls sync.WaitGroup
	for name, positions := range byChannel {
		calls.Go(func() {
			all := queue.Reports{Outcome: a.outcome(), Worker: a.Worker, Error: a.Error, Trace: a.Trace}
			for _, at := range positions {
				all.Jobs = append(all.Jobs, a.reportOf(receipts[at], s.isOrphan(receipts[at], causes[at])))
			}
			results, reach := s.o.Keepers.Report(name.topic, name.channel, all)
			for i, at := range positions {
				causes[at] = s.causeAfter(causes[at], results[i], reach)
			}
		})
	}
	calls.Wait()
}

// causeAfter returns the cause for a receipt that was passed to the nodes that store jobs. Only certainty is final.
func (s *Service) causeAfter(before Cause, result queue.Reported, reach Reach) Cause {
	switch {
	case result == queue.Interrupted || result == queue.WasInterrupted:
		return Cancelled
	case result >= queue.Applied:
		return Accepted
	case result == queue.NotKnownYet || before == Unanswered || s.hasHandedOver.Load():
		return Unanswered
	case before == TimedOut:
		return TimedOut
	case reach != Complete:
		return NodeGone // it may come back with the job
	case before == NodeGone:
		return Ended
	}
	return before
}

func (a Answer) outcome() queue.Outcome {
	switch a.Verb {
	case Touch:
		return queue.Touched
	case Finish:
		return queue.Finished
	}
	return outcomes[a.Verb]
}

// isOrphan reports whether the run of a node that has given out a receipt has certainly ended.
func (s *Service) isOrphan(r Receipt, cause Cause) bool {
	return cause == NodeRestarted || (cause == NodeGone && s.o.HasStopped != nil && s.o.HasStopped(hex.EncodeToString(r.node[:])))
}

// reportOf describes the answer to a receipt, which its own node has not taken.
func (a Answer) reportOf(r Receipt, isOrphan bool) queue.Report {
	report := r.report(r.delivery)
	report.Renew, report.IsOrphan = a.Renew, isOrphan
	switch {
	case a.Verb == Touch:
		report.Time = r.timeout()
	case a.Delay != nil:
		report.Time = *a.Delay
	case a.Verb == Fail:
		report.Time, report.IsDefault = defaultDelay(r.attempt()), true
	}
	return report
}
