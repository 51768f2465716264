package journal

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

var seeds = flag.Int("seeds", 16, "runs of each test with random crashes")

func open(t testing.TB, dir string, o Options) *Journal {
	t.Helper()
	o.Dir, o.Log = dir, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	o.fileBytes = cmp.Or(o.fileBytes, 256<<10)
	j, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.Close() })
	return j
}

func newDisk(seed uint64) *simdisk.Disk { return simdisk.New(rand.New(rand.NewPCG(seed, 9))) }

// openOn opens the journal on a simulated disk.
func openOn(t testing.TB, d *simdisk.Disk, o Options) *Journal {
	t.Helper()
	o.Disk = d
	return open(t, "journal", o)
}

// orders returns an open topic with a channel.
func orders(t testing.TB, j *Journal) (*Topic, *consumer) {
	t.Helper()
	topic := j.topic("orders")
	c := subscribe(t, topic, "billing")
	topic.SetOpen(true)
	return topic, c
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// saveSnapshot saves a snapshot, and removes the log before the previous one.
func saveSnapshot(t testing.TB, r *Replica) {
	t.Helper()
	k := &r.maintainer
	k.work.Lock()
	defer k.work.Unlock()
	if saved, err := k.save(k.sweep(), 0); !saved || err != nil {
		t.Fatalf("saved a snapshot: %t, %v", saved, err)
	}
}

var ids = message.NewIDSource(1)

func batch(bodies ...string) []message.Message {
	b := make([]message.Message, len(bodies))
	for i := range b {
		b[i].Body, b[i].Timestamp = bodies[i], time.Now().UnixNano()
	}
	ids.Number(b, time.Now().UnixNano())
	return b
}

// consumer takes messages from a cursor.
type consumer struct {
	cursor   *Cursor
	mu       sync.Mutex
	got      map[message.ID]message.Message // received and not finished
	order    []string
	received chan struct{}
}

func subscribe(t testing.TB, topic *Topic, channel string) *consumer {
	t.Helper()
	c := &consumer{got: map[message.ID]message.Message{}, received: make(chan struct{}, 1)}
	var isNew bool
	if c.cursor, isNew = topic.OpenCursor(channel, 0, c.receive); isNew {
		must(t, topic.Flush())
	}
	return c
}

func (c *consumer) receive(batch []message.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range batch {
		c.got[m.ID] = m
		c.order = append(c.order, m.Body)
	}
	if len(batch) > 0 { // an empty one may come before subscribe has set c.cursor
		c.cursor.Arrived()
	}
	sleep.Signal(c.received)
}

// take waits until n messages have arrived in total, and returns their bodies.
func (c *consumer) take(t testing.TB, n int) []string {
	t.Helper()
	c.cursor.Want(n - c.count())
	end := time.After(time.Minute)
	for c.count() < n {
		select {
		case <-c.received:
		case <-end:
			t.Fatalf("got %d messages, want %d; %d are waiting", c.count(), n, c.cursor.Depth())
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.order)
}

func (c *consumer) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.order)
}

func (c *consumer) finish(bodies ...string) {
	c.mu.Lock()
	var ids []message.ID
	for id, m := range c.got {
		if slices.Contains(bodies, m.Body) {
			ids = append(ids, id)
			delete(c.got, id)
		}
	}
	c.mu.Unlock()
	c.cursor.Finish(ids...)
}

func publish(t testing.TB, topic *Topic, bodies ...string) {
	t.Helper()
	if err := topic.Publish(batch(bodies...)); err != nil {
		t.Fatal(err)
	}
}

func numbered(from, to int) (bodies []string) {
	for i := from; i < to; i++ {
		bodies = append(bodies, fmt.Sprint("message ", i))
	}
	return bodies
}

func TestMessagesKeepTheirOrderAndSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir, Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 3)...)
	publish(t, topic, numbered(3, 10)...)
	if got := c.take(t, 4); !slices.Equal(got, numbered(0, 4)) {
		t.Errorf("got %q, want messages 0 to 3", got)
	}
	c.finish("message 0", "message 2")
	for _, m := range c.got {
		if m.Body == "message 1" {
			m.Attempts = 7
			c.cursor.Update([]message.Message{m})
		}
	}
	if d := c.cursor.Depth(); d != 6 {
		t.Errorf("depth %d, want 6", d)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}

	j = open(t, dir, Options{})
	if names := j.names(); !slices.Equal(names, []string{"orders"}) {
		t.Errorf("got topics %q, want only orders", names)
	}
	c = subscribe(t, j.topic("orders"), "billing")
	if d := c.cursor.Depth(); d != 8 {
		t.Errorf("after a restart depth %d, want 8", d)
	}
	got := c.take(t, 8)
	if want := append([]string{"message 1"}, numbered(3, 10)...); !slices.Equal(got, want) {
		t.Errorf("after a restart got %q, want %q", got, want)
	}
	for _, m := range c.got {
		want := uint16(0)
		if m.Body == "message 1" {
			want = 7
		}
		if m.Attempts != want {
			t.Errorf("%s has %d attempts, want %d", m.Body, m.Attempts, want)
		}
	}
}

func TestTopicKeepsMessagesUntilItHasAChannel(t *testing.T) {
	j := open(t, t.TempDir(), Options{})
	topic := j.topic("orders")
	publish(t, topic, numbered(0, 5)...)
	if n := topic.Waiting(); n != 5 {
		t.Errorf("%d wait in the topic, want 5", n)
	}
	if err := topic.Empty(); err != nil {
		t.Fatal(err)
	}
	publish(t, topic, numbered(5, 8)...)
	first := subscribe(t, topic, "first")
	topic.SetOpen(true)
	if got := first.take(t, 3); !slices.Equal(got, numbered(5, 8)) {
		t.Errorf("got %q, want messages 5 to 7", got)
	}
	second := subscribe(t, topic, "second")
	publish(t, topic, numbered(8, 9)...)
	if got := second.take(t, 1); !slices.Equal(got, numbered(8, 9)) {
		t.Errorf("a later channel got %q, want only message 8", got)
	}
	if n := topic.Waiting(); n != 0 {
		t.Errorf("%d wait in the topic, want 0", n)
	}
}

func TestOpeningAnIdleTopicCostsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		j := openOn(t, disk, Options{})
		topic, _ := orders(t, j)
		must(t, j.Flush())
		writesAfter := func(change func()) bool {
			before := disk.Contents()
			change()
			time.Sleep(2 * flushDelay)
			synctest.Wait()
			return !maps.EqualFunc(before, disk.Contents(), bytes.Equal)
		}
		writesAfter(func() {})
		if writesAfter(func() { // as a start does
			topic.SetOpen(false)
			topic.Retain(Retention{})
			topic.SetOpen(true)
			topic.SetOpen(false)
		}) {
			t.Error("the journal has written")
		}
		publish(t, topic, "held back")
		disk = disk.Restart(false)
		topic = openOn(t, disk, Options{}).topic("orders")
		if n := topic.Waiting(); n != 1 {
			t.Errorf("after a power cut, %d messages wait in the topic, want the one that it has held back", n)
		}
		writesAfter(func() {})
		if !writesAfter(func() { topic.SetOpen(true) }) {
			t.Error("the release of that message is not written")
		}
		if !writesAfter(func() {
			for n := range chunkBytes / 8 {
				topic.SetOpen(n%2 == 0)
			}
		}) {
			t.Error("records pile up")
		}
	})
}

func TestBacklogIsReadFromDisk(t *testing.T) {
	dir := t.TempDir()
	o := Options{cacheBytes: 64 << 10}
	j := open(t, dir, o)
	topic := j.topic("orders")
	topic.SetOpen(true)
	subscribe(t, topic, "slow")
	fast := subscribe(t, topic, "fast")
	var want []string
	for i := range 100 {
		bodies := make([]string, 50)
		for k := range bodies {
			bodies[k] = fmt.Sprint(i, " ", k, strings.Repeat("x", 200))
		}
		publish(t, topic, bodies...)
		want = append(want, bodies...)
		fast.take(t, len(want))
		fast.finish(bodies...)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	cached := int64(0)
	for _, r := range topic.runTable.all() {
		if p := r.cached.Load(); p != nil {
			cached += sizeOf(p.messages)
		}
	}
	if cached > o.cacheBytes {
		t.Errorf("got %d bytes in memory, want at most %d", cached, o.cacheBytes)
	}
	j = open(t, dir, o)
	topic = j.topic("orders")
	slow := subscribe(t, topic, "slow")
	if got := slow.take(t, len(want)); !slices.Equal(got, want) {
		t.Errorf("got %d messages, want the %d published ones in order", len(got), len(want))
	}
	slow.finish(want...)
	fast = subscribe(t, topic, "fast")
	if d := fast.cursor.Depth(); d != 0 {
		t.Errorf("the other channel has depth %d, want 0", d)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	j.replica.maintainer.sweep()
	if n := len(topic.runTable.all()); n > 0 {
		t.Errorf("got %d runs after all messages were finished, want 0", n)
	}
}

// model holds the messages that a channel must and must not deliver.
type model struct {
	waiting   map[string]bool // acknowledged and not finished
	finished  map[string]bool // in an entry that is on disk, so they must not be redelivered
	unflushed []string        // finished since the last entry
}

// TestCrashes publishes, delivers, finishes and requeues at random, while channels are created and removed. Now and then it continues
// with the disk as a crash has left it. Each channel must receive every acknowledged message. A finished message may be
// redelivered only if the finish was not in the log yet.
func TestCrashes(t *testing.T) {
	forSeeds(t, 4, func(t *testing.T, seed uint64) {
		d, o := newDisk(seed), Options{cacheBytes: 8 << 10, fileBytes: 32 << 10, Lazy: seed%2 == 1, maxChanges: 5}
		runWithCrashes(t, seed, openOn(t, d, o), func(j *Journal) *Journal {
			d = d.Restart(o.Lazy)
			_ = j.Close() // which cannot write any more
			return openOn(t, d, o)
		})
	})
}

// forSeeds runs a test on virtual time for each seed, or for a few.
func forSeeds(t *testing.T, few int, test func(*testing.T, uint64)) {
	if !testing.Short() {
		few = *seeds
	}
	for seed := range uint64(few) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, seed) }) })
	}
}

// runWithCrashes runs random operations on j. takeOver simulates a crash and returns the next journal.
func runWithCrashes(t *testing.T, seed uint64, j *Journal, takeOver func(*Journal) *Journal) {
	rnd := rand.New(rand.NewPCG(seed, 7))
	topic := j.topic("t")
	topic.SetOpen(true)
	retains := seed%3 == 0
	if retains {
		topic.Retain(Retention{Age: time.Hour})
	}
	var all []string // by number, from 1
	channels := map[string]*consumer{}
	models := map[string]*model{}
	sent := 0
	flushed := func() { // an entry was written, with all that was finished before
		for _, m := range models {
			for _, body := range m.unflushed {
				m.finished[body] = true
			}
			m.unflushed = nil
		}
	}
	check := func(name string, c *consumer) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, m := range c.got {
			if models[name].finished[m.Body] {
				t.Fatalf("%s: %.20q was redelivered after it was finished", name, m.Body)
			}
		}
	}
	for range 400 {
		name := string(rune('a' + rnd.IntN(3)))
		c := channels[name]
		switch r := rnd.IntN(100); {
		case r < 45:
			bodies := make([]string, 1+rnd.IntN(20))
			for i := range bodies {
				sent++
				bodies[i] = fmt.Sprint(sent, strings.Repeat("x", rnd.IntN(300)))
			}
			publish(t, topic, bodies...)
			flushed()
			all = append(all, bodies...)
			for _, m := range models {
				for _, body := range bodies {
					m.waiting[body] = true
				}
			}
		case c == nil && r < 60:
			channels[name] = subscribe(t, topic, name)
			models[name] = &model{waiting: map[string]bool{}, finished: map[string]bool{}}
			flushed()
		case c == nil:
		case r < 85:
			c.cursor.Want(rnd.IntN(40))
			time.Sleep(time.Duration(rnd.IntN(300)) * time.Microsecond)
			c.cursor.Want(0)
			c.mu.Lock()
			var done []message.ID
			var again []message.Message
			for id, m := range c.got {
				switch rnd.IntN(3) {
				case 0:
					done = append(done, id)
					models[name].unflushed = append(models[name].unflushed, m.Body)
					delete(models[name].waiting, m.Body)
					delete(c.got, id)
				case 1:
					m.Attempts++
					again = append(again, m)
				}
			}
			c.mu.Unlock()
			check(name, c)
			c.cursor.Finish(done...)
			if rnd.IntN(2) == 0 {
				c.cursor.Update(again)
				continue
			}
			c.mu.Lock()
			for _, m := range again {
				delete(c.got, m.ID)
			}
			c.mu.Unlock()
			if others := c.cursor.Return(again); len(others) > 0 {
				t.Fatalf("Return rejected %d messages, want 0", len(others))
			}
		case r < 86 && retains && len(all) > 0:
			to := 1 + rnd.IntN(len(all)+1)
			c.cursor.Halt()
			again := c.cursor.Move(uint64(to))
			m := models[name]
			c.mu.Lock()
			for id := range c.got {
				if again[id] {
					delete(c.got, id)
				}
			}
			for _, body := range all[to-1:] {
				delete(m.finished, body)
				m.waiting[body] = true
			}
			m.unflushed = slices.DeleteFunc(m.unflushed, func(body string) bool { return m.waiting[body] })
			for _, body := range all[:to-1] { // messages in flight and returned ones stay
				delete(m.waiting, body)
			}
			for _, one := range c.got {
				m.waiting[one.Body] = true
			}
			c.mu.Unlock()
			if err := j.Flush(); err != nil {
				t.Fatal(err)
			}
			flushed()
			c.cursor.Resume()
		case r < 87:
			c.cursor.Halt()
			if err := j.RemoveChannel(name, c.cursor.topic.Name()); err != nil {
				t.Fatal(err)
			}
			delete(channels, name)
			delete(models, name)
			flushed()
		case r < 88:
			if err := c.cursor.Empty(); err != nil {
				t.Fatal(err)
			}
			flushed()
			c.mu.Lock()
			clear(c.got)
			c.mu.Unlock()
			clear(models[name].waiting)
		case r < 91:
			time.Sleep(time.Duration(rnd.IntN(8000)) * time.Millisecond) // for the maintainer
		case r < 95:
			if err := j.Flush(); err != nil {
				t.Fatal(err)
			}
			flushed()
			j = takeOver(j)
			topic = j.topic("t")
			for name := range channels {
				channels[name] = subscribe(t, topic, name)
			}
		}
	}
	for name, c := range channels {
		c.cursor.Want(1 << 30)
		missing := maps.Clone(models[name].waiting)
		for end := time.Now().Add(time.Minute); len(missing) > 0; {
			c.mu.Lock()
			for _, m := range c.got {
				delete(missing, m.Body)
			}
			c.mu.Unlock()
			if time.Now().After(end) {
				t.Fatalf("%s: %d of %d messages are lost", name, len(missing), len(models[name].waiting))
			}
			time.Sleep(time.Millisecond)
		}
		check(name, c)
	}
}

func TestPublishingAfterCloseFails(t *testing.T) {
	j := open(t, t.TempDir(), Options{})
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if err := j.topic("t").Publish(batch("x")); !errors.Is(err, ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

func TestWantIsNeverMissed(t *testing.T) {
	j := open(t, t.TempDir(), Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	const n = 20000
	publish(t, topic, numbered(0, n)...)
	end := time.After(time.Minute)
	for range n {
		c.cursor.Want(1) // while the previous delivery is just ending
		select {
		case <-c.received:
		case <-end:
			t.Fatalf("got %d messages, want %d", c.count(), n)
		}
	}
}

// A channel asks its other storage for newer messages once the depth is 0.
func TestDepthIncludesABatchUntilItHasArrived(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	topic.SetOpen(true)
	depths := make(chan [2]int64, 1)
	var c *Cursor
	c, _ = topic.OpenCursor("billing", 0, func([]message.Message) {
		before := c.Depth()
		c.Arrived()
		depths <- [2]int64{before, c.Depth()}
	})
	publish(t, topic, "first", "second")
	c.Want(2)
	if got := <-depths; got != [2]int64{2, 0} {
		t.Errorf("got the depths %v before and after the arrival, want 2 and 0", got)
	}
}

func TestMessagesWithOneIDAreNotMistakenForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic, c := orders(t, openOn(t, newDisk(1), Options{}))
		twice, other := message.Message{ID: 7, Timestamp: 1, Body: "twice"}, message.Message{ID: 7, Timestamp: 2, Body: "other"}
		must(t, topic.Publish([]message.Message{twice, twice, other}))
		c.cursor.Want(3)
		if time.Sleep(time.Minute); c.count() != 1 {
			t.Fatalf("got %d messages, want the repeated one once and the other one to wait", c.count())
		}
		c.cursor.Finish(7)
		if got := c.take(t, 2); got[1] != "other" || topic.Idle() {
			t.Errorf("got %q", got)
		}
		c.cursor.Finish(7)
		if must(t, topic.Flush()); !topic.journal.replica.Idle() {
			t.Error("a message is left")
		}
	})
}

func (j *Journal) topic(name string) *Topic { return j.Topic(Name{Topic: name}) }

func (j *Journal) names() (all []string) {
	for _, t := range j.Topics() {
		all = append(all, t.name)
	}
	return all
}
