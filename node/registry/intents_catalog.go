package registry

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unique"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// catalogOwner owns the catalog's intents where an owner is needed. No node has this id.
const catalogOwner = "ffffffffffffffffffffffffffffffff"

// catalogVersion is the first byte of each command, and of a snapshot of the catalog.
const catalogVersion = 1

// maxCatalogDeletes limits how many deletes are remembered; beyond it the oldest are forgotten. All nodes need the same limit.
const maxCatalogDeletes = 100_000

var (
	errCommand = errors.New("malformed catalog command")
	errCatalog = errors.New("malformed catalog")
)

// catalog holds the intents and policies that a mesh has agreed on by raft: all nodes that applied the same commands have the
// same one. Only its changes are gossiped (intents_echo.go). Its intents count like those of any document, the latest wins, so nothing has to be converted
// when a mesh starts or stops to use raft.
type catalog struct {
	// latest is the stamp of the last command that took effect. The next gets a later one, so that
	// stamps follow the order of Raft's log.
	latest Stamp

	// intents holds the creates, deletes and pauses of each topic.
	intents nameMap[committedIntents]

	// policies holds the latest policy of each pattern.
	policies map[string]stamped

	// deletes lists the deletes in the order of their commands, so that the oldest can be dropped
	// beyond maxCatalogDeletes. It includes those that a later one has replaced.
	deletes []Intent
}

func newCatalog() *catalog {
	return &catalog{policies: map[string]stamped{}}
}

// intentsOf returns the intents for a topic, sorted.
func (c *catalog) intentsOf(topic string) []Intent { return c.intents.get(topic).all() }

// has reports whether the catalog has an intent of the same kind and name, whatever its stamp.
func (c *catalog) has(i Intent) bool {
	_, found := c.intents.get(i.Topic).find(i.Kind, i.Channel)
	return found
}

// add adds an intent. It returns the intents that have changed: this one, and the old deletes that were dropped to stay
// within maxCatalogDeletes.
func (c *catalog) add(i Intent) []Intent {
	changed := []Intent{i}
	c.set(i.Topic, c.intents.get(i.Topic).with(i))
	if i.Kind != Delete {
		return changed
	}
	c.deletes = append(c.deletes, i)
	for len(c.deletes) > maxCatalogDeletes {
		oldest := c.deletes[0]
		c.deletes = c.deletes[1:]
		list := c.intents.get(oldest.Topic)
		if latest, _ := list.find(Delete, oldest.Channel); latest == oldest {
			c.set(oldest.Topic, list.without(oldest))
			changed = append(changed, oldest)
		}
	}
	return changed
}

func (c *catalog) set(topic string, list committedIntents) {
	if list.len() == 0 {
		c.intents.remove(topic)
	} else {
		c.intents.set(topic, list)
	}
}

// snapshot returns a copy, to be read while this one changes.
func (c *catalog) snapshot() *catalog {
	return &catalog{
		latest: c.latest, intents: c.intents,
		policies: maps.Clone(c.policies), deletes: c.deletes, // safe to share: only appended to and trimmed at the front
	}
}

// write encodes the catalog: a version byte, the stamp of the latest command, the number of entries and each as key and
// value, then the deletes in the same form. Equal catalogs give the same bytes.
func (c *catalog) write(w io.Writer) error {
	out := bufio.NewWriterSize(w, 1<<16)
	size := len(c.policies)
	for _, list := range c.intents.all() {
		size += list.len()
	}
	b := appendText([]byte{catalogVersion}, stamped{stamp: c.latest}.encode(catalogOwner))
	_, _ = out.Write(binary.AppendUvarint(b, uint64(size)))
	for _, pattern := range slices.Sorted(maps.Keys(c.policies)) {
		b = appendCatalogEntry(b[:0], key(kindPolicy, pattern), c.policies[pattern])
		_, _ = out.Write(b)
	}
	for _, list := range c.intents.all() {
		for _, i := range list.all() {
			b = appendCatalogEntry(b[:0], i.key(), i.value())
			_, _ = out.Write(b)
		}
	}
	_, _ = out.Write(binary.AppendUvarint(b[:0], uint64(len(c.deletes))))
	for _, i := range c.deletes {
		b = appendCatalogEntry(b[:0], i.key(), i.value())
		_, _ = out.Write(b)
	}
	return out.Flush()
}

func appendCatalogEntry(b []byte, k string, v stamped) []byte {
	return appendText(appendText(b, k), v.encode(catalogOwner))
}

// readCatalog decodes a snapshot of the catalog: the latest stamp, the intents and policies, and the list of deletes.
func readCatalog(from io.Reader) (*catalog, error) {
	b, err := io.ReadAll(from)
	if err != nil {
		return nil, fmt.Errorf("read catalog: %w", err)
	}
	in := reader{b: b}
	if in.octet() != catalogVersion {
		return nil, errCatalog
	}
	c := newCatalog()
	c.latest = decodeStamped(in.text(maxValue), catalogOwner).stamp
	intents := map[string]committedIntents{}
	for n := in.number(); n > 0 && !in.bad; n-- {
		switch s, v := in.catalogEntry(); {
		case s.isIntent():
			list := intents[s.topic]
			if _, twice := list.find(IntentKind(s.kind), s.channel); twice {
				return nil, errCatalog
			}
			list.insert(intentOf(s, v))
			intents[s.topic] = list
		case s.kind == kindPolicy:
			v.text = strings.Clone(v.text)
			c.policies[s.pattern] = v
		}
	}
	for n := in.number(); n > 0 && !in.bad; n-- {
		s, v := in.catalogEntry()
		in.bad = in.bad || s.kind != kindDelete
		c.deletes = append(c.deletes, intentOf(s, v))
	}
	if in.bad || len(in.b) > 0 || len(c.deletes) > maxCatalogDeletes {
		return nil, errCatalog
	}
	for topic, list := range intents {
		intents[topic] = committedIntents{slices.Clone(list.current), list.deleted} // without spare memory
	}
	c.intents = newNameMap(intents)
	return c, nil
}

// intern returns a shared copy of a name. There are few channel and node names, and each topic name occurs several times.
func intern(name string) string { return unique.Make(name).Value() }

// catalogEntry reads a key and its value. For a kind that this release does not know, it returns the zero subject.
func (in *reader) catalogEntry() (subject, stamped) {
	s, known := parseKey(in.text(maxKey))
	v := decodeStamped(in.text(maxValue), catalogOwner)
	if !known || !s.inCatalog() { // A later release wrote it. This one ignores such commands too.
		return subject{}, v
	}
	s.topic, s.channel, s.pattern = intern(s.topic), intern(s.channel), intern(s.pattern)
	v.stamp.Node = intern(v.stamp.Node)
	in.bad = in.bad || !validID(v.stamp.Node)
	return s, v
}

// inCatalog reports whether Raft can commit entries of this kind: creates, deletes, pauses and
// policies.
func (s subject) inCatalog() bool { return s.isIntent() || s.kind == kindPolicy }

// Proposal encodes a create, delete or pause as a Raft command, with a new logical timestamp. Deletes and pauses name
// this mesh, so that they do not apply in another that the node may join.
func (in *Intents) Proposal(i Intent) []byte {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	i.Stamp = in.r.nextStamp()
	if i.Kind != Create {
		i.mesh = in.r.index.mesh
	} else {
		i.At = in.dateChannel(i.Topic, i.Channel)
	}
	return appendCatalogEntry([]byte{catalogVersion}, i.key(), i.value())
}

// PolicyProposal returns the catalog command equivalent to SetPolicy, or nil if SetPolicy would return false.
func (in *Intents) PolicyProposal(pattern, text string) []byte {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	if !policyFits(pattern, text) {
		return nil
	}
	return appendCatalogEntry([]byte{catalogVersion}, key(kindPolicy, pattern), stamped{stamp: in.r.nextStamp(), text: text})
}

// decodeProposal parses a Raft command from Proposal or PolicyProposal into its key and value.
func decodeProposal(cmd []byte) (s subject, v stamped, err error) {
	r := reader{b: cmd}
	version := r.octet()
	s, ok := parseKey(r.text(maxKey))
	v = decodeStamped(r.text(maxValue), catalogOwner)
	if version != catalogVersion || r.bad || !ok || !s.inCatalog() || !validID(v.stamp.Node) || v.stamp.Counter >= maxNumber {
		return s, v, errCommand
	}
	return s, v, nil
}

// Catalog is the state machine that raft drives: the same commands in the same order make the same catalog.
type Catalog struct{ r *Registry }

// Catalog returns the state machine of this registry.
func (in *Intents) Catalog() Catalog { return Catalog{in.r} }

// Apply applies commands in order; all become visible at once. It returns no answers.
func (c Catalog) Apply(cmds ...[]byte) [][]byte {
	c.r.mu.Lock()
	defer c.r.commitAndUnlock()
	for _, cmd := range cmds {
		c.r.Intents.applyCommand(cmd)
	}
	return nil
}

// applyCommand applies one raft command to the catalog. All nodes ignore a malformed one alike. r.mu is held.
func (in *Intents) applyCommand(cmd []byte) {
	s, v, err := decodeProposal(cmd)
	c := in.r.index.catalog
	if err != nil || (s.kind == kindCreate && c.has(intentOf(s, v))) { // an existing create keeps its stamp
		return
	}
	v.stamp = later(v.stamp, Stamp{c.latest.Counter + 1, v.stamp.Node}) // stamps follow the order of commands
	c.latest = v.stamp
	in.r.observeStamp(v.stamp)
	if s.kind == kindPolicy {
		c.policies[s.pattern] = v
		in.r.Policies.adopt(s.pattern, v)
		return
	}
	if s.kind == kindCreate && s.channel != "" { // the topic outlives the channel
		in.addToCatalog(subject{kind: kindCreate, topic: s.topic}, stamped{stamp: v.stamp})
	}
	in.addToCatalog(s, v)
	in.suspect(s.topic, s.channel)
	if s.kind == kindDelete {
		in.r.noteUnsavedDelete()
		in.dropAhead(intentOf(s, v).key(), v.stamp)
	}
	if s.kind == kindDelete && s.channel == "" {
		in.r.index.topic(s.topic).deletedAt = in.r.clock.now() // for RecentlyDeleted
	}
}

// addToCatalog records a create, delete or pause that Raft has committed, unless it repeats a create. r.mu is held.
func (in *Intents) addToCatalog(s subject, v stamped) {
	i := intentOf(s, v)
	if (s.kind == kindCreate && in.r.index.catalog.has(i)) || seeded.Sometimes(seeded.SkipApply, 3) {
		return
	}
	for _, changed := range in.r.index.catalog.add(i) {
		in.r.index.intentsChanged(changed.Topic, changed.Channel)
	}
}

// Snapshot returns a function that writes the catalog of this moment.
func (c Catalog) Snapshot() func(io.Writer) error {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	return c.r.index.catalog.snapshot().write
}

// Restore replaces the catalog. A malformed one changes nothing.
func (c Catalog) Restore(from io.Reader) error {
	next, err := readCatalog(from)
	if err != nil {
		return err
	}
	r := c.r
	r.mu.Lock()
	defer r.commitAndUnlock()
	old := r.index.catalog
	r.index.catalog = next
	r.observeStamp(next.latest)
	r.Intents.dropAllAhead(r.Intents.ahead.entries) // a recovered group may never commit them
	r.noteUnsavedDelete()                           // the snapshot may contain new deletes
	for pattern, v := range next.policies {
		r.Policies.adopt(pattern, v)
	}
	for topic, list := range next.intents.all() {
		if all := list.all(); !slices.Equal(all, old.intentsOf(topic)) {
			r.index.intentsChanged(topic, "")
			for _, i := range all {
				r.Intents.suspect(topic, i.Channel)
			}
		}
	}
	for topic := range old.intents.all() {
		if next.intents.get(topic).len() == 0 {
			r.index.intentsChanged(topic, "")
		}
	}
	return nil
}
