package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/keyed"
)

const replaceByLetter = "durability=fsync replace=bytes:0-1 "

func (s *scene) wantCancel(id string, want message.Cancellation) {
	s.t.Helper()
	if got, err := s.topic().Cancel(id); got != want || err != nil {
		s.t.Fatalf("the cancel of %s returns %v and %v, want %v", id, got, err, want)
	}
}

func TestOnlyRevokedJobsAreLeftOut(t *testing.T) {
	inScene(t, replaceByLetter, func(t *testing.T, s *scene) {
		sub, running := s.run(Terms{}, "a1", "b1", "c1")
		watcher, _ := subscribe(t, channelOf(t, s.topic(), "e#ephemeral"), 9, Terms{})
		sub.SetReady(9)
		waiting := s.fill("d1", "e1", "f1", "g1")
		synctest.Wait()
		s.fill("a2", "d2")
		s.wantCancel("b", message.Running)
		s.wantCancel("e", message.Cancelled)
		_, err := s.topic().Reschedule(waiting[3], message.Message{Body: "g1", Due: time.Now().Add(time.Second).UnixNano()})
		succeed(t, err)
		requeueNow(t, sub, running)
		wantNow(t, sub, "a2", "c1", "d2", "f1")
		wantNow(t, watcher, "a2", "d2", "f1")
		s.kill()
		time.Sleep(time.Second)
		s.wantLeft("a2", "c1", "d2", "f1", "g1")
	})
}

func TestJobStaysIfItsRevocationIsNotWritten(t *testing.T) {
	inScene(t, replaceByLetter, func(t *testing.T, s *scene) {
		ids := s.fill("a1", "b1", "c1")
		s.disk.Fail(testdisk.Write, "*")
		_, cancelErr := s.topic().Cancel("a")
		_, rescheduleErr := s.topic().Reschedule(ids[1], message.Message{Body: "b1"})
		if errs := []error{cancelErr, rescheduleErr, s.topic().Put(bodies(0, "c2"))}; slices.Contains(errs, nil) {
			t.Errorf("got the errors %v", errs)
		}
		s.kill()
		s.wantLeft("a1", "b1", "c1")
	})
}

func TestFullTopicTakesOnlyReplacements(t *testing.T) {
	inScene(t, replaceByLetter+"max-depth=2", func(t *testing.T, s *scene) {
		s.fill("a1", "b1")
		wantError(t, s.topic().Put(bodies(0, "a2", "c1")), ErrFull)
		s.fill("b2")
		s.wantLeft("a1", "b2")
	})
}

// watchedOrder counts the messages behind keys that are looked at.
type watchedOrder struct {
	keyed.Order
	looks *int
}

func (o watchedOrder) watching(wants keyed.Filter) keyed.Filter {
	return func(m *message.Message) bool {
		*o.looks++
		return wants(m)
	}
}

func (o watchedOrder) First(n int, among []message.ID, wants keyed.Filter) []message.Message {
	return o.Order.First(n, among, o.watching(wants))
}

func (o watchedOrder) Extract(n int, among []message.ID, wants keyed.Filter) []message.Message {
	return o.Order.Extract(n, among, o.watching(wants))
}

func TestCallsAboutOneJobLookAtNoOthersBehindItsKey(t *testing.T) {
	inScene(t, byLetter+"unique=bytes:1-4", func(t *testing.T, s *scene) {
		var left []string
		for i := range 300 {
			left = append(left, fmt.Sprintf("a%03d", i))
		}
		ids, sub, c := s.fill(left...), s.worker(Terms{}), s.channel()
		running := wantNow(t, sub, "a000")
		looks := 0
		c.mu.Lock()
		c.contents.order = watchedOrder{c.contents.order, &looks}
		c.mu.Unlock()

		s.wantCancel("200", message.Cancelled)
		s.fill("a200 again", "a210 again")
		synctest.Wait()
		if result, err := s.DropJobs(s.topic(), Withdrawal{IDs: ids[230:231]}); result != message.Cancelled || err != nil {
			t.Errorf("the drop returns %v and %v", result, err)
		}
		if looks > 3 { // a drop lists its job before it takes it
			t.Errorf("the calls have looked at %d jobs", looks)
		}

		isGone := func(body string) bool { return body == "a000" || body == "a200" || body == "a230" }
		for _, next := range append(slices.DeleteFunc(left, isGone), "a200 again") {
			finishAll(t, sub, running)
			running = wantNow(t, sub, next)
		}
	})
}
