package sim

import (
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// tellDuplicates tells the model which bodies an OK by HTTP has named as left out.
func tellDuplicates(m *model.Model, bodies []string, a answer) {
	if a.header == nil || a.text != "OK" {
		return
	}
	leftOut := map[int]bool{}
	for part := range strings.SplitSeq(a.header.Get(api.DuplicatePositionsHeader), ",") {
		var first, last int
		numbers, _ := fmt.Sscanf(part, "%d-%d", &first, &last)
		for i := first; numbers > 0 && i <= max(first, last); i++ {
			leftOut[i] = true
		}
	}
	for i, body := range bodies {
		m.Told(body, leftOut[i])
	}
}
