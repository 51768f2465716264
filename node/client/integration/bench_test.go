package integration

import (
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"
)

// BenchmarkPublishAsync is one program that publishes as fast as it can to a node that takes everything.
func BenchmarkPublishAsync(b *testing.B) {
	p := newProducer(b, startNode(b))
	done, body := make(chan *nsq.ProducerTransaction, 10_000), make([]byte, 200)
	b.ReportAllocs()
	sent := 0
	for b.Loop() {
		if sent++; sent > cap(done) {
			if x := <-done; x.Error != nil {
				b.Fatal(x.Error)
			}
		}
		if err := p.PublishAsync("t", body, done); err != nil {
			b.Fatal(err)
		}
	}
	for range min(sent, cap(done)) {
		<-done
	}
}

// BenchmarkPublish is many callers that wait for the answer to each message.
func BenchmarkPublish(b *testing.B) {
	p, body := newProducer(b, startNode(b)), make([]byte, 200)
	b.SetParallelism(100)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := p.Publish("t", body); err != nil {
				b.Error(err)
			}
		}
	})
}

// BenchmarkConsume is a consumer whose handler does nothing.
func BenchmarkConsume(b *testing.B) {
	address := startNode(b)
	p, bodies := newProducer(b, address), make([][]byte, 1000)
	for i := range bodies {
		bodies[i] = make([]byte, 200)
	}
	for left := b.N; left > 0; left -= len(bodies) {
		if err := p.MultiPublish("t", bodies[:min(left, len(bodies))]); err != nil {
			b.Fatal(err)
		}
	}
	var handled atomic.Int64
	ended := make(chan struct{})
	c := newConsumer(b, nsq.HandlerFunc(func(*nsq.Message) error {
		if handled.Add(1) == int64(b.N) {
			close(ended)
		}
		return nil
	}), 2500)
	b.ReportAllocs()
	b.ResetTimer()
	if err := c.ConnectToNSQD(address); err != nil {
		b.Fatal(err)
	}
	<-ended
}
