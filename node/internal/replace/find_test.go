package replace

import (
	"math/rand/v2"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// latest returns the last body of each id that some channel has yet to finish.
func (h *history) latest() map[string]string {
	all := map[string]string{}
	for _, c := range h.channels {
		for body := range c.owed {
			if versionOf(body) > versionOf(all[body[:1]]) {
				all[body[:1]] = body
			}
		}
	}
	return all
}

func versionOf(body string) int {
	n, _ := strconv.Atoi(body[min(1, len(body)):]) // no body has the version 0
	return n
}

// found returns the body that Find has for an id, or "".
func (h *history) found(id string) string {
	m, err := h.index.Find(id)
	if err != nil {
		h.t.Error(err)
	}
	if m == nil {
		return ""
	}
	return m.Body
}

func (h *history) wantFound(id, want string) {
	h.t.Helper()
	if got := h.found(id); got != want {
		h.t.Errorf("found %q for the id %s, want %q", got, id, want)
	}
}

func withoutChannels(t *testing.T) *history {
	h := &history{t: t, numbers: message.NewIDSource(1)}
	h.disk = &hookedDisk{Disk: simdisk.New(rand.New(rand.NewPCG(1, 2)))}
	h.start()
	t.Cleanup(func() { _ = h.log.Journal().Close() })
	return h
}

func TestFindIsCurrentWhileItsIDIsReplaced(t *testing.T) {
	const versions = 2000
	h := withoutChannels(t)
	h.publishOne("a1")
	var acknowledged atomic.Int64
	acknowledged.Store(1)
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for least := 0; least < versions && !t.Failed(); {
				least = int(acknowledged.Load())
				if got := h.found("a"); versionOf(got) < least {
					t.Errorf("found %q after version %d was acknowledged", got, least)
				}
				runtime.Gosched()
			}
		})
	}
	for version := 2; version <= versions; version++ {
		h.publishOne("a" + strconv.Itoa(version))
		acknowledged.Store(int64(version))
	}
	readers.Wait()
}

func TestFindAwaitsTheWriteOfAnIDWithoutAStoredVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := withoutChannels(t)
		found := make(chan string, 1)
		h.disk.hook.Store(new(func() {
			go func() { found <- h.found("a") }()
			synctest.Wait()
		}))
		h.publishOne("a1")
		if got := <-found; got != "a1" {
			t.Errorf("found %q, want the message that was being written", got)
		}
	})
}

func TestFindPrefersTheLaterPublishToTheLaterArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := withoutChannels(t)
		h.publishOne("a2")
		moved := h.one("a1")
		moved[0].Timestamp--
		h.must(h.log.Publish(moved))
		h.wantFound("a", "a2")
	})
}

func TestFindReadsFewOfManyVersionsWhereverTheLatestIs(t *testing.T) {
	const versions, size = 1000, 1000
	for _, latestAt := range []int{0, 1, versions / 2, versions - 1} {
		synctest.Test(t, func(t *testing.T) {
			h := withoutChannels(t)
			body := func(i int) string { return "a" + strconv.Itoa(i) + strings.Repeat(" ", size) }
			for i := range versions {
				late := h.one(body(i))
				if late[0].Timestamp = int64(1 + i); i == latestAt {
					late[0].Timestamp += versions
				}
				h.must(h.log.Publish(late))
			}
			h.wantFound("a", body(latestAt))
			if n := testing.AllocsPerRun(3, func() { h.found("a") }); n > versions/4 {
				t.Errorf("a find makes %v allocations, as if it read all versions", n)
			}
		})
	}
}
