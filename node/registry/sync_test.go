package registry

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// recordChunk returns a chunk of one record, as an owner would send it.
func recordChunk(kind byte, owner string, numbers []uint64, after string, entries ...keyedEntry) []byte {
	body := appendHead(nil, owner, numbers...)
	if kind == recordSnapshot {
		body = appendText(body, after)
	}
	for _, e := range entries {
		body = appendEntry(body, e.key, e.entry, 0)
	}
	return appendRecord([]byte{wireVersion}, kind, body)
}

func deltaChunk(owner string, generation, from, to uint64, entries ...keyedEntry) []byte {
	return recordChunk(recordDelta, owner, []uint64{generation, from, to}, "", entries...)
}

func snapshotChunk(owner string, generation, to uint64, entries ...keyedEntry) []byte {
	return recordChunk(recordSnapshot, owner, []uint64{generation, to, 1}, "", entries...)
}

func versionChunk(owner string, generation, version uint64) []byte {
	return recordChunk(recordVersion, owner, []uint64{generation, version}, "")
}

func liveEntry(version uint64, k string) keyedEntry {
	return keyedEntry{key: k, entry: entry{version: version, value: stamped{stamp: Stamp{version, id(7)}}.encode(id(7))}}
}

func deletedEntry(version uint64, k string) keyedEntry {
	return keyedEntry{key: k, entry: entry{version: version, deleted: true}}
}

func TestMergeAppliesOnlyNewerRecords(t *testing.T) {
	const gen = 5
	base := []keyedEntry{liveEntry(1, "t/a"), liveEntry(2, "t/b")} // all cases start with generation 5, version 2
	cases := map[string]struct {
		chunk   []byte
		version uint64
		gen     uint64
		topics  []string
		want    bool // Merge reports lacking
	}{
		"a delta that follows is applied": {deltaChunk(id(7), gen, 2, 3, liveEntry(3, "t/c")), 3, gen, []string{"a", "b", "c"}, false},
		"a delta that overlaps is applied": {
			deltaChunk(id(7), gen, 0, 3, liveEntry(1, "t/a"), liveEntry(3, "t/c")), 3, gen, []string{"a", "b", "c"}, false},
		"a delta that is known already is refused":      {deltaChunk(id(7), gen, 0, 2, deletedEntry(1, "t/a")), 2, gen, []string{"a", "b"}, false},
		"a delta beyond a gap is asked for":             {deltaChunk(id(7), gen, 3, 4, liveEntry(4, "t/d")), 2, gen, []string{"a", "b"}, true},
		"a delta of an older generation is refused":     {deltaChunk(id(7), gen-1, 2, 9, liveEntry(9, "t/x")), 2, gen, []string{"a", "b"}, false},
		"a delta of a newer generation asks for all":    {deltaChunk(id(7), gen+1, 0, 1, liveEntry(1, "t/x")), 2, gen, []string{"a", "b"}, true},
		"an announcement of a known version is ignored": {versionChunk(id(7), gen, 2), 2, gen, []string{"a", "b"}, false},
		"an announcement of a new version asks":         {versionChunk(id(7), gen, 3), 2, gen, []string{"a", "b"}, true},
		"an announcement of a new generation asks":      {versionChunk(id(7), gen+1, 1), 2, gen, []string{"a", "b"}, true},
		"an announcement of an old generation is stale": {versionChunk(id(7), gen-1, 100), 2, gen, []string{"a", "b"}, false},
		"a delete in a delta deletes":                   {deltaChunk(id(7), gen, 2, 3, deletedEntry(3, "t/a")), 3, gen, []string{"b"}, false},
		"a snapshot removes the entries that it omits":  {snapshotChunk(id(7), gen, 3, liveEntry(3, "t/c")), 3, gen, []string{"c"}, false},
		"a snapshot of an older version is refused":     {snapshotChunk(id(7), gen, 1, liveEntry(1, "t/x")), 2, gen, []string{"a", "b"}, false},
		"a snapshot of an older generation is refused":  {snapshotChunk(id(7), gen-1, 99, liveEntry(1, "t/x")), 2, gen, []string{"a", "b"}, false},
		"a snapshot of a newer generation replaces all": {snapshotChunk(id(7), gen+1, 1, liveEntry(1, "t/x")), 1, gen + 1, []string{"x"}, false},
		"a first part of a snapshot changes nothing yet": {
			recordChunk(recordSnapshot, id(7), []uint64{gen, 9, 0}, "", liveEntry(3, "t/c")), 2, gen, []string{"a", "b"}, false},
		"a last part without the first is asked for": {
			recordChunk(recordSnapshot, id(7), []uint64{gen, 9, 1}, "t/b", liveEntry(3, "t/c")), 2, gen, []string{"a", "b"}, true},
		"an unknown version of a chunk is skipped": {
			append([]byte{99}, deltaChunk(id(7), gen, 2, 3, liveEntry(3, "t/c"))[1:]...), 2, gen, []string{"a", "b"}, false},
		"an unknown record is skipped": {
			appendRecord(appendRecord([]byte{wireVersion}, 77, []byte("?")), recordVersion, versionChunk(id(7), gen, 2)[3:]),
			2, gen, []string{"a", "b"}, false},
		"an entry of an unknown kind is kept": {deltaChunk(id(7), gen, 2, 3, liveEntry(3, "Z/what")), 3, gen, []string{"a", "b"}, false},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := newTest(1)
			if _, err := r.Merge(deltaChunk(id(7), gen, 0, 2, base...)); err != nil {
				t.Fatal(err)
			}
			lacking, err := r.Merge(c.chunk)
			if err != nil {
				t.Fatal(err)
			}
			d := r.docs.all[id(7)]
			if d.version != c.version || d.generation != c.gen || lacking != c.want {
				t.Errorf("got %d/%d, lacking %v; want %d/%d, %v", d.generation, d.version, lacking, c.gen, c.version, c.want)
			}
			if got := r.Lookups.View().Topics(); !slices.Equal(got, c.topics) {
				t.Errorf("topics are %v", got)
			}
		})
	}
}

func TestSnapshotInParts(t *testing.T) {
	r := newTest(1)
	part := func(last uint64, after string, e ...keyedEntry) {
		if _, err := r.Merge(recordChunk(recordSnapshot, id(7), []uint64{2, 9, last}, after, e...)); err != nil {
			t.Fatal(err)
		}
	}
	part(0, "", liveEntry(5, "t/a"))
	part(0, "", liveEntry(5, "t/a")) // a second sender is a little behind the first
	part(0, "t/a", liveEntry(6, "t/b"))
	part(0, "t/a", liveEntry(6, "t/b"))
	if got := r.Lookups.View().Topics(); len(got) != 0 {
		t.Errorf("half a snapshot shows %v", got)
	}
	part(1, "t/b", liveEntry(9, "t/c"))
	if got := r.Lookups.View().Topics(); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("topics are %v", got)
	}
}

func TestLargeDocumentsComeInChunks(t *testing.T) {
	a, b := newTest(1), newTest(2)
	many := map[string]Topic{}
	for i := range 20000 {
		many[fmt.Sprintf("a.topic.with.quite.a.long.name.%06d", i)] = with("archive")
	}
	a.SetTopics(many)
	chunks := a.Answer(b.Missing(a.Digest()))
	for _, chunk := range chunks {
		if len(chunk) > maxChunk || len(chunks) < 2 {
			t.Fatalf("one of %d chunks has %d bytes", len(chunks), len(chunk))
		}
	}
	pull(t, b, a)             // deltas from 0
	b.Lookups.Channels("any") // forces a postponed rebuild of the view
	if got := len(b.Lookups.View().Topics()); got != len(many) {
		t.Errorf("%d topics came by delta", got)
	}
	a.refute(digestEntry{a.ID(), a.own.generation, a.own.version + 1})
	a.SetTopic("one.more", with())
	pull(t, b, a)             // a snapshot
	b.Lookups.Channels("any") // forces a postponed rebuild of the view
	if got := len(b.Lookups.View().Topics()); got != len(many)+1 {
		t.Errorf("%d topics came by snapshot", got)
	}
	pull(t, a, b)
	if a.Hash() != b.Hash() {
		t.Error("hashes differ")
	}
}

func TestNodeBehindTheFloorGetsASnapshot(t *testing.T) {
	a, b := newTest(1), newTest(2)
	a.SetTopic("stays", with())
	a.SetTopic("goes", with())
	pull(t, b, a)
	a.RemoveTopic("goes")
	for i := range maxRecent {
		name := fmt.Sprint("t", i)
		a.SetTopic(name, with())
		a.RemoveTopic(name)
	}
	if a.own.floor == 0 || len(a.own.recent) > maxRecent || len(a.own.entries) > maxRecent {
		t.Fatalf("floor %d, %d changes, %d entries", a.own.floor, len(a.own.recent), len(a.own.entries))
	}
	pull(t, b, a)
	if got := b.Lookups.View().Topics(); !slices.Equal(got, []string{"stays"}) {
		t.Errorf("topics are %v", got)
	}
	checkEntryCounts(t, a)
	checkEntryCounts(t, b)
	c := newTest(3) // from one that has itself only a snapshot
	pull(t, c, b)
	if c.docs.all[id(1)].version != a.own.version {
		t.Error("the copy of a copy is older")
	}
}

func TestNewerCopyOfOwnDocumentRaisesGeneration(t *testing.T) {
	r := newTest(1)
	r.SetTopic("mine", with())
	r.SetTopic("past", with())
	r.RemoveTopic("past")
	if lacking, _ := r.Merge(deltaChunk(id(1), 9, 0, 4, liveEntry(4, "t/forged"))); lacking {
		t.Error("a node asks others for its own document")
	}
	if r.own.generation != 10 {
		t.Fatalf("generation is %d, want 10", r.own.generation)
	}
	if got := r.Lookups.View().Topics(); !slices.Equal(got, []string{"mine"}) {
		t.Errorf("topics are %v", got)
	}
	r.Merge(versionChunk(id(1), 10, r.own.version+1)) // a clone with a higher version under the same generation
	if r.own.generation != 11 || r.hasClone() {
		t.Fatalf("generation is %d, contested %v", r.own.generation, r.hasClone())
	}
	r.Missing(appendHead([]byte{wireVersion}, id(1), 12, 1))
	if r.own.generation != 13 || !r.hasClone() {
		t.Fatalf("generation is %d, contested %v", r.own.generation, r.hasClone())
	}
	r.Merge(versionChunk(id(1), 20, 1))
	if r.own.generation != 13 {
		t.Error("two clones would raise their generations forever")
	}
}

// randomHistory lets one owner do random things and records all that it sends.
func randomHistory(rng *rand.Rand, n int) (*Registry, [][]byte) {
	peers := &fakeMembership{}
	r := New(Options{ID: id(n), Generation: 1}, peers)
	var sent [][]byte
	for range 20 + rng.IntN(40) {
		topic := fmt.Sprint("t", rng.IntN(6))
		switch rng.IntN(12) {
		case 0:
			r.RemoveTopic(topic)
		case 1:
			deleteTopic(r, topic)
		case 2:
			createChannel(r, topic, "made")
		case 3:
			pauseTopic(r, topic, rng.IntN(2) == 0)
		case 4:
			r.refute(digestEntry{r.ID(), r.own.generation, r.own.version + 1})
			r.refuted = nil
		case 5:
			r.SetNode(Node{Name: "n", BroadcastAddress: "a", TCPPort: 1 + rng.IntN(3)})
		default:
			r.SetTopic(topic, with(fmt.Sprint("c", rng.IntN(4))))
		}
		r.hints.at = 0 // no pause between broadcasts
		r.mu.Lock()
		r.commitAndUnlock()
		if rng.IntN(4) == 0 {
			sent = append(sent, r.Answer(appendHead([]byte{wireVersion}, id(n), r.own.generation, rng.Uint64N(r.own.version+1)))...)
			sent = append(sent, r.Answer(appendHead([]byte{wireVersion}, id(n), 0, 0))...)
		}
	}
	sent = append(sent, r.Answer(appendHead([]byte{wireVersion}, id(n), 0, 0))...)
	return r, append(sent, peers.takeBroadcasts()...)
}

// content returns a registry's entries of all owners but itself.
func content(r *Registry) map[string]string {
	all := map[string]string{}
	for owner, d := range r.docs.all {
		if d == r.own {
			continue
		}
		all[owner] = fmt.Sprint(d.generation, "/", d.version)
		for k, e := range d.entries {
			if !e.deleted {
				all[owner+" "+k] = fmt.Sprint(e.version, " ", e.value)
			}
		}
	}
	return all
}

func lookupAnswers(r *Registry) map[string]string {
	all := map[string]string{}
	for _, topic := range r.Lookups.View().Topics() {
		all[topic] = string(r.Lookups.View().Topic(topic).LookupJSON())
	}
	all["/nodes"] = string(r.Lookups.View().NodesJSON())
	return all
}

var seeds = flag.Int("seeds", 200, "random histories that are merged in random orders")

// short returns the second number with -short.
func short(full, quick int) int {
	if testing.Short() {
		return quick
	}
	return full
}

func TestAnyOrderLeadsToOneState(t *testing.T) {
	for seed := range short(*seeds, 50) {
		rng := rand.New(rand.NewPCG(uint64(seed), 1))
		var chunks [][]byte
		var owners []*Registry
		for n := range 3 {
			r, sent := randomHistory(rng, n)
			owners, chunks = append(owners, r), append(chunks, sent...)
		}
		var first *Registry
		for range 2 {
			r := New(Options{ID: id(50)}, &fakeMembership{})
			for i := range len(chunks) { // with repeats
				if _, err := r.Merge(chunks[rng.IntN(len(chunks))]); err != nil {
					t.Fatalf("seed %d, chunk %d: %v", seed, i, err)
				}
			}
			for _, o := range owners {
				pull(t, r, o)
				if d := r.docs.all[o.ID()]; d.version != o.own.version || d.generation != o.own.generation {
					t.Fatalf("seed %d: is at %d/%d", seed, d.generation, d.version)
				}
			}
			for k, e := range r.own.entries {
				t.Fatalf("seed %d: its own document has an entry: %s %v", seed, k, e)
			}
			if first == nil {
				first = r
				continue
			}
			if !maps.Equal(content(r), content(first)) || r.Hash() != first.Hash() {
				t.Fatalf("seed %d: states differ\n%v\n%v", seed, content(r), content(first))
			}
			if !maps.Equal(lookupAnswers(r), lookupAnswers(first)) {
				t.Fatalf("seed %d: views differ\n%v\n%v", seed, lookupAnswers(r), lookupAnswers(first))
			}
		}
	}
}

func TestVersionsNeverGoBack(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 3))
	_, chunks := randomHistory(rng, 1)
	r := New(Options{ID: id(50)}, &fakeMembership{})
	var generation, version uint64
	for range 5000 {
		r.Merge(chunks[rng.IntN(len(chunks))])
		d := r.docs.all[id(1)]
		if d == nil {
			continue
		}
		if d.behind(digestEntry{d.owner, generation, version}) {
			t.Fatalf("from %d/%d back to %d/%d", generation, version, d.generation, d.version)
		}
		generation, version = d.generation, d.version
	}
}

func TestExpiryIsSentAsRemainingTime(t *testing.T) {
	a, b, c := newTest(1), newTest(2), newTest(3)
	a.SetTopic("t", with())
	begin := time.Now()
	a.Lookups.TombstoneProducer("t", "10.0.0.1:4151")
	b.clock.started = b.clock.started.Add(-time.Hour) // clocks that have nothing in common
	pull(t, b, a)
	b.clock.started = b.clock.started.Add(-30 * time.Second) // it holds the tombstone that long
	pull(t, c, b)
	k := key(kindTombstone, "t", id(1))
	if left := c.docs.all[id(1)].entries[k].expires - c.clock.now(); left < 14*time.Second-time.Since(begin) || left > 15*time.Second {
		t.Errorf("%v are left, want about 15s", left)
	}
	b.mu.Lock()
	want := appendHead([]byte{wireVersion}, id(1), 0, 0)
	b.mu.Unlock()
	for _, chunk := range a.Answer(want) { // a second copy with more time left
		c.Merge(chunk)
	}
	if left := c.docs.all[id(1)].entries[k].expires - c.clock.now(); left > 15*time.Second {
		t.Errorf("a second copy prolonged it to %v", left)
	}
}
