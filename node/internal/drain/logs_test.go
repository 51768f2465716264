package drain

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/move"
)

func TestSmallLogsGoTogetherAndLargeOnesInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const page = move.PageBytes
		began := time.Now()
		var mu sync.Mutex
		turns := map[int64]int{}
		passed := smallestFirst([]int64{3 * page, page, 2 * page, 1, page + 1}, maxAtOnce, func(size int64) int64 { return size }, func(size int64) bool {
			mu.Lock()
			turns[size] = int(time.Since(began) / time.Second)
			mu.Unlock()
			time.Sleep(time.Second)
			return size != 2*page
		})
		if want := map[int64]int{1: 0, page: 0, page + 1: 1, 2 * page: 2, 3 * page: 3}; !maps.Equal(turns, want) {
			t.Errorf("the sizes have the turns %v, want %v", turns, want)
		}
		if want := []int64{page, 1, page + 1, 3 * page}; !slices.Equal(passed, want) {
			t.Errorf("%v have passed, want %v", passed, want)
		}
	})
}
