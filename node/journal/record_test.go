package journal

import (
	"encoding/binary"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// FuzzReplay replays any entry: a damaged or foreign one may return an error, but must never panic.
func FuzzReplay(f *testing.F) {
	publish := appendRecord([]byte{entryFormat}, kindPublish, func(b []byte) []byte {
		return appendMessages(message.AppendText(b, "t"), batch("one", "two"))
	})
	f.Add(publish)
	f.Add(appendRecord(publish, kindCursor, func(b []byte) []byte {
		b = binary.AppendUvarint(append(message.AppendText(message.AppendText(b, "t"), "c"), 1), 2)
		return appendUnfinished(appendNumbers(b, []uint64{1}), []*unfinished{{number: 1, attempts: 3, due: 9}})
	}))
	f.Add(appendRecord([]byte{entryFormat}, kindOpen, func(b []byte) []byte { return appendBool(message.AppendText(b, "t"), true) }))
	f.Fuzz(func(t *testing.T, entry []byte) {
		j := &Journal{topics: map[string]*Topic{}, toFree: map[*Topic]bool{}, files: map[uint64]*dataFile{}}
		if forEachRecord(entry, j.replay) != nil {
			return
		}
		for _, topic := range j.topics {
			topic.finishRestore()
			topic.free()
		}
	})
}
