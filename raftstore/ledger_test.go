package raftstore

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/registry"
)

// ledger is a machine that creates, deletes and pauses topics, in the real catalog and in a simple model.
// It checks every command against the order that the other nodes applied.
type ledger struct {
	truth   *truth
	mu      sync.Mutex
	state   ledgerState
	catalog *registry.Registry
	broken  func(*ledger, *ledgerCommand) // set by tests of the simulation itself; nil breaks nothing
}

type ledgerState struct {
	At      uint64 // how many commands there were
	Names   map[string]modelName
	Catalog []byte // only in snapshots
}

// modelName is the state of a name.
type modelName struct {
	Created uint64 // number of the command that created it, 0 if it is not there
	Paused  bool
}

type ledgerCommand struct {
	ID       int
	Op       string
	Name     string
	Proposal []byte // for the catalog
}

func newLedger(t *truth) *ledger {
	return &ledger{
		truth: t, state: ledgerState{Names: map[string]modelName{}},
		catalog: registry.New(registry.Options{ID: newID(), Generation: 1}, nil),
	}
}

// command returns an encoded command for the group.
func (l *ledger) command(id int, op, name string) []byte {
	kind := map[string]registry.IntentKind{"create": registry.Create, "delete": registry.Delete, "pause": registry.Pause, "resume": registry.Pause}[op]
	cmd, _ := json.Marshal(ledgerCommand{id, op, name, l.catalog.Intents.Proposal(registry.Intent{Kind: kind, Topic: name, Paused: op == "pause"})})
	return cmd
}

// Apply answers each command with the previous state of its name.
func (l *ledger) Apply(cmds ...[]byte) (answers [][]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var proposals [][]byte
	for _, cmd := range cmds {
		answer, proposal := l.apply(cmd)
		answers, proposals = append(answers, answer), append(proposals, proposal)
	}
	l.catalog.Intents.Catalog().Apply(proposals...)
	return answers
}

func (l *ledger) apply(cmd []byte) (answer, proposal []byte) {
	var c ledgerCommand
	if err := json.Unmarshal(cmd, &c); err != nil {
		return []byte("bad"), nil
	}
	l.state.At++
	l.truth.check(l.state.At, cmd, c)
	if l.broken != nil {
		l.broken(l, &c)
	}
	was := l.state.Names[c.Name]
	l.state.Names[c.Name] = was.after(c.Op, l.state.At)
	answer, _ = json.Marshal(nameState{Is: was.Created > 0, Paused: was.Paused})
	return answer, c.Proposal
}

func (h modelName) after(op string, index uint64) modelName {
	switch op {
	case "create":
		if h.Created == 0 {
			h.Created = index
		}
	case "delete":
		h = modelName{}
	default:
		h.Paused = op == "pause"
	}
	return h
}

// lookup returns this node's local state of a name.
func (l *ledger) lookup(name string) nameState {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.state.Names[name]
	is, paused := l.catalog.Lookups.View().Topic(name) != nil, false
	for _, i := range l.catalog.Intents.IntentsOf(name) {
		paused = paused || (i.Kind == registry.Pause && i.Paused)
	}
	if is != (h.Created > 0) || paused != h.Paused {
		l.truth.t.Errorf("%s at %d: the catalog has %v, paused %v; it should have %+v", name, l.state.At, is, paused, h)
	}
	return nameState{Is: is, Paused: paused}
}

func (l *ledger) has(name string) bool { return l.lookup(name).Is }

func (l *ledger) dump() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var b bytes.Buffer
	_ = l.catalog.Intents.Catalog().Snapshot()(&b) // into memory
	s := l.state
	s.Catalog = b.Bytes()
	text, _ := json.Marshal(s)
	return string(text)
}

func (l *ledger) Snapshot() func(io.Writer) error {
	text := l.dump()
	return func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
}

func (l *ledger) Restore(r io.Reader) error {
	var s ledgerState
	if err := json.NewDecoder(r).Decode(&s); err != nil {
		return fmt.Errorf("restore a ledger: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.At < l.state.At {
		l.truth.t.Errorf("a node that runs went back from %d to %d", l.state.At, s.At)
	}
	if err := l.catalog.Intents.Catalog().Restore(bytes.NewReader(s.Catalog)); err != nil {
		return err
	}
	if s.Names == nil { // as a fuzzer may have it
		s.Names = map[string]modelName{}
	}
	s.Catalog = nil
	l.state = s
	return nil
}

// truth is the order of all commands, as the first node to apply each saw it.
type truth struct {
	t    testing.TB
	mu   sync.Mutex
	cmds map[uint64]string
	done map[int]uint64 // id of the command to its place
}

func newTruth(t testing.TB) *truth {
	return &truth{t: t, cmds: map[uint64]string{}, done: map[int]uint64{}}
}

func (t *truth) check(place uint64, cmd []byte, c ledgerCommand) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if was, known := t.cmds[place]; known && was != string(cmd) {
		t.t.Errorf("command %d is %s on one node and %s on another", place, was, cmd)
	}
	if was, known := t.done[c.ID]; known && was != place {
		t.t.Errorf("command %d was applied as number %d and again as %d", c.ID, was, place)
	}
	t.cmds[place], t.done[c.ID] = string(cmd), place
}

func (t *truth) applied(id int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.done[id]
	return ok
}

// replay returns a ledger that applied all commands in order and was never stopped or restored.
func (t *truth) replay() *ledger {
	t.mu.Lock()
	cmds := maps.Clone(t.cmds)
	t.mu.Unlock()
	l := newLedger(t)
	for _, place := range slices.Sorted(maps.Keys(cmds)) {
		l.Apply([]byte(cmds[place]))
	}
	return l
}
