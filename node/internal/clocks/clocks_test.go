package clocks

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The simulation tests whole nodes with wrong clocks.
func TestReadingsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, reading{1, []message.Skew{{Lead: 2, Ago: 3}}}, `{"now":1,"doubts":[{"lead":2,"ago":3}]}`)
}
