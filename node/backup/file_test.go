package backup

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

var writeExample = flag.Bool("write-example", false, "write the example of a new format")

// The example has every field of the format.
var (
	exampleHead    = Head{Format: 1, Began: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
	exampleBatches = []Batch{
		{"orders", []Record{
			{ID: 0x18a3f00c5d000001, Timestamp: 1767323000e9, Body: "finished", Retained: true},
			{ID: 0x18a3f00c5d000002, Timestamp: 1767323001e9, Body: "\x00\xff", Retained: true, Source: 2,
				Channels: []Pending{{"audit", Progress{}}, {"billing", Progress{3, 1767326600e9}}}},
		}},
		{"dead", []Record{{
			ID: 0x18a3f00c5d000003, Timestamp: 1767323002e9, Body: "failed", Progress: Progress{1, 1767326601e9}, Waiting: true,
			Letter: &Letter{Topic: "orders", Channel: "billing", Original: 0x18a3f00c5c000009, Attempts: 5,
				Published: 1767322000e9, Died: 1767323002e9, TimedOut: true},
		}}},
	}
	exampleCatalog = Catalog{
		Ended: exampleHead.Began.Add(time.Second), Nodes: 3, Moved: true, Gaps: []string{"node3 is down"},
		Policies: []policy.Rule{{Pattern: "orders", Policy: policy.Policy{"replicas": "3", "retain": "24h"}, Source: policy.Mesh}},
		Topics: []Topic{
			{Name: "dead", Paused: true, Channels: []Channel{}},
			{Name: "orders", Channels: []Channel{{"audit", true}, {"billing", false}}, InMemory: 7},
		},
	}
)

func exampleFile(t testing.TB, head Head) []byte {
	var file bytes.Buffer
	w, err := newWriter(&file, head)
	for _, b := range exampleBatches {
		err = errors.Join(err, w.write(kindBatch, b.Append))
	}
	if err := errors.Join(err, w.writeJSON(kindCatalog, exampleCatalog)); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// Backups that users have must stay readable, so the stored file is never written again.
func TestStoredBackupIsRead(t *testing.T) {
	const path = "testdata/format-1.backup"
	if *writeExample {
		if err := os.WriteFile(path, exampleFile(t, exampleHead), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, file := range map[string][]byte{"stored": stored, "written now": exampleFile(t, exampleHead)} {
		var batches []Batch
		head, catalog, err := Read(bytes.NewReader(file), func(b Batch) error { batches = append(batches, b); return nil })
		if err != nil || head != exampleHead || !reflect.DeepEqual(batches, exampleBatches) || !reflect.DeepEqual(catalog, exampleCatalog) {
			t.Errorf("%s: got %+v, %+v, %+v, %v", name, head, batches, catalog, err)
		}
	}
}

func TestNoChangedFileLooksWhole(t *testing.T) {
	file := exampleFile(t, exampleHead)
	refused := func(what string, changed []byte, wanted ...error) {
		t.Helper()
		if _, err := Verify(bytes.NewReader(changed)); !slices.ContainsFunc(wanted, func(want error) bool { return errors.Is(err, want) }) {
			t.Fatalf("%s: got %v, want one of %v", what, err, wanted)
		}
	}
	for i := range file {
		refused("cut off", file[:i], ErrCutOff)
		for bit := range 8 {
			flipped := slices.Clone(file)
			flipped[i] ^= 1 << bit
			refused("a flipped bit", flipped, ErrDamaged, ErrCutOff, ErrNotABackup)
		}
	}
	payload := exampleBatches[0].Append(nil)
	at := bytes.Index(file, payload)
	refused("a missing frame", slices.Concat(file[:at-frameHead], file[at+len(payload)+4:]), ErrDamaged)
	refused("two backups", slices.Concat(file, file), ErrDamaged)
	refused("another file", []byte("{}\n"), ErrNotABackup)
	refused("a later format", exampleFile(t, Head{Format: format + 1}), ErrNewer)
}

// FuzzRead gives the parts of a file any payload, with a right checksum.
func FuzzRead(f *testing.F) {
	for _, b := range exampleBatches {
		f.Add(b.Append(nil), []byte(`{"topics":[{"name":"orders"}]}`))
	}
	f.Add(exampleFile(f, exampleHead), []byte("null"))
	f.Fuzz(func(t *testing.T, batch, catalog []byte) {
		_, _ = Verify(bytes.NewReader(batch))
		var file bytes.Buffer
		w, _ := newWriter(&file, exampleHead)
		_ = w.write(kindBatch, func(b []byte) []byte { return append(b, batch...) })
		_ = w.write(kindCatalog, func(b []byte) []byte { return append(b, catalog...) })
		if s, err := Verify(&file); err == nil {
			newPlan(&s.Catalog, &survey{nodes: []surveyed{{Member{Name: "node1"}, &State{}}}})
		}
		if first, err := DecodeBatch(batch); err == nil {
			if second, err := DecodeBatch(first.Append(nil)); err != nil || !reflect.DeepEqual(first, second) {
				t.Errorf("%+v is read back as %+v, %v", first, second, err)
			}
		}
	})
}
