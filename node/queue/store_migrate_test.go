package queue

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestBacklogStaysUntilItsJournalHasSyncedIt(t *testing.T) {
	for _, inTopic := range []bool{true, false} {
		for op, settings := range map[testdisk.Op]string{testdisk.Write: "durability=fsync", testdisk.Sync: "durability=disk"} {
			inScene(t, "", func(t *testing.T, s *scene) {
				s.topic().Pause(inTopic)
				s.fill("a", "b", "c")
				s.Suspend(true) // so that the journal is open before the move
				s.setPolicy(settings)
				s.disk.Fail(op, "*")
				s.Suspend(false)
				time.Sleep(2 * migrateRetry)
				if n := s.topic().NotDurable(); n != 3 {
					t.Errorf("%d originals are left although each %s fails, want 3", n, op)
				}
				s.disk.Mend()
				time.Sleep(10 * migrateRetry)
				s.kill()
				s.topic().Pause(false)
				wantBodies(t, slices.Compact(slices.Sorted(slices.Values(drain(t, s.channel())))), "a", "b", "c")
			})
		}
	}
}

// smallRoom admits everything, and has a reserve of 1,000 bytes.
type smallRoom struct {
	testRoom
	available atomic.Int64
}

func (r *smallRoom) Space() (free, reserve int64) { return 1000 + r.available.Load(), 1000 }

func TestBacklogOnDiskWaitsForRoomUnlessAPolicyAsksForAJournal(t *testing.T) {
	for settings, waiting := range map[string]int64{"no policy": 2, "durability=fsync": 0} {
		room := new(smallRoom)
		room.available.Store(3000)
		inScene(t, "", func(t *testing.T, s *scene) {
			a, b := strings.Repeat("a", 1000), strings.Repeat("b", 1000)
			s.fill(a, b)
			succeed(t, s.Close())
			s.limits.Store(new(policy.Rules{}.For("t")))
			if waiting == 0 {
				s.storePolicy(settings)
			}
			s.kill()
			s.fill("c")
			time.Sleep(2 * migrateRetry)
			if n := s.topic().NotDurable(); n != waiting {
				t.Errorf("%s: %d messages are outside the journal, want %d", settings, n, waiting)
			}
			room.available.Store(5000)
			time.Sleep(2 * migrateRetry)
			if n := s.topic().NotDurable(); n != 0 {
				t.Errorf("%s: %d messages are outside the journal although there is room", settings, n)
			}
			s.wantLeft(a, b, "c")
		}, func(o *Options) { o.Room = room })
	}
}

func TestLongDelaysSurviveTheDiskQueuesOfADurableTopic(t *testing.T) {
	const delay = 3 * time.Hour
	for _, hasChannel := range []bool{true, false} {
		inScene(t, "", func(t *testing.T, s *scene) {
			if hasChannel {
				s.channel()
			}
			batch := bodies(0, "reminder")
			batch[0].Due = time.Now().Add(delay).UnixNano()
			succeed(t, s.topic().Put(batch))
			s.restart()
			s.setPolicy("durability=fsync") // as in a node, only after the queues are loaded
			worker := s.worker(Terms{})
			time.Sleep(2 * s.options.MaxReqTimeout)
			wantNow(t, worker)
			time.Sleep(delay - 2*s.options.MaxReqTimeout + time.Second)
			wantNow(t, worker, "reminder")
		}, func(o *Options) { o.MaxReqTimeout = time.Hour })
	}
}

func TestLoweredMaxReqTimeoutShortensTheDelaysInDiskQueues(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.channel()
		batch := bodies(0, "reminder")
		batch[0].Due = time.Now().Add(time.Hour).UnixNano()
		succeed(t, s.topic().Put(batch))
		s.restart(func(o *Options) { o.MaxReqTimeout = time.Second })
		worker := s.worker(Terms{})
		time.Sleep(time.Minute)
		wantNow(t, worker, "reminder")
	})
}

func TestNodeWithoutReplicasKeepsItsBacklogUntilAnotherTakesIt(t *testing.T) {
	var accepts atomic.Bool
	var sent []string
	inScene(t, "", func(t *testing.T, s *scene) {
		s.fill("a", "b")
		s.topic().Pause(true)
		s.fill("c", "d")
		s.setPolicy("replicas=3")
		if tp := s.topic(); !tp.SendsBacklog() || tp.IsReplicated() || tp.NotDurable() != 4 {
			t.Error("the refused backlog looks safe")
		}
		wantError(t, s.topic().Put(bodies(0, "e")), ErrNotLeader)
		wantError(t, s.topic().PutReplicated(bodies(0, "e"), 3), ErrNotLeader)
		accepts.Store(true)
		time.Sleep(2 * migrateRetry)
		synctest.Wait()
		wantBodies(t, sent, "t/[c d]", "t/c[a b]")
		if s.topic().SendsBacklog() || !s.topic().IsReplicated() {
			t.Error("a backlog is left")
		}
	}, func(o *Options) {
		o.ReplicatesElsewhere = true
		o.Republish = func(a Again) error {
			if !accepts.Load() {
				return errReceiverGone
			}
			sent = append(sent, fmt.Sprint(a.Topic, "/", a.Channel, bodiesOf(a.Messages)))
			return nil
		}
	})
}

// slowDurable lingers after it has opened a journal or moved a batch, as a busy machine may.
type slowDurable struct{ Durable }

func (d slowDurable) Open(p *policy.Limits) (Stream, error) {
	defer time.Sleep(3 * time.Second)
	return d.Durable.Open(p)
}

func (d slowDurable) PublishFor(c *Channel, batch []message.Message) (bool, error) {
	defer time.Sleep(time.Second)
	return d.Durable.PublishFor(c, batch)
}

func TestPublishSucceedsIfAMigrationEndsDuringAChangeOfDurability(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		tp := s.topic()
		tp.durable = slowDurable{tp.durable}
		s.fill("a")
		s.setPolicy("durability=disk")

		published := make(chan error)
		time.AfterFunc(2*time.Second, func() { published <- tp.Put(bodies(0, "b")) })
		s.setPolicy("durability=fsync")
		succeed(t, <-published)
		wantDelivered(t, s.Broker, "t", "a", "b")
	})
}
