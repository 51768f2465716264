package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// history records the clients' requests and answers, in a form that porcupine checks.
type history struct {
	mu    sync.Mutex
	ops   []porcupine.Operation
	ids   int
	stale bool // reads do not ask the leader, which is not linearizable
}

type clientRequest struct {
	op, name string
	id       int
}

// nameState is the state of a name in an answer. For a change, it is the state before.
type nameState struct {
	Is, Paused bool
	unknown    bool // no answer arrived
}

var operations = []string{"create", "create", "delete", "pause", "resume", "read", "read"}

func (h *history) add(o porcupine.Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, o)
}

func (h *history) nextID() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ids++
	return h.ids
}

// nameModel is the model: a name is there or not, and paused or not.
var nameModel = porcupine.Model{
	Partition: func(all []porcupine.Operation) [][]porcupine.Operation {
		byName := map[string][]porcupine.Operation{}
		for _, o := range all {
			name := o.Input.(clientRequest).name
			byName[name] = append(byName[name], o)
		}
		var parts [][]porcupine.Operation
		for _, p := range byName {
			parts = append(parts, p)
		}
		return parts
	},
	Init: func() any { return nameState{} },
	Step: func(state, input, output any) (bool, any) {
		is, in, out := state.(nameState), input.(clientRequest), output.(nameState)
		next := is
		switch in.op {
		case "create":
			next.Is = true
		case "delete":
			next = nameState{}
		case "pause", "resume":
			next.Paused = in.op == "pause"
		}
		return out.unknown || out == is, next
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprint(input, output) },
}

// client sends random requests to random nodes until done is closed, sometimes several at once, so that they share an entry.
func (s *sim) client(who int, rng *rand.Rand, h *history, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(time.Duration(rng.IntN(400)) * time.Millisecond):
		}
		up := s.running()
		if len(up) == 0 {
			continue
		}
		n := up[rng.IntN(len(up))]
		var all sync.WaitGroup
		for range 1 + rng.IntN(2)*rng.IntN(4) {
			in := clientRequest{operations[rng.IntN(len(operations))], fmt.Sprintf("t%d", rng.IntN(4)), h.nextID()}
			all.Go(func() { h.ask(who, n, in) })
		}
		all.Wait()
	}
}

// ask sends a request to a node and records it with its answer.
func (h *history) ask(who int, n *simNode, in clientRequest) {
	begin := time.Now().UnixNano()
	out, err := n.request(in, h.stale)
	end := time.Now().UnixNano()
	if err != nil {
		if !errors.Is(err, ErrNoQuorum) {
			n.sim.t.Errorf("%v on %s: %v", in, n.name, err)
		}
		if in.op == "read" {
			return
		}
		out, end = nameState{unknown: true}, time.Unix(1<<32, 0).UnixNano() // it may happen any time later
	} else if in.op != "read" && !n.sim.truth.applied(in.id) {
		n.sim.t.Errorf("%v was acknowledged by %s and never applied", in, n.name)
	}
	h.add(porcupine.Operation{ClientId: who, Input: in, Call: begin, Output: out, Return: end})
}

func (n *simNode) request(in clientRequest, stale bool) (out nameState, err error) {
	n.sim.mu.Lock()
	st, l := n.Store, n.ledger
	n.sim.mu.Unlock()
	if in.op == "read" {
		if !stale {
			err = st.ReadBarrier(context.Background())
		}
		return l.lookup(in.name), err
	}
	answer, err := st.Apply(context.Background(), l.command(in.id, in.op, in.name))
	if err == nil {
		err = json.Unmarshal(answer, &out)
	}
	return out, err
}

// linearizable fails the test unless some order of all operations explains every answer.
func (s *sim) linearizable(h *history) {
	s.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if result := porcupine.CheckOperationsTimeout(nameModel, h.ops, time.Minute); result != porcupine.Ok {
		s.t.Errorf("the history of %d operations is not linearizable: %v", len(h.ops), result)
	}
}
