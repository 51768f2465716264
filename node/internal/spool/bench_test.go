package spool

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// cpuTime returns the CPU time of this process, in user and system mode.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// benchmarkQueue reports what one message of a batch costs.
func benchmarkQueue(b *testing.B, size int, turn func(q *Queue, batch []message.Message)) {
	o := testOptions(b)
	o.SyncEvery, o.SyncTimeout = 2500, 2*time.Second
	q := Open("bench", o, nil)
	b.Cleanup(func() { q.Remove() })
	batch := numbered(1, size)
	for i := range batch {
		batch[i].Body = strings.Repeat("x", 200)
	}
	b.ReportAllocs()
	before := cpuTime()
	for b.Loop() {
		turn(q, batch)
	}
	b.ReportMetric(float64(cpuTime()-before)/float64(b.N*size), "cpu-ns/message")
}

func putOrFail(b testing.TB, q *Queue, batch []message.Message) {
	b.Helper()
	if err := q.Put(batch); err != nil {
		b.Fatal(err)
	}
}

var benchSizes = []int{1, 20, 200}

func BenchmarkPut(b *testing.B) {
	for _, size := range benchSizes {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			benchmarkQueue(b, size, func(q *Queue, batch []message.Message) { putOrFail(b, q, batch) })
		})
	}
}

// BenchmarkShortQueue has a consumer that keeps up.
func BenchmarkShortQueue(b *testing.B) {
	for _, size := range benchSizes {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			benchmarkQueue(b, size, func(q *Queue, batch []message.Message) {
				putOrFail(b, q, batch)
				if got := takeFrom(b, q, size); len(got) != size {
					b.Fatal(len(got))
				}
			})
		})
	}
}

// BenchmarkLongQueue writes a backlog of 100,000 messages and reads it.
func BenchmarkLongQueue(b *testing.B) {
	const batches = 500
	into := make([]message.Message, 0, 256)
	var written, read time.Duration
	rounds := 0
	benchmarkQueue(b, 200, func(q *Queue, batch []message.Message) {
		start := cpuTime()
		for range batches {
			putOrFail(b, q, batch)
		}
		half := cpuTime()
		for n := 0; n < 200*batches; {
			got, err := q.Take(into, 256)
			if err != nil || len(got) == 0 {
				b.Fatal(len(got), err)
			}
			n += len(got)
		}
		written, read, rounds = written+half-start, read+cpuTime()-half, rounds+1
	})
	b.ReportMetric(float64(written)/float64(200*batches*rounds), "write-ns/message")
	b.ReportMetric(float64(read)/float64(200*batches*rounds), "read-ns/message")
}
