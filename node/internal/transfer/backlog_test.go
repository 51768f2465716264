package transfer

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

var channelA = Batch{Topic: "t", Channel: "a"}

// mover returns the function with which a drain that begins now sends the messages of a queue.
func (n *testNode) mover(b Batch) func([]message.Message) Result {
	return n.Mover(n.mesh.t.Context(), b, time.Now())
}

func TestTargetLearnsWhatKindOfBacklogItGets(t *testing.T) {
	for name, c := range map[string]struct {
		from                   registry.Node
		history, fromPermanent bool
	}{
		"of a permanent node": {fromPermanent: true},
		"of a sidecar":        {from: sidecar},
		"retained messages":   {history: true},
	} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			from, to := m.add(c.from, "a"), m.add(permanent, "a")
			from.Limits.Durability = policy.OnDisk
			from.Broker.LearnLetters([]queue.Letter{letterOf(1)})
			m.Check(from.mover(Batch{Topic: "t", History: c.history})(oneMessage()).Err)
			b := to.latest.Load()
			if b.Safety != from.Limits.Safety() || b.Drained == c.history || b.FromPermanent != c.fromPermanent || !b.HasLetters {
				t.Errorf("the target got %+v", b)
			}
			if to.isPermanent("unknown") {
				t.Error("an unknown node counts as permanent, so the last messages of a sidecar could be refused")
			}
		})
	}
}

func letterOf(id message.ID) queue.Letter {
	return queue.Letter{ID: id, Topic: "origin", Channel: "c", After: queue.Requeued, Died: time.Now().UnixNano()}
}

func TestMalformedBatchIsNotConfirmed(t *testing.T) {
	inMesh(t, "moved", func(t *testing.T, m *testMesh) {
		from, to := m.add(permanent), m.add(permanent)
		answers, _, err := from.streams.send(t.Context(), streamKey{to.ID, string(Moved)}, true, []byte{0xff})
		m.Check(err)
		if decodeResult(answers[0]).Outcome == Stored {
			t.Error("it counts as stored")
		}
	})
}

func TestQueueStaysWithTheNodeThatHasTakenItsLastBatch(t *testing.T) {
	for name, secondTakes := range map[string]bool{"the second": true, "none": false} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			from, first, second := m.add(permanent, "a"), m.add(permanent, "a"), m.add(permanent)
			first.answer = refuse
			want := second
			if !secondTakes {
				second.answer, want = refuse, first
			}
			send := from.mover(channelA)
			if r := send(oneMessage()); (r.Err == nil) != secondTakes {
				t.Fatalf("the first batch: %+v", r)
			}
			first.answer = nil
			if r := send(oneMessage()); r.Err != nil || r.Node.ID != want.ID {
				t.Errorf("got %+v, want it stored on %s", r, want.Name)
			}
		})
	}
}

func TestDrainSendsNothingOfADeletedQueue(t *testing.T) {
	inMesh(t, "a channel", func(t *testing.T, m *testMesh) {
		from, _ := m.add(permanent, "a"), m.add(permanent, "a")
		old, ofNewChannel := from.mover(channelA), from.mover(Batch{Topic: "t", Channel: "new"})
		m.Check(from.topic().DeleteChannel("a"))
		from.Channel("t", "a")
		from.Channel("t", "new")
		if err := old(oneMessage()).Err; !errors.Is(err, queue.ErrExiting) {
			t.Errorf("got %v", err)
		}
		m.Check(ofNewChannel(oneMessage()).Err)
	})
	inMesh(t, "a topic", func(t *testing.T, m *testMesh) {
		from, to := m.add(permanent, "a"), m.add(permanent, "a")
		early := from.mover(Batch{Topic: "t"})
		m.Check(from.Broker.DeleteTopic("t"))
		late := from.mover(Batch{Topic: "t"})
		from.topic()
		if early(oneMessage()).Err == nil || late(oneMessage()).Err == nil || to.received.Load() > 0 {
			t.Error("its messages have reached the next topic of that name")
		}
	})
}

func TestBatchWhoseTurnNeverComesIsNotStored(t *testing.T) {
	inMesh(t, "in a drain", func(t *testing.T, m *testMesh) {
		from, _ := m.add(permanent, "a"), m.add(permanent, "a")
		from.Pacer.enqueue(fullBatch)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if r := from.Mover(ctx, channelA, time.Now())(oneMessage()); r.Outcome == Stored || r.Err == nil {
			t.Errorf("got %+v", r)
		}
	})
}

func TestStalledNodeCostsAllQueuesOneTimeout(t *testing.T) {
	inMesh(t, "with another node", func(t *testing.T, m *testMesh) {
		from, stalled, other := m.add(permanent, "a"), m.add(permanent, "a"), m.add(permanent)
		began, underWay := time.Now(), from.mover(channelA)
		m.Check(underWay(oneMessage()).Err)
		stalled.answer = m.after(time.Hour)
		m.Check(from.mover(channelA)(oneMessage()).Err)
		m.Check(underWay(oneMessage()).Err)
		if took := time.Since(began); took > backlogTimeout || other.received.Load() != 2 {
			t.Errorf("after %v the other node has %d messages", took, other.received.Load())
		}
		time.Sleep(avoidStalledFor / 2)
		if r := from.mover(channelA)(oneMessage()); r.Tried != 1 || from.Targets("t")[0].ID != other.ID {
			t.Errorf("the stalled node is still the first choice: %+v", r)
		}
		if time.Sleep(avoidStalledFor); from.Targets("t")[0].ID != stalled.ID {
			t.Error("the node is avoided forever")
		}
	})
	inMesh(t, "until the next round", func(t *testing.T, m *testMesh) {
		from, to := m.add(permanent, "a"), m.add(permanent, "a")
		var batches atomic.Int64
		to.answer = func(Batch) error {
			if batches.Add(1) == 1 {
				<-t.Context().Done()
			}
			return nil
		}
		send := from.mover(channelA)
		for _, want := range []Outcome{Unknown, TryAnother} {
			if r := send(oneMessage()); r.Outcome != want || !errors.Is(r.Err, errStalled) {
				t.Errorf("got %+v, want the outcome %v", r, want)
			}
		}
		m.Check(from.mover(channelA)(oneMessage()).Err)
	})
}

// republishers are the ways in which a node passes on a message of the topic t that only another can store.
var republishers = map[string]func(from, to *testNode) (send func() error){
	"replicated": func(from, _ *testNode) func() error {
		from.Limits.Replicas = 3
		return func() error { return from.Republish(deadLetter(), queue.ErrNotLeader) }
	},
	"with a home": func(from, to *testNode) func() error {
		from.enforce(homeAt(to))
		return func() error { return from.RepublishAtHome(from.topic(), &from.Limits, deadLetter()) }
	},
}

func homeAt(n *testNode) policy.Limits {
	return policy.Limits{Durability: policy.OnDisk, Home: policy.Home{Replicas: 1, ID: n.ID}, HomeSafety: policy.Safety(policy.OnDisk)}
}

func deadLetter() queue.Again {
	return queue.Again{Topic: "t", Messages: []message.Message{{Body: "x"}}, Letters: []queue.Letter{letterOf(1)}}
}

func TestOnlyASidecarWaitsLongForItsBacklog(t *testing.T) {
	for way, prepare := range republishers {
		for name, about := range map[string]registry.Node{"sidecar": sidecar, "permanent": permanent} {
			inMesh(t, way+"/"+name, func(t *testing.T, m *testMesh) {
				from, to := m.add(about, "a"), m.add(permanent) // which must first create the channel
				to.answer = func(b Batch) error {
					if len(b.Messages) == 0 {
						return m.after(2 * targetTimeout)(b)
					}
					return m.after(homeTimeout + time.Second)(b)
				}
				if err := prepare(from, to)(); (err == nil) != about.Sidecar {
					t.Fatalf("got %v", err)
				}
				if b := to.latest.Load(); about.Sidecar && (to.received.Load() != 1 || !b.HasLetters || b.Messages[0].ID == 0) {
					t.Errorf("%d messages have arrived, the last in %+v", to.received.Load(), b)
				}
			})
		}
	}
}

func TestStopAndDeleteEndASidecarsWait(t *testing.T) {
	for way, prepare := range republishers {
		for name, end := range map[string]func(*queue.Broker) error{
			"stop":   (*queue.Broker).Save,
			"delete": func(b *queue.Broker) error { return b.DeleteTopic("t") },
		} {
			for _, awaited := range []string{"an answer", "its turn", "a turn that comes"} {
				inMesh(t, way+"/"+name+"/"+awaited, func(t *testing.T, m *testMesh) {
					from, to := m.add(sidecar, "a"), m.add(permanent, "a")
					send, failed, began := prepare(from, to), make(chan error), time.Now()
					pacer := from.pacerOf(from.Limits.Home)
					ahead := pacer.enqueue(fullBatch)
					if awaited == "an answer" {
						to.answer = m.after(time.Hour)
						pacer.end(ahead)
					}
					go func() { failed <- send() }()
					synctest.Wait()
					m.Check(end(from.Broker))
					if awaited == "a turn that comes" {
						pacer.end(ahead)
					}
					if err := <-failed; err == nil || time.Since(began) > targetTimeout || to.received.Load() > 0 {
						t.Errorf("got %v after %v, and %d messages have arrived", err, time.Since(began), to.received.Load())
					}
				})
			}
		}
	}
}

func TestWhatDoesNotWaitBehindOtherBacklogs(t *testing.T) {
	for name, send := range map[string]func(from, to *testNode) error{
		"the backlog of a home": func(from, to *testNode) error { return republishers["with a home"](from, to)() },
		"a stop": func(from, to *testNode) error {
			return errors.Join(from.Broker.Save(), republishers["replicated"](from, to)())
		},
		"a publish": func(from, to *testNode) error {
			from.enforce(homeAt(to))
			from.pacerOf(from.Limits.Home).enqueue(fullBatch)
			return from.storeAtHome(from.topic(), shipmentForHome(from.topic(), &from.Limits, oneMessage()), queue.ErrAway, nil)
		},
	} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			from, to := m.add(sidecar, "a"), m.add(permanent, "a")
			from.Pacer.enqueue(fullBatch)
			defer time.AfterFunc(time.Second, func() { from.Broker.DeleteTopic("t") }).Stop() // ends a wait
			m.Check(send(from, to))
		})
	}
}

func TestTopicThatHasLostItsReplicasIsNotRepublishedElsewhere(t *testing.T) {
	inMesh(t, "it would land in memory", func(t *testing.T, m *testMesh) {
		from, _ := m.add(permanent, "a"), m.add(permanent, "a")
		if err := from.Republish(deadLetter(), queue.ErrNotLeader); err != queue.ErrNotLeader {
			t.Errorf("got %v", err)
		}
	})
}

func TestDeadLetterGoesOnAfterANodeThatDoesNotAnswer(t *testing.T) {
	inMesh(t, "replicated", func(t *testing.T, m *testMesh) {
		from, first, _ := m.add(permanent, "a"), m.add(permanent, "a"), m.add(permanent)
		first.answer = m.after(time.Hour)
		m.Check(republishers["replicated"](from, nil)())
	})
}

func TestOnlyASidecarsBacklogAvoidsAStalledUplink(t *testing.T) {
	inMesh(t, "the other node lacks a journal", func(t *testing.T, m *testMesh) {
		from, stalled, other := m.add(sidecar, "a"), m.add(permanent, "a"), m.add(permanent)
		other.Registry.SetNote(registry.JournalNote, []byte("one replica"))
		other.answer = func(Batch) error { return queue.ErrNotLeader }
		m.Gossip()
		send := republishers["replicated"](from, nil)
		from.Stalls.giveUp(stalled.ID)
		m.Check(from.Forward("t", oneMessage(), queue.ErrNotLeader))
		if synctest.Wait(); other.askedForJournal.Load() {
			t.Error("a publish has left its uplink")
		}
		m.Check(send())
		if synctest.Wait(); !other.askedForJournal.Load() {
			t.Error("the backlog has no other node to go to")
		}
	})
}
