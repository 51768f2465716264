package model

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

func TestAStopMayFailOnADiskThatAnEarlierStopHasFilled(t *testing.T) {
	const size = 1 << 20
	for name, c := range map[string]struct {
		freeAtFirstStop, freeAtSecondStop int64
		mayFail                           bool
	}{
		"the disk has stayed full":    {size / 4, 0, true},
		"the disk has room again":     {size / 4, size / 4, false},
		"the first stop had its room": {size, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, free := newStory(nil), int64(size)
			s.DiskSize(size, func(int) int64 { return free })
			stop := func() {
				s.StopsWithGrace(1, 0)()
				s.Down(1, Stop)
			}
			body := strings.Repeat("x", size/2) // a node keeps room for only a quarter of its disk
			s.Publish(1, "orders", []string{body}, 0)(OK, "")
			s.report(invariants.Stored, body)
			free = c.freeAtFirstStop
			stop()
			s.report(invariants.Spooled, body)

			s.Up(1)
			free = c.freeAtSecondStop
			stop()
			if got := s.MayLackRoomToStop(1); got != c.mayFail {
				t.Errorf("the second stop may fail: %v, want %v", got, c.mayFail)
			}
		})
	}
}
