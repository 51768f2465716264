package replace

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func (h *history) one(body string) []message.Message {
	batch := []message.Message{{Body: body, Timestamp: 1}}
	h.numbers.Number(batch, 1)
	return batch
}

func (h *history) publishOne(body string) message.ID {
	batch := h.one(body)
	_, _, err := h.index.Publish(batch, h.index.sink.Replace, 0)
	h.must(err)
	return batch[0].ID
}

func TestARescheduleHoldsOnlyForTheJobThatWasSeen(t *testing.T) {
	cancel := func(h *history) {
		_, err := h.index.Cancel("a")
		h.must(err)
	}
	finish := func(h *history) {
		taken, err := h.channels[0].Take(1)
		h.must(err)
		h.channels[0].Finish(taken[0].ID)
	}
	replace := func(h *history) { h.publishOne("a2") }
	nothing := func(*history) {}
	for name, c := range map[string]struct {
		beforeCheck, beforeWrite func(*history)
		want                     error
		left                     []string
	}{
		"unchanged":              {nothing, nothing, nil, []string{"a1"}},
		"beside another job":     {nothing, func(h *history) { h.publishOne("b1") }, nil, []string{"a1", "b1"}},
		"cancelled":              {cancel, nothing, errGone, nil},
		"finished":               {finish, nothing, errGone, nil},
		"replaced":               {replace, nothing, errGone, []string{"a2"}},
		"with a second version":  {func(h *history) { h.must(h.log.Publish(h.one("a0"))) }, nothing, errVersions, []string{"a0", "a1"}},
		"cancelled at the write": {nothing, cancel, errGone, nil},
		"replaced at the write":  {nothing, replace, errGone, []string{"a2"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &history{t: t, numbers: message.NewIDSource(1), channels: []*channel{{name: "c"}}}
				h.disk = &hookedDisk{Disk: simdisk.New(rand.New(rand.NewPCG(1, 2)))}
				h.start()
				defer func() { _ = h.log.Journal().Close() }()
				h.log.SetOpen(true)
				old, again := h.publishOne("a1"), h.one("a1")

				c.beforeCheck(h)
				w, err := h.index.planReschedule(old, &again[0])
				if err == nil {
					c.beforeWrite(h)
					_, err = w.storeUnlessOvertaken(again)
				}
				if left := h.unfinished(h.channels[0]); !errors.Is(err, c.want) || !slices.Equal(left, c.left) {
					t.Errorf("got %v and %q, want %v and %q", err, left, c.want, c.left)
				}
				cancel(h)
				if left := h.unfinished(h.channels[0]); slices.ContainsFunc(left, func(body string) bool { return body[0] == 'a' }) {
					t.Errorf("a later cancel has left %q", left)
				}
			})
		})
	}
}
