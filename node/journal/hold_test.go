package journal

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestHoldKeepsFinishedMessagesUntilItIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		j := openOn(t, disk, Options{fileBytes: 1 << 20})
		topic, c := orders(t, j)
		want := fill(t, topic, 0, 30)
		hold := j.Hold()
		fill(t, topic, 30, 60)
		finishAllBut(t, c.cursor, 1_000_000)
		time.Sleep(time.Minute)

		held := hold.Topics()[topic.Name()]
		var got []string
		for {
			_, batch, _, err := held.ReadFrom(uint64(len(got) + 1))
			must(t, err)
			if len(batch) == 0 {
				break
			}
			for _, m := range batch {
				got = append(got, m.Body)
			}
		}
		if next := held.Places().Channels[c.cursor.channel].Next; !slices.Equal(got, want) || next != 1 {
			t.Errorf("the hold has %d of %d messages, and its channel is at %d", len(got), len(want), next)
		}
		hold.Release()
		time.Sleep(time.Minute)
		if disk.Size() > 200_000 {
			t.Errorf("%d bytes of files are left", disk.Size())
		}
	})
}
