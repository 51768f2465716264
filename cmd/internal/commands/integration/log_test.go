package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func recordsOf(t *testing.T, file []byte) (all []backup.Record) {
	t.Helper()
	if _, _, err := backup.Read(bytes.NewReader(file), func(b backup.Batch) error { all = append(all, b.Records...); return nil }); err != nil {
		t.Fatal(err)
	}
	return all
}

// unevenRecords returns retained messages of which channel a needs most, b half and c none.
func unevenRecords(n int) (all []backup.Record) {
	random, now := rand.New(rand.NewPCG(1, 2)), time.Now().UnixNano()
	for i := range n {
		r := backup.Record{ID: message.ID(i + 1), Timestamp: now + int64(i), Body: fmt.Sprint(i), Retained: true}
		if random.IntN(10) > 0 {
			r.Channels = append(r.Channels, backup.Pending{Channel: "a"})
		}
		if random.IntN(2) > 0 {
			r.Channels = append(r.Channels, backup.Pending{Channel: "b", Progress: backup.Progress{Attempts: uint16(random.IntN(3))}})
		}
		all = append(all, r)
	}
	return all
}

func TestUnevenChannelsShareOneLog(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]string{"open": `{"retain":"1h"}`, "paused": `{"retain":"1h"}`, "keys": `{"retain":"1h","key":"topic"}`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, want := startMesh(t, 1), unevenRecords(60)
			m.create("orders", settings, "a", "b", "c")
			if name == "paused" {
				m.post(0, "/topic/pause?topic=orders", "")
			}
			for i := 0; i < len(want); i += 4 {
				batch := backup.Batch{Topic: "orders", Records: want[i : i+4]}
				m.post(0, "/restore?log=true", string(batch.Append(nil)))
			}
			restored := startMesh(t, 1)
			if _, err := restored.restore(t.Context(), m.take(), false); err != nil {
				t.Fatal(err)
			}
			restored.nodes[0].Restart()
			if got := recordsOf(t, restored.take()); !reflect.DeepEqual(got, want) {
				t.Fatalf("got  %v\nwant %v", got, want)
			}
			var all, ofA []string
			for _, r := range want {
				all = append(all, r.Body)
				if len(r.Channels) > 0 && r.Channels[0].Channel == "a" {
					ofA = append(ofA, r.Body)
				}
			}
			for _, one := range []*mesh{m, restored} {
				one.expect("orders", "a", ofA...)
				one.post(0, "/channel/replay?topic=orders&channel=b&from=start", "")
				if depth := one.stats(0, "orders").Channels[1].Depth; int(depth) != len(all) {
					t.Errorf("a replay of %d messages leaves a depth of %d", len(all), depth)
				}
				one.expect("orders", "b", all...)
			}
		})
	}
}

func TestReleasedMessageStaysReleased(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]string{"plain": `{"durability":"fsync"}`, "keys": `{"key":"topic"}`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startMesh(t, 1)
			m.create("orders", settings, "a", "b")
			m.post(0, "/pub?topic=orders&defer=3000000", "late")
			m.post(0, fmt.Sprintf("/channel/release?topic=orders&channel=a&id=%016x", uint64(recordsOf(t, m.take())[0].ID)), "")
			restored := startMesh(t, 1)
			if _, err := restored.restore(t.Context(), m.take(), false); err != nil {
				t.Fatal(err)
			}
			if r := recordsOf(t, restored.take())[0]; r.Channels[1].Due < time.Now().UnixNano() {
				t.Errorf("the other channel has lost its delay: %+v", r)
			}
			restored.expect("orders", "a", "late")
		})
	}
}
