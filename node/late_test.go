package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// lateLetters returns the origins and bodies of the default dead letters of a node, sorted.
func (n *testNode) lateLetters() (all []string) {
	t := n.broker.FindTopic(policy.DefaultDeadLetters)
	if t == nil {
		return nil
	}
	some, _, _ := t.Peek(100)
	for _, m := range some {
		l, _ := n.broker.LetterAt(m.ID, m.Timestamp)
		l = queue.ParseLetters(queue.FormatLetters([]queue.Letter{l}))[0] // as after a restart
		all = append(all, l.Topic+":"+l.Channel+" "+m.Body)
	}
	slices.Sort(all)
	return all
}

func (n *testNode) reportsLateLetters() bool {
	return slices.ContainsFunc(n.broker.Stats("", ""), func(t api.Topic) bool { return t.HasLateLetters })
}

func TestLateDeleteMakesLettersOfNewerMessages(t *testing.T) {
	for name, c := range map[string]struct{ channels, steps, want []string }{
		"topic":            {[]string{"a", "b"}, []string{"-"}, []string{"t:a new", "t:b new"}},
		"without channels": {nil, []string{"-"}, []string{"t: new"}},
		"channel":          {[]string{"a", "b"}, []string{"-a"}, []string{"t:a new"}},
		"renewed channel":  {[]string{"a", "b"}, []string{"-a", "+a"}, []string{"t:a new"}},
	} {
		for _, durability := range []string{"memory", "disk"} {
			runInBubble(t, name+"/"+durability, func(t *testing.T) {
				a, late := pairWithBacklog(t, policy.Policy{"durability": durability}, c.channels...)
				a.change(t, c.steps...)
				time.Sleep(time.Second)
				late.put(t, "t", "new")
				syncRegistries(t, a, late)
				late.ApplyIntents()
				time.Sleep(stall)
				if got := late.lateLetters(); !slices.Equal(got, c.want) || !late.reportsLateLetters() {
					t.Fatalf("the letters are %q, want %q; reported: %v", got, c.want, late.reportsLateLetters())
				}
				sent, err := late.Withdraw(t.Context(), late.broker.FindTopic(policy.DefaultDeadLetters), nil, queue.Withdrawal{Back: true})
				if must(t, err); sent != len(c.want) || late.reportsLateLetters() {
					t.Errorf("%d are sent back; still reported: %v", sent, late.reportsLateLetters())
				}
			})
		}
	}
}

func TestDeleteInTimeMakesNoLettersWhateverTheClocksSay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pairWithBacklog(t, onDisk, "a")
		ahead := message.Message{ID: 1, Timestamp: time.Now().Add(time.Hour).UnixNano(), Body: "from a clock that is ahead"}
		must(t, b.receiveMoved(transfer.Batch{Topic: "t", Channel: "a", Drained: true, Messages: []message.Message{ahead}}).Err)
		a.neighbour.set(b)
		b.neighbour.set(a)
		a.change(t, "-")
		b.wantAfterStall(t)
	})
}

func TestSidecarHandsTheLettersOfALateDeleteOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, sidecar := newNode(t, 1), newNode(t, 2, func(o *Options) { o.Sidecar = true })
		sidecar.put(t, "t", "old")
		synctest.Wait()
		syncRegistries(t, a, sidecar)
		a.change(t, "-")
		time.Sleep(time.Second)
		sidecar.put(t, "t", "new")
		startDrainer(t, sidecar, a)
		syncRegistries(t, a, sidecar)
		sidecar.ApplyIntents()
		time.Sleep(stall)
		if here, there := sidecar.lateLetters(), a.lateLetters(); here != nil || !slices.Equal(there, []string{"t: new"}) {
			t.Errorf("the sidecar has %q, and the permanent node %q", here, there)
		}
	})
}
