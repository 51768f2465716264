package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
	nsqmesh "github.com/nsqmesh/nsqmesh/node/client"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const (
	bulkTopic      = "torture-bulk" // the policy of the run is for this one, too
	bulkChannel    = "all"
	bulkBatch      = 200
	bulkBody       = 200       // bytes
	bulkAhead      = 500_000   // most messages that are acknowledged and not yet delivered
	bulkRate       = 1_000_000 // messages per second, more than any machine reaches; sizes the bitmaps
	bulkPublishers = 2
)

// bulk is an additional load of as many messages as the nodes accept. It keeps only two bits per message: whether it was acknowledged and
// whether it was delivered.
type bulk struct {
	run         *torture
	numbered    atomic.Int64
	acked, came []atomic.Uint64
	confirmed   atomic.Int64
	arrivals    atomic.Int64 // including duplicates
	foreign     atomic.Int64 // bodies that nobody sent
}

func (t *torture) newBulk() *bulk {
	words := int((t.cfg.load + t.cfg.equal + t.cfg.drain).Seconds()) * bulkRate / 64
	return &bulk{run: t, acked: make([]atomic.Uint64, words), came: make([]atomic.Uint64, words)}
}

// consume takes messages until ctx ends.
func (b *bulk) consume(ctx context.Context) error {
	c, stopped, err := newLibrary(true, bulkTopic, bulkChannel, 5000)
	if err != nil {
		return err
	}
	c.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error {
		b.arrive(m.Body)
		return nil
	}), runtime.NumCPU())
	if err := c.ConnectToNSQLookupds(b.run.lookups()); err != nil {
		return err
	}
	<-ctx.Done()
	stopLibrary(c, stopped)
	return nil
}

func (b *bulk) arrive(body []byte) {
	if len(body) != bulkBody || binary.LittleEndian.Uint64(body) != uint64(crc32.ChecksumIEEE(body[8:])) {
		b.foreign.Add(1)
		return
	}
	n := binary.LittleEndian.Uint64(body[8:])
	b.came[n/64].Or(1 << (n % 64))
	b.arrivals.Add(1)
}

// publish publishes to all nodes in turn until ctx ends or its numbers are used up.
func (b *bulk) publish(ctx context.Context) error {
	var addresses string
	for _, n := range b.run.members() {
		addresses += "," + n.where().tcp
	}
	p, err := nsqmesh.NewProducer(addresses[1:], nsq.NewConfig())
	if err != nil {
		return err
	}
	defer p.Stop()
	p.SetLogger(nil, nsq.LogLevelError)
	p.UseAllNodes()
	for ctx.Err() == nil {
		if b.confirmed.Load()-b.arrivals.Load() > bulkAhead {
			sleep.For(ctx, time.Millisecond)
			continue
		}
		first := b.numbered.Add(bulkBatch) - bulkBatch
		if first+bulkBatch > int64(64*len(b.acked)) {
			return errors.New("the bulk load ran out of message numbers")
		}
		if p.MultiPublish(bulkTopic, bulkBodies(uint64(first))) != nil {
			sleep.For(ctx, 20*time.Millisecond)
			continue
		}
		for n := first; n < first+bulkBatch; n++ {
			b.acked[n/64].Or(1 << (n % 64))
		}
		b.confirmed.Add(bulkBatch)
	}
	return nil
}

// bulkBodies returns a batch: each body is a checksum, a number and padding.
func bulkBodies(first uint64) [][]byte {
	memory, bodies := make([]byte, bulkBatch*bulkBody), make([][]byte, bulkBatch)
	for i := range bodies {
		body := memory[i*bulkBody : (i+1)*bulkBody]
		binary.LittleEndian.PutUint64(body[8:], first+uint64(i))
		binary.LittleEndian.PutUint64(body, uint64(crc32.ChecksumIEEE(body[8:])))
		bodies[i] = body
	}
	return bodies
}

// check counts the acknowledged messages, those of them that were never delivered, and the duplicates.
func (b *bulk) check(v *verdict) {
	acked, lost, excused, twice := 0, 0, 0, b.arrivals.Load()
	for i := range b.acked {
		acked += bits.OnesCount64(b.acked[i].Load())
		lost += bits.OnesCount64(b.acked[i].Load() &^ b.came[i].Load())
		twice -= int64(bits.OnesCount64(b.came[i].Load()))
	}
	l := b.run.ledger
	if (!l.setting.durable() && l.blows[model.Kill] > 0) || (!l.setting.replicated() && l.blows[model.Wipe] > 0) {
		lost, excused = 0, lost
	}
	if lost > 0 {
		v.addViolation("%d messages of the bulk load are %s", lost, v.missing())
	}
	if n := b.foreign.Load(); n > 0 && !l.mayAlter() {
		v.addViolation("%d messages of the bulk load are not as they were sent", n)
	}
	v.bulk = fmt.Sprintf("bulk load: %d acknowledged, %d %s, %d lost as may be, %d duplicates", acked, lost, v.missing(), excused, twice)
}
