package queue

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestCopiesThatCannotBeSyncedAreNotConfirmed(t *testing.T) {
	for name, store := range map[string]func(*scene, []message.Message) error{
		"drained topic":   func(s *scene, batch []message.Message) error { return s.topic().Accept(batch) },
		"drained channel": func(s *scene, batch []message.Message) error { return s.channel().Accept(batch) },
		"letters":         func(s *scene, batch []message.Message) error { return s.topic().AcceptLetters(batch) },
		"move":            func(s *scene, batch []message.Message) error { return s.Republish(Again{Topic: "t", Messages: batch}) },
		"paused topic": func(s *scene, batch []message.Message) error {
			s.topic().Pause(true)
			return s.topic().Accept(batch)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inEveryScene(t, "", func(t *testing.T, s *scene) {
				succeed(t, store(s, bodies(1, "a"))) // it creates the files
				s.channel()
				synctest.Wait()
				s.disk.Fail(testdisk.Sync, "*")
				inMemory := s.options.MemQueueSize > 0 && !s.limits.Load().Durable()
				if err := store(s, bodies(2, "b", "c")); (err == nil) != inMemory {
					t.Errorf("got the error %v", err)
				}
			})
		})
	}
}

func TestDurableOriginalsStayUntilTheirLettersAreSynced(t *testing.T) {
	inScene(t, "durability=fsync max-attempts=1 dead-letter-topic=dead", func(t *testing.T, s *scene) {
		sub, ids := s.run(Terms{}, "a", "b")
		s.disk.Fail(testdisk.Sync, "dead.*")
		requeueNow(t, sub, ids)
		time.Sleep(3 * deadRetry)
		s.setPolicy("durability=fsync") // so the letters return to their channel
		time.Sleep(2 * deadRetry)
		s.wantLeft("a", "b")
	}, withoutMemory)
}

func TestTopicKeepsItsBacklogUntilTheChannelsAreSynced(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		channelOf(t, s.topic(), "other")
		s.topic().Pause(true)
		s.fill("a", "b")
		s.restart() // the next write begins a new file, so the topic removes this one as soon as it is read
		var mu sync.Mutex
		synced, removed := map[string]bool{}, false
		s.disk.Before(func(op testdisk.Op, name string) error {
			mu.Lock()
			defer mu.Unlock()
			queue, number, _ := strings.Cut(name, ".diskqueue.")
			if op == testdisk.Sync && number == "000000.dat" {
				synced[queue] = true
			}
			if op == testdisk.Remove && name == "t.diskqueue.000000.dat" {
				removed = true
				if !synced[QueueName("t", "c")] || !synced[QueueName("t", "other")] {
					t.Errorf("the topic's file is removed after syncs of only %v", synced)
				}
			}
			return nil
		})
		s.topic().Pause(false)
		time.Sleep(time.Minute)
		mu.Lock()
		defer mu.Unlock()
		if !removed {
			t.Error("the topic's file stays")
		}
	}, withoutMemory)
}
