package admin

import (
	"fmt"
	"slices"
	"testing"
)

func TestIDsAreSplitEvenlyAndByAge(t *testing.T) {
	for _, count := range []int{1, idsPerAction, idsPerAction + 5, 3*idsPerAction - 1} {
		var newestFirst, got []string
		for i := range count {
			newestFirst = append(newestFirst, fmt.Sprintf("%016x", count-i))
		}
		parts := SplitByIDs(Action{IDs: newestFirst})
		for _, part := range parts {
			if n, least := len(part.IDs), count/len(parts); n < least || n > idsPerAction {
				t.Errorf("%d ids: a part has %d, want %d to %d", count, n, least, idsPerAction)
			}
			got = append(got, part.IDs...)
		}
		if slices.Reverse(got); !slices.Equal(got, newestFirst) {
			t.Errorf("%d ids: the parts have %d, want each once and the oldest first", count, len(got))
		}
	}
}
