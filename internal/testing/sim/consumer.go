package sim

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// consumer is subscribed to a channel on one node, and connects again when it loses the connection.
type consumer struct {
	model.Consumer
	w      *world
	ready  int
	work   time.Duration // for each message, between half of this and all
	answer string        // see the step "consume"
	every  int           // the answer is for messages whose number is a multiple of this; the others are finished
	delay  time.Duration // of a requeue

	serial    bool // see workerArgs
	long      time.Duration
	longEvery int

	stop       context.CancelFunc
	ended      chan struct{}
	politely   atomic.Bool
	subscribed atomic.Bool  // over TCP, and still connected
	address    atomic.Value // its end of the latest connection, a string
}

func (w *world) startConsumer(s Step) *consumer {
	ctx, stop := context.WithCancel(context.Background())
	c := &consumer{
		Consumer: model.Consumer{Node: s.node(), Topic: s.topic(), Channel: s.text("channel", "billing")}, w: w,
		ready: s.number("ready", 1), work: s.duration("work", 100*time.Millisecond), answer: s.text("answer", "finish"),
		every: max(1, s.number("every", 1)), delay: s.duration("delay", 0), stop: stop, ended: make(chan struct{}),
		serial: s.text("serial", "") != "", long: s.duration("long", time.Second), longEvery: s.number("long-every", 0),
	}
	c.address.Store("")
	go func() {
		defer close(c.ended)
		if s.text("by", "") == "http" {
			newPoller(c, s).run(ctx)
			return
		}
		for ctx.Err() == nil {
			c.session(ctx)
			if wasSubscribed := c.subscribed.Swap(false); !wasSubscribed || w.script[0].text("reconnect", "") == "" {
				sleep.For(ctx, time.Second)
			}
		}
	}()
	return c
}

// close ends the consumer: after a CLS and its answers, or by just closing the connection.
func (c *consumer) close(politely bool) {
	c.politely.Store(politely)
	c.stop()
	<-c.ended
}

// session consumes over one connection until that breaks or ctx ends.
func (c *consumer) session(ctx context.Context) {
	w := c.w
	conn, err := w.connect(ctx, c.Node)
	if err != nil {
		return
	}
	var ended func()
	var created func(model.Outcome)
	meetsDelete := c.mayBeDeleted()
	w.tell(func(m *model.Model) { ended, created = m.Connect(c.Consumer), m.Subscribe(c.Node, c.Topic, c.Channel) })
	defer w.tell(func(*model.Model) { ended() })

	var handlers sync.WaitGroup
	connected, hangUp := context.WithCancel(context.Background())
	defer handlers.Wait()
	defer hangUp()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() {
		if c.politely.Load() {
			conn.send(nil, "CLS")
			sleep.For(connected, c.work+time.Second)
		}
		conn.Close()
	})()

	c.address.Store(conn.LocalAddr().String())
	a := conn.ask([]byte(`{"heartbeat_interval":5000,"output_buffer_timeout":25}`), "IDENTIFY")
	if a.outcome == model.OK {
		a = conn.ask(nil, "SUB", c.Topic, c.Channel)
	}
	w.say("  %v subscribes: %s", c, a.text)
	if w.tell(func(*model.Model) { created(a.outcome) }); a.outcome != model.OK {
		return
	}
	c.subscribed.Store(true)
	if meetsDelete {
		handlers.Go(func() { c.outlastDelete(connected) })
	}
	var serial *shift
	if c.serial {
		var end func()
		serial, end = c.beginShift(ctx)
		defer end()
	}
	conn.send(nil, "RDY", c.ready)
	if seeded.Sometimes(exceedReady, 1) {
		conn.send(nil, "RDY", c.ready+1)
	}
	for {
		kind, data, err := conn.read()
		if err != nil {
			w.say("  %v is disconnected: %v", c, err)
			return
		}
		if kind != messageFrame {
			w.say("  %v is told %s", c, data)
			continue
		}
		id, body := c.receive(data)
		w.tell(func(m *model.Model) { m.Ready(c.Consumer, c.ready) })
		job := func() bool { return c.handle(connected, conn, id, body) }
		if serial != nil {
			handlers.Go(serial.enqueue(body, job))
		} else {
			handlers.Go(func() { job() })
		}
	}
}

func (c *consumer) mayBeDeleted() (deleting bool) {
	c.w.tell(func(m *model.Model) { deleting = m.Deleting(c.Consumer) })
	return deleting
}

// outlastDelete tells the model of a subscription that began during a delete, once it has survived
// that. A delete ends the connections of its channel.
func (c *consumer) outlastDelete(connected context.Context) {
	for c.mayBeDeleted() {
		if !sleep.For(connected, 100*time.Millisecond) {
			return
		}
	}
	c.w.judged(func(m *model.Model) func(model.Outcome) { return m.Subscribe(c.Node, c.Topic, c.Channel) }, func() model.Outcome {
		if sleep.For(connected, time.Second) {
			return model.OK
		}
		return model.Unknown
	})
}

// receive tells the model of a message.
func (c *consumer) receive(frame []byte) (id, body string) {
	published, attempts := time.Unix(0, int64(binary.BigEndian.Uint64(frame))), int(binary.BigEndian.Uint16(frame[8:]))
	id, body = string(frame[10:26]), string(frame[26:])
	if attempts > 1 && seeded.Sometimes(changeBody, 1) {
		body += "?"
	}
	if attempts > 1 && seeded.Sometimes(restamp, 1) {
		published = time.Now()
	}
	c.delivered(id, body, attempts, published)
	return id, body
}

func (c *consumer) delivered(id, body string, attempts int, published time.Time) {
	c.w.say("  %v gets %s, id %s, attempt %d", c, model.Name(body), id, attempts)
	c.w.tell(func(m *model.Model) {
		m.Delivered(c.Consumer, body, attempts)
		m.Numbered(c.Consumer, body, id)
		m.Stamped(body, published.Sub(c.w.began))
	})
}

// handle works on a message and answers it, unless the connection ends first.
func (c *consumer) handle(connected context.Context, conn *wire, id, body string) (finished bool) {
	number := numberOf(body)
	answer := c.answer
	if number%c.every != 0 {
		answer = "finish"
	}
	if answer == "touch" {
		workLong(connected, c.work, func() {
			c.w.tell(func(m *model.Model) { m.Touched(c.Consumer, body) })
			if !seeded.Sometimes(loseTouch, 1) {
				conn.send(nil, "TOUCH", id)
			}
		})
	} else {
		sleep.For(connected, c.jobTime(number))
	}
	if connected.Err() != nil || answer == "ignore" {
		return false
	}
	c.w.say("  %v answers %s: %s", c, model.Name(body), answer)
	if answer == "requeue" {
		c.w.tell(func(m *model.Model) { m.Requeued(c.Consumer, body, c.delay) })
		if seeded.Sometimes(finishRequeued, 1) {
			conn.send(nil, "FIN", id)
		}
		conn.send(nil, "REQ", id, c.delay.Milliseconds())
	} else {
		c.w.tell(func(m *model.Model) { m.Finished(c.Consumer, body) })
		conn.send(nil, "FIN", id)
	}
	return answer != "requeue"
}

// workLong takes longer than the timeout, and touches its message.
func workLong(ctx context.Context, work time.Duration, touch func()) {
	const pause = msgTimeout * 6 / 10
	end := time.Now().Add(max(work, 2*pause))
	for sleep.For(ctx, pause) && time.Now().Before(end) {
		touch()
	}
}

func (c *consumer) String() string {
	return fmt.Sprintf("consumer of %s/%s on %s", c.Topic, c.Channel, nodeName(c.Node))
}
