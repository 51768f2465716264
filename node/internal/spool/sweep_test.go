package spool

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// life is a queue that goes through some steps, with a record of what its user was told.
type life struct {
	*Queue
	t *testing.T
	o *Options

	// last is the id of the latest message.
	last message.ID

	// owed holds the messages that were stored, and have not been handed out.
	owed map[message.ID]message.Message

	// mayRepeat holds the messages that may come although they are not owed. The files of those
	// that were handed out may outlast a restart, if their removal has failed.
	mayRepeat, handedOut map[message.ID]bool
}

// put stores a batch with one message for each letter: w waits, l is large, and d is deferred.
func (l *life) put(kinds string) {
	var batch []message.Message
	for _, kind := range kinds {
		l.last++
		m := message.Message{ID: l.last, Body: l.last.String()}
		switch kind {
		case 'l':
			m.Body = strings.Repeat(m.Body, 10)
		case 'd':
			m.Due = time.Now().Add(time.Hour).UnixNano()
		}
		batch = append(batch, m)
	}
	if l.Put(batch) == nil {
		for _, m := range batch {
			l.owed[m.ID] = m
		}
	}
}

func (l *life) handOut(batch []message.Message) {
	for _, m := range batch {
		switch want, isOwed := l.owed[m.ID]; {
		case isOwed && m != want:
			l.t.Errorf("got %+v, want %+v", m, want)
		case !isOwed && !l.mayRepeat[m.ID]:
			l.t.Errorf("got message %d, which was refused or has come before", m.ID)
		}
		delete(l.owed, m.ID)
		l.handedOut[m.ID] = true
	}
}

func (l *life) take(n int) {
	batch, _ := l.Take(nil, n)
	l.handOut(batch)
}

func (l *life) move(batch []message.Message, remove func() error, err error) {
	if err != nil {
		return
	}
	l.handOut(batch)
	if remove() != nil {
		maps.Copy(l.mayRepeat, l.handedOut)
	}
}

func (l *life) restart() {
	_ = l.Close(nil)
	l.reopen()
}

// kill abandons the queue without a write, and opens it again.
func (l *life) kill() {
	l.mu.Lock()
	l.closeAll()
	l.closed = true
	l.mu.Unlock()
	l.reopen()
}

func (l *life) reopen() {
	maps.Copy(l.mayRepeat, l.handedOut)
	l.Queue = Open("q", l.o, l.deliver)
}

// wantAllOwed empties the queue as a drain does, which trusts its counts.
func (l *life) wantAllOwed() {
	time.Sleep(2 * pullRetry)
	succeed(l.t, l.Unreadable())
	l.handOut(takeFrom(l.t, l.Queue, int(l.Depth())))
	l.move(l.Delays().Select(anyMessage, int(l.Delays().Count())).Peek(pullBatch, pullBytes))
	if left := l.Depth() + l.Delays().Count(); len(l.owed) > 0 || left != 0 {
		l.t.Errorf("the messages %d have not come, and the queue counts %d", slices.Sorted(maps.Keys(l.owed)), left)
	}
}

// story is a part of a queue's life. The disk works during prepare.
type story struct {
	ofChannel      bool
	prepare, steps func(*life)
}

var stories = map[string]story{
	"put":   {false, func(l *life) { l.put("w") }, func(l *life) { l.put("wdlw") }},
	"defer": {true, func(*life) {}, func(l *life) { l.put("dwd"); l.put("dd") }},
	"take":  {false, func(l *life) { l.put("wdwl") }, func(l *life) { l.take(2); l.ForgetTaken(); l.take(2) }},
	"move":  {false, func(l *life) { l.put("wdwww") }, func(l *life) { l.move(l.Peek(4, pullBytes)) }},
	"lend": {false, func(l *life) { l.put("wd") }, func(l *life) {
		batch, _ := l.Lend(nil, 2)
		l.put("ww")
		l.ForgetTaken()
		l.Return(batch)
	}},
	"lend a whole file": {false, func(l *life) { l.put("www") }, func(l *life) {
		batch, _ := l.Lend(nil, 3)
		l.put("w")
		l.Return(batch)
	}},
	"move deferred": {true, func(l *life) { l.put("ddd"); l.restart() }, func(l *life) {
		defer l.Delays().Hold()()
		l.move(l.Delays().Select(anyMessage, 2).Peek(2, pullBytes))
	}},
	"restart": {true, func(l *life) { l.put("wdd") }, (*life).restart},
	"kill":    {true, func(l *life) { l.put("wddl") }, (*life).kill},
}

// run lets the nth operation of the steps fail. It reports false if they have fewer.
func (s story) run(t *testing.T, n int, afterwards func(*life)) bool {
	l := &life{t: t, o: testOptions(t), owed: map[message.ID]message.Message{}, mayRepeat: map[message.ID]bool{}, handedOut: map[message.ID]bool{}}
	l.o.MaxMsgSize, l.o.MaxBytesPerFile, l.o.SyncEvery = 100, 3*(recordHead+idDigits), 4
	var deliver func([]message.Message)
	if s.ofChannel {
		deliver = l.handOut
	}
	l.Queue = Open("q", l.o, deliver)
	defer func() { succeed(t, l.Remove()) }()
	s.prepare(l)
	diskOf(l.o).Before(func(op testdisk.Op, name string) error {
		if n--; n != 0 {
			return nil
		}
		t.Cleanup(func() {
			if t.Failed() {
				t.Log("the disk has failed to", op, name)
			}
		})
		return testdisk.Err
	})
	s.steps(l)
	diskOf(l.o).Mend()
	afterwards(l)
	l.wantAllOwed()
	return n <= 0
}

func TestNoFailedOperationLosesOrChangesAMessage(t *testing.T) {
	for name, s := range stories {
		for end, afterwards := range map[string]func(*life){"go on": func(l *life) { l.put("wd") }, "kill": (*life).kill} {
			t.Run(name+" and "+end, func(t *testing.T) {
				for n, more := 1, true; more; n++ {
					synctest.Test(t, func(t *testing.T) { more = s.run(t, n, afterwards) })
				}
			})
		}
	}
}
