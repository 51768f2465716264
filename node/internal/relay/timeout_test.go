package relay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// patientConsumer subscribes at node a with a timeout of ten minutes.
func (m *mesh) patientConsumer() *consumer {
	c := &consumer{wake: make(chan struct{}, 1)}
	var err error
	if c.subscription, err = m.channel("a", "t", "c").Subscribe(c, queue.Terms{MsgTimeout: 10 * time.Minute}); err != nil {
		m.t.Fatal(err)
	}
	return c
}

// timeLeft returns how long node b waits for its one message in flight.
func (m *mesh) timeLeft() time.Duration {
	inFlight, _, _ := m.channel("b", "t", "c").Peek(queue.InFlight, 2)
	if len(inFlight) != 1 {
		m.t.Fatalf("%d messages are in flight", len(inFlight))
	}
	return inFlight[0].Left
}

func TestTimeoutAtTheSourceNodeFollowsTheLongestOfTheConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.topic("b", "t")
		c, patient := m.consume("a", 1), m.patientConsumer()
		c.take()
		patient.subscription.Close()
		c.take()
		m.publish("b", "x")
		if c.take(); m.timeLeft() > 2*time.Minute {
			t.Errorf("after the patient consumer has left, the owner waits %v", m.timeLeft())
		}
		m.patientConsumer() // which might have got the message, had it come a moment earlier
		if c.take(); m.timeLeft() < 9*time.Minute {
			t.Errorf("with a patient consumer the owner waits %v", m.timeLeft())
		}
	})
}
