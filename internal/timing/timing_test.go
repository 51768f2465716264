package timing

import (
	"testing"
	"time"
)

func TestABucketIncludesItsBoundAndAllBelow(t *testing.T) {
	var h Histogram
	for _, d := range []time.Duration{0, ms, ms + 1, time.Hour} {
		h.Add(d)
	}
	r := h.Read()
	if r.AtMost[500*us] != 1 || r.AtMost[ms] != 2 || r.AtMost[5000*ms] != 3 || r.Count != 4 || r.Sum != time.Hour+2*ms+1 {
		t.Errorf("got %+v", r)
	}
}
