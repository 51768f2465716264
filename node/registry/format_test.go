package registry

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
)

const storedOwner = "000102030405060708090a0b0c0d0e0f"

func TestDocumentsKeepTheirFormat(t *testing.T) {
	entries := []keyedEntry{
		{key(kindChannel, "t", "c"), entry{version: 1, value: "v"}},
		{key(kindName, "t"), entry{version: 2, value: "w", expires: time.Second}},
		{key(kindTopic, "t"), entry{version: 3, deleted: true}},
	}
	d := newDocument(storedOwner)
	d.generation = 7
	for _, e := range entries {
		d.set(e.key, e.entry)
	}
	var a answer
	d.deltas(0, 0, maxRecord, a.add)
	d.snapshot(0, maxRecord, a.add)
	const live = "00 01 05'c/t/c' 01'v'  02 02 03'k/t' e807 01'w'"
	chunk := wiretest.Bytes(t, a.chunks[0], "01  02 2d"+storedOwner+"07 00 03"+live+"01 03 03't/t'  03 28"+storedOwner+"07 03 01 00"+live)
	chunk = append(chunk, wiretest.Parse(t, "01 12"+storedOwner+"07 03  04 12"+storedOwner+"07 09")...)
	want := []record{
		{kind: recordDelta, digestEntry: digestEntry{storedOwner, 7, 3}, entries: entries},
		{kind: recordSnapshot, digestEntry: digestEntry{storedOwner, 7, 3}, last: true, entries: entries[:2]},
		{kind: recordVersion, digestEntry: digestEntry{storedOwner, 7, 3}},
		{kind: recordDead, digestEntry: digestEntry{storedOwner, 7, 9}},
	}
	if got, _, err := decodeChunk(chunk); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v (%v), want %+v", got, err, want)
	}
	if got := decodeDigest(wiretest.Parse(t, "01"+storedOwner+"07 03")); !slices.Equal(got, []digestEntry{d.digestEntry}) {
		t.Errorf("read the digest %+v, want %+v", got, d.digestEntry)
	}
	wiretest.Constants(t, map[uint64]uint64{0x0693adc42f050ed0: d.hash()})
}

func TestEntriesKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[byte]byte{
		'n': kindNode, 't': kindTopic, 'c': kindChannel, 'g': kindNsqd, 'r': kindNsqdTopic, 'h': kindNsqdChannel, 'k': kindName,
		'x': kindTombstone, 'm': kindCreate, 'd': kindDelete, 'p': kindPause, 'q': kindPolicy, 'z': kindDeclined, 'f': kindDeparture, 'b': kindRetirement,
	})
	wiretest.Constants(t, map[byte]byte{1: flagSet, 2: flagForeign, 4: flagShared})
	wiretest.Constants(t, map[NoteKind]NoteKind{"v": CatalogNote, "j": JournalNote, "a": AbilityNote, "g": GuardNote, "e": ReplicatedNote})
	wiretest.Constants(t, map[NodeIDOrigin]NodeIDOrigin{0: NoNodeID, 1: ChosenNodeID, 2: GivenNodeID})

	const texts = "01'h' 01'b' 01'v' 01'z' 01'r'"
	n := Node{
		Name: "n", Hostname: "h", BroadcastAddress: "b", Version: "v", Zone: "z", Region: "r",
		TCPPort: 1, HTTPPort: 2, LookupTCPPort: 3, LookupHTTPPort: 4, NodeIDOrigin: GivenNodeID, NodeID: 5, Relays: true,
	}
	if got := decodeNode(wiretest.Bytes(t, n.encode(), "01'n'"+texts+"02 04 06 08 00 02 0a 01")); got != n {
		t.Errorf("read %+v, want %+v", got, n)
	}
	p := n.Producer()
	if got, silent := decodeNsqd(wiretest.Bytes(t, encodeNsqd(p, true), "03'b:1'"+texts+"02 04 01")); got != p || !silent {
		t.Errorf("read %+v and silent=%v, want %+v and true", got, silent, p)
	}
	x := tombstone{generation: 7, stamp: Stamp{Counter: 5, Node: storedOwner}}
	if got := decodeTombstone(wiretest.Bytes(t, x.encode(storedOwner), "07 00 05"), storedOwner); got != x {
		t.Errorf("read %+v, want %+v", got, x)
	}
}

func TestCatalogsKeepTheirFormat(t *testing.T) {
	const (
		storedDelete = "05'd/t/c' 12 03 05" + storedOwner
		storedPolicy = "03'q/*' 14 02 05" + storedOwner + "'{}'"
	)
	i := Intent{Kind: Delete, ByNsqd: true, Topic: "t", Channel: "c", Stamp: Stamp{Counter: 5, Node: storedOwner}}
	if s, v, err := decodeProposal(wiretest.Parse(t, "01"+storedDelete)); err != nil || intentOf(s, v) != i {
		t.Errorf("read the command %+v (%v), want %+v", intentOf(s, v), err, i)
	}
	c := newCatalog()
	c.add(i)
	c.latest, c.policies["*"] = i.Stamp, stamped{stamp: i.Stamp, text: "{}"}
	var out bytes.Buffer
	_ = c.write(&out) // a buffer cannot fail
	stored := wiretest.Bytes(t, out.Bytes(), "01 12 02 05"+storedOwner+"02"+storedPolicy+storedDelete+"01"+storedDelete)
	if got, err := readCatalog(bytes.NewReader(stored)); err != nil || !got.has(i) || got.policies["*"] != c.policies["*"] {
		t.Errorf("read %+v (%v), want %+v", got, err, c)
	}
}
