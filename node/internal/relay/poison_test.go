package relay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// riskyJob is a job that may crash its worker, and the record of what it has done.
type riskyJob struct {
	takes    time.Duration
	isPoison bool
	crashes  int
	isDone   bool
}

// heldJob is a job in a worker's hands.
type heldJob struct {
	*riskyJob
	id   message.ID
	ends time.Time
}

// workUntilCrash runs a worker until a poison job ends it, or the test ends. A body is the key of its job.
func (c *crew) workUntilCrash(w worker, jobs map[string]*riskyJob) {
	connection := &consumer{wake: make(chan struct{}, 1)}
	s, err := c.channel(w.node, "t", "c").Subscribe(connection, queue.Terms{})
	if err != nil {
		c.t.Error(err)
		return
	}
	defer s.Close()
	s.SetReady(w.ready)
	var held []heldJob
	freeAt := make([]time.Time, w.handlers)
	for c.ctx.Err() == nil {
		batch := s.Take(make([]message.Message, 0, 16))
		for _, m := range batch {
			job := heldJob{riskyJob: jobs[m.Body], id: m.ID}
			if w.flush > 0 {
				job.ends = time.Now().Truncate(w.flush).Add(w.flush)
			} else {
				slices.SortFunc(freeAt, time.Time.Compare)
				job.ends = time.Now().Add(max(time.Until(freeAt[0]), 0) + job.takes)
				freeAt[0] = job.ends
			}
			held = append(held, job)
		}
		if s.Release(); len(batch) > 0 {
			continue
		}
		var next <-chan time.Time
		if slices.SortStableFunc(held, func(a, b heldJob) int { return a.ends.Compare(b.ends) }); len(held) > 0 {
			next = time.After(time.Until(held[0].ends))
		}
		select {
		case <-connection.wake:
		case <-c.ctx.Done():
		case now := <-next:
			ended := slices.DeleteFunc(slices.Clone(held), func(j heldJob) bool { return j.ends.After(now) })
			if !c.finishOrCrash(s, ended) {
				return
			}
			held = held[len(ended):]
		}
	}
}

// finishOrCrash finishes jobs that have ended together, unless one is poison. It reports whether it did.
func (c *crew) finishOrCrash(s *queue.Subscription, ended []heldJob) bool {
	c.runsMu.Lock()
	defer c.runsMu.Unlock()
	if i := slices.IndexFunc(ended, func(j heldJob) bool { return j.isPoison }); i >= 0 {
		ended[i].crashes++
		return false
	}
	var ids []message.ID
	for _, job := range ended {
		job.isDone, ids = true, append(ids, job.id)
	}
	s.Finish(ids, func(int, error) {})
	return true
}

func TestPoisonEndsAndTakesNoHealthyJobWithIt(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			draw, nodes := rand.New(rand.NewPCG(seed, 0)), []string{"a", "b"}
			withCrew(t, nodes, func(t *testing.T, c *crew) {
				limits := &policy.Limits{MaxAttempts: uint16(2 + draw.IntN(3)), RequeueOnDisconnect: draw.IntN(3) > 0}
				c.policy.Store(limits)
				for _, node := range nodes {
					c.topic(node, "t").Enforce()
				}
				jobs, owners := map[string]*riskyJob{}, 1+draw.IntN(2)
				for i := range 10 + draw.IntN(200) {
					jobs[fmt.Sprint(i)] = &riskyJob{takes: time.Millisecond << draw.IntN(10)}
					c.publish(nodes[draw.IntN(owners)], fmt.Sprint(i))
				}
				for range 1 + draw.IntN(4) {
					jobs[fmt.Sprint(draw.IntN(len(jobs)))].isPoison = true
				}
				for range 1 + draw.IntN(3) {
					w := []worker{{handlers: 1}, {handlers: 2 + draw.IntN(30)}, {flush: 2 * time.Second}}[draw.IntN(3)]
					w.node, w.ready = nodes[draw.IntN(2)], 1+draw.IntN(200)
					c.working.Go(func() {
						for ; c.ctx.Err() == nil; time.Sleep(time.Second) {
							c.workUntilCrash(w, jobs)
						}
					})
				}
				c.awaitEmpty(nodes, 20*time.Minute)
				c.runsMu.Lock()
				defer c.runsMu.Unlock()
				for body, job := range jobs {
					if job.isDone == job.isPoison || job.crashes > int(limits.MaxAttempts)+3 {
						t.Errorf("job %s, with %d attempts: %+v", body, limits.MaxAttempts, *job)
					}
				}
			})
		})
	}
}

// awaitEmpty waits until the nodes have finished or given up all jobs.
func (c *crew) awaitEmpty(nodes []string, limit time.Duration) {
	hasJobs := func(node string) bool {
		synctest.Wait()
		channel := c.channel(node, "t", "c")
		_, inFlight, _ := channel.Peek(queue.InFlight, 1)
		return inFlight > 0 || channel.Depth() > 0
	}
	for began := time.Now(); slices.ContainsFunc(nodes, hasJobs); time.Sleep(5 * time.Second) {
		if time.Since(began) > limit {
			c.t.Fatalf("jobs are left after %v", limit)
		}
	}
}
