package queue

import (
	"cmp"
	"errors"
	"os"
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

// scene is a broker on virtual time, for tests that follow a few messages to their end. Only its
// topic t has a policy.
type scene struct {
	*Broker
	t      *testing.T
	disk   *testdisk.Disk
	limits atomic.Pointer[policy.Limits]
	tune   []func(*Options)
}

// inScene runs a subtest, whose name is the policy.
func inScene(t *testing.T, settings string, test func(*testing.T, *scene), tune ...func(*Options)) {
	t.Run(settings, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &scene{t: t, tune: tune}
			s.storePolicy(settings)
			s.start(testOptions(t))
			test(t, s)
		})
	})
}

// inEveryScene runs a test with messages in memory, in disk queues and in a journal.
func inEveryScene(t *testing.T, settings string, test func(*testing.T, *scene)) {
	inScene(t, settings, test)
	inScene(t, settings+" durability=memory", test, withoutMemory)
	inScene(t, settings+" durability=disk", test)
}

func withoutMemory(o *Options) { o.MemQueueSize = 0 }

// byLetter makes the first byte of a body its key.
const byLetter = "durability=fsync key=bytes:0-1 "

func (s *scene) start(o *Options) {
	o.Policy = func(topic string) *policy.Limits {
		if topic != "t" {
			return nil
		}
		return s.limits.Load()
	}
	for _, tune := range s.tune {
		tune(o)
	}
	b := NewWithJournals(*o)
	succeed(s.t, b.Load())
	s.t.Cleanup(func() { b.Close() })
	s.Broker, s.disk = b, diskOf(o)
	b.SetJoining(true)
	b.SetJoining(false)
	synctest.Wait()
}

// kill starts another broker on a copy of the files as they are now. The options stay tuned from then on.
func (s *scene) kill(tune ...func(*Options)) {
	synctest.Wait()
	o := testOptions(s.t)
	succeed(s.t, os.CopyFS(o.DataPath, os.DirFS(s.options.DataPath)))
	_ = s.Close() // its disk may be failing
	s.tune = append(s.tune, tune...)
	s.start(o)
}

func (s *scene) restart(tune ...func(*Options)) {
	succeed(s.t, s.Close())
	s.kill(tune...)
}

func (s *scene) storePolicy(settings string) {
	s.limits.Store(new(limitsOf(s.t, strings.Fields(cmp.Or(settings, "durability=memory"))...)))
}

func (s *scene) setPolicy(settings string) {
	s.storePolicy(settings)
	s.Enforce()
	synctest.Wait()
}

func (s *scene) topic() *Topic     { return topicOf(s.t, s.Broker, "t") }
func (s *scene) channel() *Channel { return channelOf(s.t, s.topic(), "c") }

// fill publishes a batch, after it has created the channel.
func (s *scene) fill(texts ...string) []message.ID {
	s.t.Helper()
	s.channel()
	batch := bodies(0, texts...)
	succeed(s.t, s.topic().Put(batch))
	return message.IDs(batch)
}

func (s *scene) worker(terms Terms) *Subscription {
	sub, _ := subscribe(s.t, s.channel(), 100, terms)
	return sub
}

// run publishes a batch, and has a new consumer take it.
func (s *scene) run(terms Terms, texts ...string) (*Subscription, []message.ID) {
	s.t.Helper()
	ids, sub := s.fill(texts...), s.worker(terms)
	wantNow(s.t, sub, texts...)
	sub.SetReady(0)
	return sub, ids
}

// wantLeft consumes the channel, and compares the bodies in alphabetical order.
func (s *scene) wantLeft(want ...string) {
	s.t.Helper()
	wantDelivered(s.t, s.Broker, "t", want...)
}

// wantNow takes all that a consumer gets without any time passing, and sorts it by body.
func wantNow(t *testing.T, s *Subscription, want ...string) (got []message.Message) {
	t.Helper()
	for before := -1; len(got) > before; got = append(got, take(s)...) {
		before = len(got)
		synctest.Wait()
	}
	slices.SortFunc(got, func(a, b message.Message) int { return strings.Compare(a.Body, b.Body) })
	wantBodies(t, bodiesOf(got), want...)
	return got
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

func requeueNow(t *testing.T, s *Subscription, ids []message.ID) {
	t.Helper()
	s.Requeue(ids, make([]time.Duration, len(ids)), noFailure(t))
}
