// Package minheap lets container/heap order any type that can compare itself.
package minheap

// Of implements heap.Interface.
type Of[T interface{ Before(T) bool }] []T

func (h Of[T]) Len() int           { return len(h) }
func (h Of[T]) Less(i, j int) bool { return h[i].Before(h[j]) }
func (h Of[T]) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *Of[T]) Push(x any)        { *h = append(*h, x.(T)) }

// Pop returns nothing, which saves an allocation. Callers read the first element before.
func (h *Of[T]) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

// Time is a time in nanoseconds.
type Time int64

// Before reports whether t is the earlier one.
func (t Time) Before(other Time) bool { return t < other }
