package journal

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// cancelling is a Revoker that cancels one message.
type cancelling []Revocation

func (c cancelling) Choose(uint64) []Revocation { return c }
func (cancelling) Written(error)                {}

func cancel(t *testing.T, topic *Topic, number uint64) []*RevokedCopy {
	t.Helper()
	chosen := cancelling{{Log: topic, Number: number, Why: message.ByCancel}}
	must(t, topic.Replace(nil, chosen))
	return chosen[0].Copies
}

// keyedOrders is like orders, for a channel with keys.
func keyedOrders(t *testing.T, j *Journal) (*Topic, *Cursor) {
	t.Helper()
	topic, c := orders(t, j)
	c.cursor.SetOrdered(true)
	return topic, c.cursor
}

func takeOne(t *testing.T, c *Cursor) message.Message {
	t.Helper()
	taken, err := c.Take(1)
	must(t, err)
	return taken[0]
}

// deliverFor records a delivery of a lent message, or a later deadline.
func deliverFor(c *Cursor, m *message.Message, timeout time.Duration) {
	m.Attempts, m.Due = 1, message.InFlightUntil(time.Now().Add(timeout).UnixNano())
	c.Update([]message.Message{*m})
}

// wantRunning expects that a cursor has no message to deliver, and these running ones for its channel.
func wantRunning(t *testing.T, c *Cursor, want ...message.Message) []Tried {
	t.Helper()
	tried, err := c.ScanTried()()
	must(t, err)
	isWanted := func(got Tried, m message.Message) bool { return got.Revoked && got.Message == m }
	if !slices.EqualFunc(tried, want, isWanted) || c.Count() != (Counts{Received: c.Count().Received}) {
		t.Fatalf("got %+v and the counts %+v, want %+v as running and nothing else", tried, c.Count(), want)
	}
	return tried
}

// hookedDisk calls a function once, during the next fsync.
type hookedDisk struct {
	files.System
	duringSync atomic.Pointer[func()]
}

type hookedFile struct {
	files.Handle
	disk *hookedDisk
}

func (d *hookedDisk) Open(path string, flags int) (files.Handle, error) {
	h, err := d.System.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return hookedFile{h, d}, nil
}

func (f hookedFile) Sync() error {
	if hook := f.disk.duringSync.Swap(nil); hook != nil {
		(*hook)()
	}
	return f.Handle.Sync()
}

func TestCancelStoresInItsOwnWriteThatItsMessageRuns(t *testing.T) {
	for name, state := range map[string]struct{ returned, again bool }{
		"in flight":                 {},
		"in flight, again":          {again: true},
		"before its recovery":       {returned: true},
		"before its recovery again": {returned: true, again: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := newDisk(1)
				topic, c := keyedOrders(t, openOn(t, disk, Options{}))
				publish(t, topic, "job")
				m := takeOne(t, c)
				deliverFor(c, &m, time.Hour)
				if state.returned {
					c.Return([]message.Message{m})
				}
				if state.again {
					cancel(t, topic, 1)
				}
				if copies := cancel(t, topic, 1); len(copies) != 1 || copies[0].Again != state.again || copies[0].Ran() != state.returned {
					t.Errorf("the cancel finds %+v, want one message that is %+v", copies, state)
				}
				_, c = keyedOrders(t, openOn(t, disk.Restart(false), Options{}))
				wantRunning(t, c, m)
			})
		})
	}
}

func TestMessageThatAwaitsItsRetryDoesNotRun(t *testing.T) {
	topic, c := keyedOrders(t, open(t, t.TempDir(), Options{}))
	publish(t, topic, "job")
	m := takeOne(t, c)
	m.Attempts, m.Due = 1, message.DelayUntil(time.Now().Add(time.Hour).UnixNano())
	c.Requeue([]message.Message{m})
	if copies := cancel(t, topic, 1); len(copies) != 1 || copies[0].Ran() || c.HasUnfinished() {
		t.Errorf("the cancel finds %+v, want one message that does not run, and none left", copies)
	}
}

func TestDeliveryThatChangesDuringItsCancel(t *testing.T) {
	for name, change := range map[string]struct {
		wasRunning, runs bool
		do               func(*Cursor, *message.Message)
	}{
		"begins":   {false, true, func(c *Cursor, m *message.Message) { deliverFor(c, m, time.Hour) }},
		"extended": {true, true, func(c *Cursor, m *message.Message) { deliverFor(c, m, time.Hour) }},
		"given up": {true, true, func(c *Cursor, m *message.Message) { c.Return([]message.Message{*m}) }},
		"finished": {true, false, func(c *Cursor, m *message.Message) { c.Finish(m.ID) }},
		"requeued": {true, false, func(c *Cursor, m *message.Message) { c.Requeue([]message.Message{{ID: m.ID, Attempts: 1}}) }},
		"over":     {true, false, func(*Cursor, *message.Message) { time.Sleep(2 * time.Second) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := newDisk(1)
				hooked := &hookedDisk{System: disk}
				j := open(t, "journal", Options{Disk: hooked})
				topic, c := keyedOrders(t, j)
				publish(t, topic, "job")
				m := takeOne(t, c)
				if change.wasRunning {
					deliverFor(c, &m, time.Second)
				}
				must(t, c.Flush())
				hooked.duringSync.Store(new(func() { change.do(c, &m) }))
				cancel(t, topic, 1)
				must(t, j.Close())
				if _, c = keyedOrders(t, openOn(t, disk, Options{})); change.runs {
					wantRunning(t, c, m)
				} else {
					wantRunning(t, c)
				}
			})
		})
	}
}

func TestRunningMessageIsFinishedAndKeepsItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, o := newDisk(1), Options{fileBytes: 1 << 20}
		j := openOn(t, disk, o)
		topic, c := keyedOrders(t, j)
		fill(t, topic, 0, 30)
		m := takeOne(t, c)
		deliverFor(c, &m, time.Minute)
		cancel(t, topic, 1)
		deliverFor(c, &m, time.Hour)
		finishAllBut(t, c, 1<<30)
		if time.Sleep(time.Minute); disk.Size() > 200_000 {
			t.Errorf("the files have %d bytes, so the message was not copied, or the log has not gone", disk.Size())
		}
		must(t, j.Close())

		j = openOn(t, disk, o)
		topic, c = keyedOrders(t, j)
		must(t, topic.Read(func(s Stored) error {
			t.Errorf("%s is stored as unfinished", s.Body[:8])
			return nil
		}))
		if found, _ := topic.ReadUnfinished(1); found != nil || len(j.replica.Unfinished()) > 0 || len(readHistory(t, topic)) > 0 {
			t.Error("the message counts as unfinished")
		}
		if !c.HasUnfinished() || !topic.Outstanding(0, noNumber).Has(1) {
			t.Error("the channel would not ask for the message, or a cancel would not find it")
		}
		tried := wantRunning(t, c, m)
		c.Lend(tried, func([]message.Message) {})
		if !c.HasRevoked() || c.Revoked(m.ID) != message.ByCancel {
			t.Error("the channel would deliver the message again")
		}
		wantRunning(t, c)
		must(t, j.Close())

		j = openOn(t, disk, o)
		_, c = keyedOrders(t, j)
		c.Lend(wantRunning(t, c, m), func([]message.Message) { c.Finish(m.ID) })
		time.Sleep(time.Minute)
		must(t, j.Close())
		topic, c = keyedOrders(t, openOn(t, disk, o))
		if wantRunning(t, c); len(topic.runTable.all()) > 0 {
			t.Error("the body stays after the delivery has ended")
		}
	})
}

func TestRunningMessageMovesWithItsTopic(t *testing.T) {
	original, c := keyedOrders(t, open(t, t.TempDir(), Options{}))
	publish(t, original, "finished", "job")
	c.Finish(takeOne(t, c).ID)
	m := takeOne(t, c)
	deliverFor(c, &m, time.Hour)
	cancel(t, original, 2)
	export := original.Export()
	page, _, err := export.Read(1 << 20)
	must(t, err)
	c.Return([]message.Message{m})
	outline, err := export.Outline()
	must(t, err)

	dir := t.TempDir()
	j := open(t, dir, Options{})
	must(t, j.topic("orders").Publish(page))
	beyond := outline
	beyond.Cursors = []CursorOutline{{Channel: "billing", Next: 2, Running: []UnfinishedAt{{Number: 2}}}}
	if j.topic("orders").Import(beyond) == nil {
		t.Fatal("an outline was imported with a running message that the copy lacks")
	}
	must(t, j.topic("orders").Import(outline))
	for range 2 {
		_, c = keyedOrders(t, j)
		wantRunning(t, c, m)
		must(t, j.Close())
		j = open(t, dir, Options{})
	}
}

func TestRunningMessageIsForgotten(t *testing.T) {
	for name, forget := range map[string]func(*Cursor, message.Message){
		"by an empty": func(c *Cursor, m message.Message) {
			c.Return([]message.Message{m})
			must(t, c.Empty())
		},
		"by a replay": func(c *Cursor, m message.Message) {
			c.Return([]message.Message{m})
			c.Move(1)
			c.Move(2)
		},
		"when its delivery is undone": func(c *Cursor, m message.Message) { c.Return([]message.Message{{ID: m.ID}}) },
		"without keys": func(c *Cursor, m message.Message) {
			c.SetOrdered(false)
			c.Return([]message.Message{m})
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			j := open(t, dir, Options{})
			topic, c := keyedOrders(t, j)
			topic.Retain(Retention{Age: time.Hour})
			publish(t, topic, "job")
			m := takeOne(t, c)
			deliverFor(c, &m, time.Hour)
			cancel(t, topic, 1)
			forget(c, m)
			wantRunning(t, c)
			must(t, j.Close())
			_, c = keyedOrders(t, open(t, dir, Options{}))
			wantRunning(t, c)
		})
	}
}

// Earlier releases read no further than the creation stamp, and so take the message for finished.
func TestRunningMessagesKeepTheirFormat(t *testing.T) {
	rec := cursorRecord{channel: "c", next: 3, changes: []change{stillRunning(pending{1, 9, 3}), removal(pending{number: 2})}}
	const finished, stamp, running = "01 63 00 03  02 02 02  00  ", "00  ", "01 02 03 12"
	r := newReader(wiretest.Bytes(t, rec.append(nil), finished+stamp+running))
	got := r.cursor(nil)
	if !slices.Equal(got.changes, []change{removal(pending{number: 1}), rec.changes[1]}) {
		t.Errorf("the fields of earlier releases have %+v, want two finished messages", got.changes)
	}
	if r.restOfCursor(&got); !slices.Equal(got.changes, rec.changes) || r.Bad {
		t.Errorf("got %+v, want %+v", got.changes, rec.changes)
	}

	saved := &topicState{cursors: map[string]*cursorState{"c": {}}}
	saved.changeCursor(rec)
	saved.cursors["idle"] = &cursorState{}
	inSnapshot := wiretest.Bytes(t, saved.appendRunning(nil), "01  01 63 "+running)
	for channel, isDamaged := range map[string]bool{"c": false, "other": true} {
		read, r := &topicState{cursors: map[string]*cursorState{channel: {next: 3}}}, newReader(inSnapshot)
		if read.readRunning(r); r.Bad != isDamaged || (read.cursors[channel].running.count == 0) != isDamaged {
			t.Errorf("a snapshot with the channel %s is read as %+v, damaged: %t", channel, read.cursors[channel], r.Bad)
		}
	}
}
