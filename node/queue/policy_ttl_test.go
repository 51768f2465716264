package queue

import (
	"strings"
	"testing"
	"time"
)

func TestSweepDropsOnlyExpiredMessages(t *testing.T) {
	for _, c := range []struct {
		inTopic, drains bool
		longest         time.Duration
		want            string
	}{
		{false, false, time.Hour, "c d e"},
		{false, true, time.Minute, "a b c d e"},
		{true, false, time.Minute, "c d e"},
		{true, false, time.Hour, "a b c d e"},
		{true, false, 0, "a b c d e"}, // some channel may keep them forever
	} {
		inEveryScene(t, "message-ttl=1m", func(_ *testing.T, s *scene) {
			s.topic().Pause(c.inTopic)
			s.fill("a", "b")
			time.Sleep(40 * time.Second)
			s.fill("c", "d", "e")
			time.Sleep(40 * time.Second)
			s.Suspend(c.drains)
			s.topic().DropExpired(func(time.Duration) bool { return true }, func(string) time.Duration { return c.longest })
			s.setPolicy("") // or their delivery would drop them
			s.Suspend(false)
			s.topic().Pause(false)
			s.wantLeft(strings.Fields(c.want)...)
		})
	}
}
