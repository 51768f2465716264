package relay

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// TestRandomMesh publishes everywhere while streams break or fall silent, nodes restart, channels are
// paused, relays are forbidden, and consumers come, go, fail and time out. Every message is handled
// in the end, and none is forgotten by its source node.
func TestRandomMesh(t *testing.T) {
	n := uint64(60)
	if testing.Short() {
		n = 8
	}
	if s := os.Getenv("RELAY_SEEDS"); s != "" {
		n, _ = strconv.ParseUint(s, 10, 64)
	}
	for seed := range n {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { randomMesh(t, seed) })
		})
	}
}

// randomConsumer is a consumer with a goroutine that handles its messages, not always well.
type randomConsumer struct {
	*consumer
	rnd  *rand.Rand
	quit chan struct{}
}

func (w *randomConsumer) run(handled *sync.Map) {
	for {
		batch := w.subscription.Take(make([]message.Message, 0, 50))
		if len(batch) == 0 {
			select {
			case <-w.wake:
				continue
			case <-w.quit:
				w.subscription.Close()
				return
			}
		}
		if w.rnd.IntN(3) == 0 {
			time.Sleep(time.Duration(w.rnd.IntN(30)) * time.Millisecond)
		}
		ignore := func(int, error) {} // the message timed out, or the node has restarted
		for _, msg := range batch {
			switch id := []message.ID{msg.ID}; w.rnd.IntN(12) {
			case 0:
				w.subscription.Requeue(id, []time.Duration{time.Duration(w.rnd.IntN(3)) * time.Second}, ignore)
			case 1: // times out
			case 2:
				w.subscription.Touch(id, ignore)
				fallthrough
			default:
				w.subscription.Finish(id, ignore)
				handled.Store(msg.Body, true)
			}
		}
	}
}

func randomMesh(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 3))
	names := []string{"a", "b", "c"}
	m := newMesh(t, names...)
	defer m.end()
	for _, name := range names {
		m.channel(name, "t", "c")
	}
	var handled sync.Map
	var workers []*randomConsumer
	sent := 0
	for range 200 {
		node := names[rnd.IntN(3)]
		switch r := rnd.IntN(100); {
		case r < 40:
			var some []string
			for range 1 + rnd.IntN(60) {
				sent++
				some = append(some, fmt.Sprint(sent))
			}
			m.publish(node, some...)
		case r < 50 && len(workers) < 4:
			w := &randomConsumer{m.consume(node, 1+rnd.IntN(20)), rand.New(rand.NewPCG(seed, rnd.Uint64())), make(chan struct{})}
			workers = append(workers, w)
			go w.run(&handled)
		case r < 55 && len(workers) > 0:
			i := rnd.IntN(len(workers))
			close(workers[i].quit)
			workers = slices.Delete(workers, i, i+1)
		case r < 65 && len(workers) > 0:
			workers[rnd.IntN(len(workers))].subscription.SetReady(rnd.IntN(20))
		case r < 68:
			m.breakStreams(rnd.IntN(2) == 0)
		case r < 72:
			m.breakStreams(false)
		case r < 73:
			m.muteStreams()
		case r < 75:
			m.forbid(rnd.IntN(2) == 0)
		case r < 79:
			m.channel(node, "t", "c").Pause(rnd.IntN(2) == 0)
		case r < 80:
			m.nodes[node].end()
			time.Sleep(time.Duration(rnd.IntN(200)) * time.Millisecond)
			m.nodes[node].start()
			m.signal()
		}
		time.Sleep(time.Duration(rnd.IntN(50)) * time.Millisecond)
	}
	m.breakStreams(false)
	m.forbid(false)
	for _, w := range workers {
		close(w.quit)
	}
	for _, name := range names {
		m.channel(name, "t", "c").Pause(false)
	}
	last := m.consume("a", 1000)
	consume := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); {
			got := last.take()
			last.subscription.Finish(message.IDs(got), noFailure(t))
			for _, msg := range got {
				handled.Store(msg.Body, true)
			}
		}
	}
	consume(2 * replyTimeout)
	for _, name := range names {
		if d := m.channel(name, "t", "c").Depth(); d > 0 {
			t.Errorf("%d messages of %s wait although a consumer is ready", d, name)
		}
	}
	consume(10 * time.Minute) // for those that time out
	for i := range sent {
		if _, ok := handled.Load(fmt.Sprint(i + 1)); !ok {
			t.Errorf("message %d of %d is lost", i+1, sent)
		}
	}
	for _, name := range names {
		if st := m.nodes[name].broker.Load().Stats("t", "c")[0].Channels[0]; st.Depth+st.InFlight+st.Deferred != 0 {
			t.Errorf("%s still has %+v", name, st)
		}
		r := m.nodes[name].relay
		r.mu.Lock()
		for _, s := range r.sources {
			if s.unanswered != 0 {
				t.Errorf("%s counts %d relayed messages that nobody has", name, s.unanswered)
			}
		}
		r.mu.Unlock()
	}
}
