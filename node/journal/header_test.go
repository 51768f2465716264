package journal

import "testing"

func TestCountLeavesOutDroppedMessages(t *testing.T) {
	h := header{last: 12}
	h.drop(0, []span{{4, 4}, {7, 8}}, 1)
	h.drop(2, []span{{9, 9}, {12, 12}}, 1)
	for from := uint64(1); from <= 13; from++ {
		for to := range uint64(14) {
			var want int64
			for _, kept := range []uint64{3, 5, 6, 10, 11} {
				if from <= kept && kept < to {
					want++
				}
			}
			if got := h.count(from, to); got != want {
				t.Errorf("%d messages in [%d, %d), want %d", got, from, to, want)
			}
		}
	}
}
