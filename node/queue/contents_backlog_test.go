package queue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const (
	backlogLimit = 1 << 20 // of memory, so the budget is 256 kB
	backlogBody  = 10_000
	perKind      = 100 // scheduled messages, retries and waiting ones; each kind is four times the budget
)

// largeBacklog is a channel that holds far more than the memory of its node.
type largeBacklog struct {
	*Broker
	t       *testing.T
	options *Options
	limits  *policy.Limits
	ids     []message.ID // scheduled, retries, waiting
}

func (b *largeBacklog) topic() *Topic     { return topicOf(b.t, b.Broker, "t") }
func (b *largeBacklog) channel() *Channel { return channelOf(b.t, b.topic(), "c") }

func (b *largeBacklog) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *largeBacklog) counted(n int, err error) int {
	b.t.Helper()
	b.must(err)
	return n
}

func (b *largeBacklog) start(memory int64) {
	if b.Broker != nil {
		b.must(b.Close())
	}
	b.options.MemoryLimit = memory
	b.options.Policy = func(string) *policy.Limits { return b.limits }
	b.Broker = NewWithJournals(*b.options)
	b.must(b.Load())
}

func (b *largeBacklog) fill() {
	const batchSize = 10
	now := time.Now()
	later := now.Add(time.Hour).UnixNano()
	for _, m := range []message.Message{{Due: later}, {Due: later, Attempts: 1}, {}} {
		m.Timestamp, m.Body = now.UnixNano(), strings.Repeat("x", backlogBody)
		for range perKind / batchSize {
			var batch []message.Message
			for range batchSize {
				m.ID = message.ID(len(b.ids) + 1)
				batch, b.ids = append(batch, m), append(b.ids, m.ID)
			}
			b.must(b.channel().Accept(batch))
		}
	}
}

func (b *largeBacklog) change(edit func(*policy.Limits)) {
	changed := *b.limits
	edit(&changed)
	b.limits = &changed
	b.Enforce()
}

// checkMemory counts the bodies in memory, independently of the budget, which a batch may exceed.
func (b *largeBacklog) checkMemory() {
	b.t.Helper()
	bytes := 0
	for _, topic := range b.Topics() {
		queues := []*contents{&topic.queue.contents}
		for _, c := range topic.Channels() {
			queues = append(queues, &c.contents)
		}
		for _, q := range queues {
			q.mu.Lock()
			bytes += bodyBytes(q.list(everything))
			q.mu.Unlock()
		}
	}
	if bytes > backlogLimit*3/4 {
		b.t.Fatalf("%d bytes of bodies are in memory, with a limit of %d", bytes, backlogLimit)
	}
}

func (b *largeBacklog) withdraw(w Withdrawal) int {
	return b.counted(b.Withdraw(b.topic(), b.channel(), w))
}

// backlogOperations count in perKind: the messages that do reports, and those that are left.
var backlogOperations = map[string]struct {
	reports, waiting, deferred int
	do                         func(b *largeBacklog) int
}{
	"retry":         {1, 2, 1, func(b *largeBacklog) int { return b.counted(b.channel().Retry()) }},
	"count retries": {1, 1, 2, func(b *largeBacklog) int { return b.counted(b.channel().CountRetries()) }},
	"release":       {2, 3, 0, func(b *largeBacklog) int { return b.counted(b.channel().Release(b.ids)) }},
	"drop waiting":  {1, 0, 2, func(b *largeBacklog) int { return b.withdraw(Withdrawal{}) }},
	"drop by id":    {2, 0, 1, func(b *largeBacklog) int { return b.withdraw(Withdrawal{IDs: b.ids[perKind:]}) }},
	"move":          {3, 0, 0, func(b *largeBacklog) int { return b.withdraw(Withdrawal{IDs: b.ids, To: "other"}) }},
	"send back":     {0, 1, 2, func(b *largeBacklog) int { return b.withdraw(Withdrawal{Back: true}) }},
	"consume":       {1, 0, 2, func(b *largeBacklog) int { return b.consume() }},
	"empty":         {0, 0, 0, func(b *largeBacklog) int { return b.counted(0, b.channel().Empty()) }},
	"delete":        {0, 0, 0, func(b *largeBacklog) int { return b.counted(0, b.DeleteTopic("t")) }},
	"restart": {0, 1, 2, func(b *largeBacklog) int {
		b.start(backlogLimit)
		return 0
	}},
	"become due in a pause": {0, 3, 0, func(b *largeBacklog) int {
		b.channel().Pause(true)
		time.Sleep(time.Hour)
		return 0
	}},
	"peek": {2, 1, 2, func(b *largeBacklog) int {
		some, _, _ := b.channel().Peek(Deferred, len(b.ids))
		return len(some)
	}},
	"search": {3, 1, 2, func(b *largeBacklog) (n int) {
		h := b.topic().Holdings(&search.Scope{})
		for _, browse := range h.Memories {
			browse(anyID, func(*message.Message, api.Location) { n++ })
		}
		for _, s := range h.Stores {
			_, err := s.Browse(0, func(uint64, *message.Message) bool { n++; return true })
			b.must(err)
		}
		return n
	}},
	"skip": {1, 0, 2, func(b *largeBacklog) int {
		n, err := b.channel().SkipVolatile(false)
		return b.counted(int(n), err)
	}},
	"drop oldest": {1, 0, 2, func(b *largeBacklog) int {
		b.channel().trim(0)
		return int(b.channel().contents.trimmed.Load())
	}},
	"expire": {3, 0, 0, func(b *largeBacklog) int {
		time.Sleep(time.Minute)
		b.channel().contents.dropExpired(time.Second, true)
		return int(b.channel().contents.expired.Load())
	}},
	"drain": {3, 0, 0, func(b *largeBacklog) int {
		b.Suspend(true)
		return b.counted(b.channel().Transfer(func([]message.Message) error { b.checkMemory(); return nil }, true))
	}},
	"raise durability": {0, 1, 2, func(b *largeBacklog) int {
		b.change(func(p *policy.Limits) { p.Durability = policy.OnDisk })
		time.Sleep(5 * time.Second)
		return int(b.topic().NotDurable())
	}},
}

func (b *largeBacklog) consume() (n int) {
	s, _ := subscribe(b.t, b.channel(), 5, Terms{})
	defer s.Close()
	for range 2 * perKind {
		time.Sleep(100 * time.Millisecond)
		got := message.IDs(take(s))
		b.checkMemory()
		s.Finish(got, noFailure(b.t))
		n += len(got)
	}
	return n
}

func TestNoOperationLoadsABacklog(t *testing.T) {
	const inJournal = "in a journal"
	for place, fill := range map[string]func(*largeBacklog){
		"beside the disk queue": func(b *largeBacklog) {
			b.start(backlogLimit)
			b.fill()
		},
		inJournal: func(b *largeBacklog) {
			b.limits.Durability = policy.OnDisk
			b.start(backlogLimit)
			b.fill()
		},
		"in the disk queue": func(b *largeBacklog) { // as a stop or an earlier release leaves deferred messages
			b.options.MemQueueSize = 0
			b.start(0)
			b.fill()
			waiting, err := b.channel().contents.disk.Take(perKind)
			b.must(err)
			b.start(backlogLimit)
			b.must(b.channel().Accept(waiting))
		},
	} {
		for name, op := range backlogOperations {
			if place == inJournal && (name == "search" || name == "skip") { // a journal does these without its channel
				continue
			}
			t.Run(place+"/"+name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					b := &largeBacklog{t: t, options: testOptions(t), limits: &policy.Limits{}}
					b.options.MaxMsgSize = 2 * backlogBody
					fill(b)
					defer func() { b.must(b.Close()) }()
					reported := op.do(b)
					b.checkMemory()
					time.Sleep(time.Second)
					synctest.Wait()
					b.checkMemory()
					left := b.channel().stats()
					got := [...]int{reported, int(left.Depth), int(left.Deferred)}
					if want := [...]int{op.reports * perKind, op.waiting * perKind, op.deferred * perKind}; got != want {
						t.Errorf("reported, waiting and deferred are %d, want %d", got, want)
					}
				})
			})
		}
	}
}
