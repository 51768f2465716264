package parallel

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestCallsKeepToTheWidthAndResultsToTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		release := make(chan struct{})
		go func() {
			defer close(release)
			if synctest.Wait(); begun.Load() != 2 {
				t.Errorf("%d calls run at once, want 2", begun.Load())
			}
		}()
		odd := Filter([]int{5, 4, 3, 2, 1}, 2, func(n int) bool {
			begun.Add(1)
			<-release
			return n%2 == 1
		})
		if want := []int{5, 3, 1}; !slices.Equal(odd, want) {
			t.Errorf("got %v, want %v", odd, want)
		}
	})
}
