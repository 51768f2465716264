package attempts

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// maxWorkers is the number of connections that one error tells apart.
	maxWorkers = 1000

	// mapBytes and workerBytes estimate the memory of an empty map, and of an entry without its name.
	mapBytes    = 256
	workerBytes = 48
)

// workerCounts says how often each connection has had an error. The zero value is ready for use.
type workerCounts struct {
	byName map[string]int64

	// nameBytes is the length of all keys of byName.
	nameBytes int

	// atLeast is the most workers that byName had before it forgot some. It is 0 while it has all.
	atLeast int
}

func (w *workerCounts) add(name string, count int64) {
	if w.byName == nil {
		w.byName = map[string]int64{}
	}
	if w.byName[name] == 0 {
		if len(w.byName) == maxWorkers {
			w.forgetHalf()
		}
		w.nameBytes += len(name)
	}
	w.byName[name] += count
}

// forgetHalf keeps the workers that have failed most, so that a broken one still stands out.
func (w *workerCounts) forgetHalf() {
	old := w.byName
	names := slices.SortedFunc(maps.Keys(old), func(a, b string) int { return cmp.Or(cmp.Compare(old[b], old[a]), cmp.Compare(a, b)) })
	*w = workerCounts{atLeast: max(w.atLeast, len(old))} // a new map, because none ever shrinks
	for _, name := range names[:len(names)/2] {
		w.add(name, old[name])
	}
}

func (w *workerCounts) bytes() int { return mapBytes + len(w.byName)*workerBytes + w.nameBytes }
