package attempts

import (
	"cmp"
	"hash/maphash"
	"slices"
	"time"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

// maxErrors is the number of different errors that a channel lists. Each failure searches them all,
// so more cost time; fewer hide rare errors.
const maxErrors = 10

// Errors returns the latest different failures that have a ListedAs, the newest first. It holds no
// lock while it reads them. r may be nil.
func (r *Records) Errors(now int64) []api.Failure {
	if r == nil {
		return []api.Failure{}
	}
	r.log.mu.Lock()
	latest := slices.Clone(r.series[failures].forgottenErrors)
	var blocks []block
	for b := r.series[failures].oldest; b != nil; b = b.next {
		blocks = append(blocks, *b)
	}
	r.log.mu.Unlock()

	for i := range blocks {
		latest.addAll(&blocks[i])
	}
	all := make([]api.Failure, 0, len(latest))
	for _, e := range slices.Backward(latest) {
		all = append(all, api.Failure{
			Worker: e.Worker, Reason: e.ListedAs, Error: e.Error, Count: e.count,
			ID: cmp.Or(e.Alias, e.last.id).String(), Attempt: int(e.last.attempt),
			AgoMs: time.Duration(max(now-e.last.ended, 0)).Milliseconds(),
		})
	}
	return all
}

var kindSeed = maphash.MakeSeed()

// kindOf returns the same number for the same error about different jobs.
func kindOf(text string) uint64 { return maphash.String(kindSeed, plaintext.WithoutIDs(text)) }

// errorList holds up to maxErrors different errors, the newest last. Repetitions are counted, so that
// a frequent error does not push out a rare one.
type errorList []repeatedError

// repeatedError is an error that one worker has had count times. label and last describe the last time.
type repeatedError struct {
	label
	last  entry
	count int64
}

func (l *label) isLike(other repeatedError) bool {
	return l.kind == other.kind && l.ListedAs == other.ListedAs
}

// addAll adds the errors among the records of a block.
func (list *errorList) addAll(b *block) {
	if !slices.ContainsFunc(b.labels, func(l label) bool { return l.ListedAs != "" }) {
		return
	}
	for _, e := range b.entries {
		if l := &b.labels[e.label]; l.ListedAs != "" {
			*list = list.with(l, e)
		}
	}
}

func (list errorList) with(l *label, e entry) errorList {
	count := int64(1)
	if i := slices.IndexFunc(list, func(old repeatedError) bool { return l.isLike(old) && l.Worker == old.Worker }); i >= 0 {
		count += list[i].count
		list = slices.Delete(list, i, i+1)
	}
	list = append(list, repeatedError{*l, e, count})
	if len(list) > maxErrors {
		return list.withoutMostRedundant()
	}
	return list
}

// withoutMostRedundant removes the oldest error that another worker has had since, or else the oldest.
func (list errorList) withoutMostRedundant() errorList {
	for i := range list {
		if slices.ContainsFunc(list[i+1:], list[i].isLike) {
			return slices.Delete(list, i, i+1)
		}
	}
	return slices.Delete(list, 0, 1)
}

func (list errorList) bytes() int {
	n := cap(list) * int(unsafe.Sizeof(repeatedError{}))
	for i := range list {
		n += list[i].textBytes()
	}
	return n
}
