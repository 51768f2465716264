// Package parallel works on the items of a list at the same time, with a bounded number of goroutines.
package parallel

import "sync"

// Map calls do for all items, and returns the results in their order. The calls begin in that order
// too, and at most width of them run at a time.
func Map[T, R any](items []T, width int, do func(T) R) []R {
	var group sync.WaitGroup
	slots := make(chan struct{}, width)
	results := make([]R, len(items))
	for i, item := range items {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			results[i] = do(item)
		})
	}
	group.Wait()
	return results
}

// Filter is like Map, and returns the items for which do has reported true.
func Filter[T any](items []T, width int, do func(T) bool) (passed []T) {
	for i, ok := range Map(items, width, do) {
		if ok {
			passed = append(passed, items[i])
		}
	}
	return passed
}
