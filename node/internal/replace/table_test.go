package replace

import (
	"runtime"
	"strconv"
	"testing"
)

func heapBytes() int {
	var s runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&s)
	return int(s.HeapAlloc)
}

// TestMemoryOfAnID checks idBytes through one doubling of the maps, and that a sweep gives the memory back.
func TestMemoryOfAnID(t *testing.T) {
	var ids table
	before := heapBytes()
	for n := 1; n <= 400_000; n++ {
		ids.add(digestOf(strconv.Itoa(n)), version{number: uint64(n)})
		if n < 200_000 || n%20_000 != 0 {
			continue
		}
		if each := (heapBytes() - before) / n; each > idBytes {
			t.Errorf("each of %d ids takes %d bytes, but the budget counts %d", n, each, idBytes)
		}
	}
	const kept = 100_000
	for i := range ids.shards {
		ids.sweep(&ids.shards[i], func(number uint64) bool { return number > kept })
	}
	if bytes := heapBytes() - before; ids.len != kept || bytes > kept*idBytes {
		t.Errorf("%d ids in %d bytes are left, want %d in at most %d", ids.len, bytes, kept, kept*idBytes)
	}
}
