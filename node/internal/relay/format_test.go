package relay

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestConstantsKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[string]string{"relay": Purpose})
	wiretest.Constants(t, map[byte]byte{'u': frameUnsubscribe, 'e': frameEnd, 'd': frameDurable}) // the conversation below has the others
	wiretest.Constants(t, map[queue.Outcome]queue.Outcome{
		0: queue.Finished, 1: queue.Requeued, 2: queue.TimedOut, 3: queue.Touched, 4: queue.Returned, 10: queue.Reclaimed, 11: queue.CutOff,
		12: queue.Dropped,
	})
}

func TestFramesAboutSiblingsKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[byte]byte{'w': frameProcesses, 'g': frameProgress})
	for stored, got := range map[string][]byte{
		"01 05 ac02":              appendProcesses(1, []queue.Process{5, 300})(nil),
		"01 ac02 e807":            appendProgress(1, queue.Progress{Process: 300, Took: time.Microsecond})(nil),
		"05 01 01 00 00 00 00 01": appendLoad(nil, queue.Load{Room: 5, Consumers: 1, Free: 1, OnlySiblings: true}),
	} {
		if string(got) != string(wiretest.Parse(t, stored)) {
			t.Errorf("got %x, want %s", got, stored)
		}
	}
}

func TestReclaimedDeliveriesKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[byte]byte{'b': frameReclaimed})
	const stored = "01 09 ac02 02"
	if got := appendDeliveries(1, []queue.Delivery{{ID: 9, Published: 300, Attempt: 2}})(nil); string(got) != string(wiretest.Parse(t, stored)) {
		t.Errorf("got %x, want %s", got, stored)
	}
}

// Nodes of other releases read and write these bytes.
func TestSourceNodeKeepsToAStoredConversation(t *testing.T) {
	turns := []struct{ from, frame string }{
		{"consumer", "68 01000000 07"}, // hello from upstream 7
		// subscribe to t:c as 1, with a timeout of a second; load: room for 5 at one consumer, which is free
		{"consumer", "73 07000000 01 0174 0163 e807" + "6c 08000000 01 05 01 01 01 00 00 00"},
		{"owner", "6f 02000000 01 00"},                         // offer, with a need of 0
		{"consumer", "70 09000000 01 05 05 01 01 01 00 00 01"}, // pull 5, with that load and a healthy consumer
		{"owner", "6d 1e000000 01 00 1b" + storedRecord},       // one message, and no more
		{"consumer", "61 05000000 01 01 09 00 00"},             // answers 1: message 9 is finished
		{"owner", "72 01000000 01"},                            // received
	}
	synctest.Test(t, func(t *testing.T) {
		broker := queue.New(queue.Options{DataPath: t.TempDir(), MemQueueSize: 10, MaxMsgSize: 100})
		topic, _ := broker.Topic("t")
		c, _ := topic.Channel("c")
		if err := c.Accept([]message.Message{{ID: 9, Timestamp: 2, Body: "x"}}); err != nil {
			t.Fatal(err)
		}
		r := New(Options{
			Broker: broker, MaxMsgSize: 100, Log: slog.New(slog.DiscardHandler), Allowed: func(string) bool { return true },
			Peer: func(net.Conn) string { return "other" }, Peers: func() map[string]int { return nil },
			Channel: func(_, _ string) (*queue.Channel, error) { return c, nil },
		})
		near, far := net.Pipe()
		go r.serveStream(far)
		defer time.Sleep(time.Hour) // for the session to end
		defer near.Close()
		for _, turn := range turns {
			frame := wiretest.Parse(t, turn.frame)
			if turn.from == "consumer" {
				_, _ = near.Write(frame) // the next read fails too
				continue
			}
			got := make([]byte, len(frame))
			_ = near.SetReadDeadline(time.Now().Add(time.Second))
			if _, err := io.ReadFull(near, got); err != nil || string(got) != string(frame) {
				t.Fatalf("the owner sent %x (%v), want %s", got, err, turn.frame)
			}
		}
		if s := broker.Stats("t", "c")[0].Channels[0]; s.Depth+s.InFlight != 0 {
			t.Errorf("the message is not finished: %+v", s)
		}
	})
}

// storedRecord has the timestamp 2, one attempt, the id 9 and the body x.
const storedRecord = "0000000000000002 0001 30303030303030303030303030303039 78"
