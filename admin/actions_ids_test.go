package admin

import (
	"fmt"
	"slices"
	"testing"
	"time"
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

func TestPartsKeepTheTimestampOfEachID(t *testing.T) {
	var act Action
	for i := int64(2500); i > 0; i-- {
		act.IDs, act.Timestamps = append(act.IDs, fmt.Sprintf("%016x", i)), append(act.Timestamps, time.Unix(1e9, -i))
	}
	for _, part := range SplitByIDs(act) {
		for i, id := range part.IDs {
			if own := fmt.Sprintf("%016x", 1e18-part.Timestamps[i].UnixNano()); own != id {
				t.Fatalf("%s has the timestamp of %s", id, own)
			}
		}
		if size := len(Query(part.choiceParams()...)); size > 60<<10 {
			t.Errorf("the URL of a part has %d bytes", size)
		}
	}
}
