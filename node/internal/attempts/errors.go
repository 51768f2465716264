package attempts

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"time"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/clientname"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

const (
	// maxErrors is the number of different errors that a channel lists.
	maxErrors = 10

	// maxCounted is the number that it counts, so that an error which returns to the list has its true
	// count. Each failure searches them all.
	maxCounted = 100
)

// Failures returns the latest different failures that have a ListedAs, the newest first. It holds no
// lock while it reads them. r may be nil.
func (r *Records) Failures(now int64) api.Failures {
	all := api.Failures{Errors: []api.Failure{}}
	if r == nil {
		return all
	}
	r.log.mu.Lock()
	latest := r.series[failures].forgottenErrors.clone()
	var blocks []block
	for b := r.series[failures].oldest; b != nil; b = b.next {
		blocks = append(blocks, *b)
	}
	r.log.mu.Unlock()

	for i := range blocks {
		latest.addAll(&blocks[i])
	}
	for _, e := range slices.Backward(latest) {
		t := api.FailureTally{ByConnection: e.workers.byName, Failure: api.Failure{
			Worker: e.Worker, Reason: e.ListedAs, Error: e.Error, Count: e.count,
			ID: cmp.Or(e.Alias, e.last.id).String(), Attempt: int(e.last.attempt),
			AgoMs:       time.Duration(max(now-e.last.ended, 0)).Milliseconds(),
			Connections: max(e.workers.atLeast, len(e.workers.byName)), MoreWorkers: e.workers.atLeast > 0,
		}}
		all.Tallies = append(all.Tallies, t)
		if len(all.Errors) < maxErrors {
			all.Errors = append(all.Errors, t.Failure)
		}
	}
	return all
}

var kindSeed = maphash.MakeSeed()

// kindOf returns the same number for the same error about different jobs.
func kindOf(text string) uint64 { return maphash.String(kindSeed, errtext.WithoutIDs(text)) }

// errorList holds up to maxCounted different errors, the newest last. Repetitions are counted, so that
// a frequent error does not push out a rare one.
type errorList []*repeatedError

// repeatedError is an error that has happened count times. label and last describe the last time.
type repeatedError struct {
	label
	last    entry
	count   int64
	workers workerCounts
}

func (l *label) isLike(other *repeatedError) bool {
	return l.kind == other.kind && l.ListedAs == other.ListedAs
}

func (list errorList) clone() errorList {
	copied := make(errorList, len(list))
	for i, e := range list {
		copied[i] = new(*e)
		copied[i].workers.byName = maps.Clone(e.workers.byName)
	}
	return copied
}

// addAll adds the errors among the records of a block.
func (list *errorList) addAll(b *block) {
	if !slices.ContainsFunc(b.labels, func(l label) bool { return l.ListedAs != "" }) {
		return
	}
	var workers [maxLabels]string
	for i := range b.labels {
		workers[i] = clientname.ConnectionName(b.labels[i].Worker)
	}
	for _, e := range b.entries {
		if l := &b.labels[e.label]; l.ListedAs != "" {
			row := list.makeNewest(l)
			row.label, row.last = *l, e
			row.count++
			row.workers.add(workers[e.label], 1)
		}
	}
}

// makeNewest moves the error that is like l to the end, or adds an empty one there, and returns it.
func (list *errorList) makeNewest(l *label) *repeatedError {
	if i := slices.IndexFunc(*list, l.isLike); i >= 0 {
		row := (*list)[i]
		*list = append(slices.Delete(*list, i, i+1), row)
		return row
	}
	if len(*list) == maxCounted {
		*list = list.withoutRarest()
	}
	row := new(repeatedError)
	*list = append(*list, row)
	return row
}

// withoutRarest removes the rarest error of the older half. So errors that happen once neither reset
// the count of a frequent one, nor are lost before anybody could see them.
func (list errorList) withoutRarest() errorList {
	rarest := 0
	for i, e := range list[:len(list)/2] {
		if e.count < list[rarest].count {
			rarest = i
		}
	}
	return slices.Delete(list, rarest, rarest+1)
}

// fewWorkers is the number of workers whose names take less memory than their error.
const fewWorkers = 4

// shrunk frees some memory of a list that is not empty. The names of workers go before any count does.
func (list errorList) shrunk() errorList {
	widest := slices.MaxFunc(list, func(a, b *repeatedError) int { return cmp.Compare(len(a.workers.byName), len(b.workers.byName)) })
	if len(widest.workers.byName) > fewWorkers {
		widest.workers.forgetHalf()
		return list
	}
	return slices.Clone(list.withoutRarest()) // the copy has no spare room
}

func (list errorList) bytes() int {
	n := cap(list) * int(unsafe.Sizeof(list[0]))
	for _, e := range list {
		n += int(unsafe.Sizeof(*e)) + e.textBytes() + e.workers.bytes()
	}
	return n
}
