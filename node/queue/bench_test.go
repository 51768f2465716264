package queue

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const benchBatch = 200

// benchmark is a channel with one consumer that always has room, and a batch for it.
type benchmark struct {
	c     *Channel
	s     *Subscription
	ids   *message.IDSource
	batch []message.Message
	into  []message.Message
	acked []message.ID
}

func newBenchmark(t testing.TB, batch int) *benchmark {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 2500, Terms{})
	b := &benchmark{c: c, s: s, ids: message.NewIDSource(1)}
	b.batch, b.into, b.acked = make([]message.Message, batch), make([]message.Message, 0, batch), make([]message.ID, batch)
	body := strings.Repeat("x", 100)
	for i := range b.batch {
		b.batch[i].Body = body
	}
	return b
}

func (b *benchmark) put(t testing.TB) {
	b.ids.Number(b.batch, time.Now().UnixNano())
	put(t, b.c, b.batch)
}

func (b *benchmark) take(t testing.TB) {
	got := b.s.Take(b.into)
	if len(got) != len(b.batch) {
		t.Fatalf("took %d of %d", len(got), len(b.batch))
	}
	for i := range got {
		b.acked[i] = got[i].ID
	}
}

func (b *benchmark) finish(t testing.TB) { b.s.Finish(b.acked, unexpected(t)) }

func unexpected(t testing.TB) func(int, error) { return func(i int, err error) { t.Fatal(i, err) } }

// perMessage reports what one message of the batches cost.
func (b *benchmark) perMessage(t *testing.B) {
	t.ReportMetric(float64(t.Elapsed().Nanoseconds())/float64(t.N)/float64(len(b.batch)), "ns/message")
}

func BenchmarkChannel(t *testing.B) {
	for _, size := range []struct {
		name  string
		batch int
	}{{"batch=1", 1}, {"batch=10", 10}, {"batch=200", benchBatch}} {
		t.Run(size.name, func(t *testing.B) {
			b := newBenchmark(t, size.batch)
			t.ReportAllocs()
			for t.Loop() {
				b.put(t)
				b.take(t)
				b.finish(t)
			}
			b.perMessage(t)
		})
	}
}

// The parts of BenchmarkChannel, twelve batches at a time because stopping the timer takes longer than a batch.
const benchRounds = 12

func BenchmarkChannelPut(t *testing.B)    { benchmarkPart(t, 0) }
func BenchmarkChannelTake(t *testing.B)   { benchmarkPart(t, 1) }
func BenchmarkChannelFinish(t *testing.B) { benchmarkPart(t, 2) }

func benchmarkPart(t *testing.B, part int) {
	b := newBenchmark(t, benchBatch)
	acked := make([][]message.ID, benchRounds)
	for i := range acked {
		acked[i] = make([]message.ID, benchBatch)
	}
	parts := []func(i int){
		func(int) { b.put(t) },
		func(i int) { b.acked = acked[i]; b.take(t) },
		func(i int) { b.acked = acked[i]; b.finish(t) },
	}
	t.ReportAllocs()
	t.StopTimer()
	for range t.N {
		for n, f := range parts {
			if n == part {
				t.StartTimer()
			}
			for i := range benchRounds {
				f(i)
			}
			t.StopTimer()
		}
	}
	t.ReportMetric(float64(t.Elapsed().Nanoseconds())/float64(t.N)/benchRounds/benchBatch, "ns/message")
}

// BenchmarkChannelInFlight is BenchmarkChannel with a full ready count in flight all the time.
func BenchmarkChannelInFlight(t *testing.B) {
	b := newBenchmark(t, benchBatch)
	var rounds [][]message.ID
	round := func() {
		b.put(t)
		b.take(t)
		rounds = append(rounds, b.acked)
	}
	for range 11 {
		b.acked = make([]message.ID, benchBatch)
		round()
	}
	t.ReportAllocs()
	for t.Loop() {
		b.acked = rounds[0]
		copy(rounds, rounds[1:])
		rounds = rounds[:len(rounds)-1]
		b.finish(t)
		round()
	}
	b.perMessage(t)
}

// TestChannelAllocatesNothing checks that the hot path does not allocate, per batch or per message.
func TestChannelAllocatesNothing(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector makes pools drop what they hold")
	}
	for _, batch := range []int{1, benchBatch} {
		b := newBenchmark(t, batch)
		round := func() {
			b.put(t)
			b.take(t)
			b.finish(t)
		}
		round()
		if n := testing.AllocsPerRun(200, round); n > 0 {
			t.Errorf("%v allocations for a batch of %d", n, batch)
		}
	}
}

// BenchmarkTopicPut measures publishing alone: the channels are emptied now and then, outside the timer.
func BenchmarkTopicPut(b *testing.B) {
	for _, channels := range []int{1, 8} {
		for _, size := range []int{1, benchBatch} {
			b.Run("channels="+strconv.Itoa(channels)+"/batch="+strconv.Itoa(size), func(b *testing.B) {
				benchmarkTopicPut(b, channels, size)
			})
		}
	}
}

func benchmarkTopicPut(b *testing.B, channels, size int) {
	t := testTopic(b, testOptions(b))
	for i := range channels {
		if _, err := t.Channel("c" + strconv.Itoa(i)); err != nil {
			b.Fatal(err)
		}
	}
	batch := numbered(1, size)
	for i := range batch {
		batch[i].Body = strings.Repeat("x", 200)
	}
	b.ReportAllocs()
	for i := 1; b.Loop(); i++ {
		if err := t.Put(batch); err != nil {
			b.Fatal(err)
		}
		if i*size%10000 == 0 {
			b.StopTimer()
			for _, c := range t.Channels() {
				c.contents.memory.Drop(math.MaxInt)
			}
			b.StartTimer()
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(size), "ns/message")
}

// BenchmarkMaxDepth publishes to a full channel that drops its oldest messages, and to one that would refuse more but never fills.
func BenchmarkMaxDepth(b *testing.B) {
	for _, drops := range []bool{true, false} {
		b.Run("drop-oldest="+strconv.FormatBool(drops), func(b *testing.B) {
			limits := map[string]*policy.Limits{"t": {MaxDepth: 1000, DropOldest: drops}}
			t := topicOf(b, brokerWithPolicies(b, testOptions(b), limits), "t")
			c := channelOf(b, t, "c")
			batch := numbered(1, 1)
			b.ReportAllocs()
			for b.Loop() {
				if err := t.Put(batch); err != nil {
					b.Fatal(err)
				}
				if !drops {
					c.contents.memory.Drop(1)
				}
			}
		})
	}
}
