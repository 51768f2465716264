package journal

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// meteredDisk counts reads and their bytes.
type meteredDisk struct {
	files.System
	reads, bytes atomic.Int64
	delay        atomic.Int64 // of each read
}

type meteredFile struct {
	files.Handle
	disk *meteredDisk
}

func (d *meteredDisk) Open(path string, flags int) (files.Handle, error) {
	f, err := d.System.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return meteredFile{f, d}, nil
}

func (f meteredFile) ReadAt(b []byte, offset int64) (int, error) {
	f.disk.reads.Add(1)
	f.disk.bytes.Add(int64(len(b)))
	time.Sleep(time.Duration(f.disk.delay.Load()))
	return f.Handle.ReadAt(b, offset)
}

// smallBodies returns different bodies of 200 bytes.
func smallBodies(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprintf("%-200s", fmt.Sprintf("<%d>", i)))
	}
	return bodies
}

func forgetCache(r *Replica) {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	for len(r.cache.runs) > 0 {
		r.cache.dropOldest()
	}
}

// takeCheaply takes one message with an empty cache.
func takeCheaply(t *testing.T, disk *meteredDisk, c *Cursor, want string) message.Message {
	t.Helper()
	forgetCache(c.topic.journal.replica)
	disk.bytes.Store(0)
	got, err := c.Take(1)
	if len(got) != 1 || got[0].Body != want {
		t.Fatalf("got %v and %v, want %q", got, err, want)
	}
	if n := disk.bytes.Load(); n > 8<<10 {
		t.Fatalf("read %d bytes for %.8q", n, want)
	}
	return got[0]
}

func TestSmallMessageCostsAFewKilobytes(t *testing.T) {
	for _, perPublish := range []int{1, 15, 2000} {
		synctest.Test(t, func(t *testing.T) {
			disk, bodies := &meteredDisk{System: newDisk(1)}, smallBodies(min(100*perPublish, 2000))
			j := open(t, "journal", Options{Disk: disk})
			topic, c := orders(t, j)
			for some := range slices.Chunk(bodies, perPublish) {
				publish(t, topic, some...)
			}
			var kept []message.Message
			for i, body := range bodies {
				m := takeCheaply(t, disk, c.cursor, body)
				if i%3 == 0 {
					kept = append(kept, m)
				} else {
					c.cursor.Finish(m.ID)
				}
			}
			for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(len(kept)) {
				c.cursor.Requeue(kept[i : i+1])
				takeCheaply(t, disk, c.cursor, kept[i].Body)
			}

			time.Sleep(4 * tidyDelay)
			must(t, j.Close())
			topic, c = orders(t, open(t, "journal", Options{Disk: disk}))
			if perPublish > 1 && !topic.runTable.all()[0].isSparse() {
				t.Fatal("the journal has not tidied")
			}
			for _, m := range kept {
				if got := takeCheaply(t, disk, c.cursor, m.Body); got.ID != m.ID || got.Timestamp != m.Timestamp {
					t.Fatalf("got %v, want %v", got, m)
				}
			}

			numbers := c.cursor.SetAside(kept)
			forgetCache(topic.journal.replica)
			disk.bytes.Store(0)
			got, err := c.cursor.ReadAside(numbers[20:21], readBytes)
			if n := disk.bytes.Load(); err != nil || got[0].Body != kept[20].Body || n > 8<<10 {
				t.Errorf("got %v and %v for a message that is set aside, from %d bytes", got, err, n)
			}
		})
	}
}

func TestManyChannelsReadFromTheDiskInTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &meteredDisk{System: newDisk(1)}
		j := open(t, "journal", Options{Disk: disk})
		var all []*consumer
		for _, name := range numbered(0, 4*maxReads) {
			all = append(all, subscribe(t, j.topic(name), "c"))
			j.topic(name).SetOpen(true)
			publish(t, j.topic(name), name)
		}
		forgetCache(j.replica)
		disk.reads.Store(0)
		disk.delay.Store(int64(time.Millisecond))
		for _, c := range all {
			c.cursor.Want(1)
		}
		if synctest.Wait(); disk.reads.Load() != maxReads {
			t.Errorf("%d reads are under way, want %d", disk.reads.Load(), maxReads)
		}
		for _, c := range all {
			c.take(t, 1)
		}
	})
}

func TestQuickConsumerReadsEachByteOnceInFewReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, bodies := &meteredDisk{System: newDisk(1)}, smallBodies(5000)
		topic, c := orders(t, open(t, "journal", Options{Disk: disk}))
		publish(t, topic, bodies...)
		forgetCache(topic.journal.replica)
		disk.bytes.Store(0)
		disk.reads.Store(0)
		for _, body := range bodies {
			if got, err := c.cursor.Take(1); err != nil || got[0].Body != body {
				t.Fatalf("got %v and %v, want %q", got, err, body)
			}
		}
		if bytes, reads := disk.bytes.Load(), disk.reads.Load(); bytes > 5000*220 || reads > 30 {
			t.Errorf("got %d bytes in %d reads", bytes, reads)
		}
	})
}

func TestWrongBitNeverChangesAnExcerpt(t *testing.T) {
	disk, published := newDisk(1), batch(smallBodies(50)...)
	store := openOn(t, disk, Options{}).replica.files
	var builder runBuilder
	for i := range published {
		builder.add(uint64(2*i+1), &published[i])
	}
	r, b := builder.take(true)
	r.at.File = "run"
	noticed := 0
	for i := range b {
		damaged := slices.Clone(b)
		damaged[i] ^= 1 << (i % 8)
		disk.Put("journal/run", damaged)
		p, err := r.readToKeep(store.NewReader(), readHint{51, 1})
		if err != nil {
			noticed++
			continue
		}
		for k, m := range p.messages {
			if m != published[p.number(k)/2] {
				t.Fatalf("got %v after damage at %d", m, i)
			}
		}
	}
	if noticed == 0 || noticed > len(b)/2 {
		t.Errorf("%d of %d bytes mattered, want those of one section and the index", noticed, len(b))
	}
}

func TestReplicatedRunsGetAnIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{})
		topic, _ := orders(t, j)
		bodies := append(smallBodies(100), strings.Repeat("\x00", 200)) // whose end has the checksum of an index
		publish(t, topic, bodies...)
		g.agree(j)
		for _, n := range g.nodes {
			p, err := n.runTableOf("orders").all()[0].readToKeep(n.files.NewReader(), readHint{51, 1})
			must(t, err)
			if p.find(51).Body != bodies[50] || len(p.messages) >= len(bodies) {
				t.Errorf("got %v among %d messages", p.find(51), len(p.messages))
			}
		}
	})
}

// FuzzIndex reads any bytes as the parts of a run with an index.
func FuzzIndex(f *testing.F) {
	messages := appendMessages(nil, batch("one", "two"))
	f.Add(messages, []byte{0, 1}, boundary{offset: len(messages), count: 2}.append(nil, boundary{}), uint8(1))
	f.Fuzz(func(t *testing.T, messages, gaps, sections []byte, from uint8) {
		for _, end := range []uint64{3, 9} {
			r := &run{first: 1, end: end, count: 2, length: len(messages)}
			if e, ok := r.locate(gaps, sections, readHint{uint64(from), 1}); ok {
				r.decodeExcerpt(e, messages[e.begin.offset:e.end.offset]).find(uint64(from))
			}
		}
	})
}

// BenchmarkRun measures the work of a journal on a run of 1,000 small messages, without the disk.
func BenchmarkRun(b *testing.B) {
	published := batch(smallBodies(1000)...)
	encoded := slices.Grow(appendMessages(nil, published), 2*usualIndex)
	for name, work := range map[string]func(){
		"encode": func() { appendMessages(encoded[:0], published) },
		"index":  func() { appendIndex(encoded, 0) },
		"apply":  func() { newReader(encoded).describeRun(1, wal.Place{}) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				work()
			}
		})
	}
}
