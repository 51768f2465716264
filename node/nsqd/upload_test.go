package nsqd

import (
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
)

func largeCommands() map[string]string {
	large := strings.Repeat(" ", 200_000)
	return map[string]string{
		"PUB":      "PUB t#ephemeral\n" + sized(large),
		"DPUB":     "DPUB t#ephemeral 1\n" + sized(large),
		"MPUB":     "MPUB t#ephemeral\n" + mpubBody(slices.Repeat([]string{large[:1000]}, 200)...),
		"IDENTIFY": "IDENTIFY\n" + sized(large+"{}"),
	}
}

// useUpAllowance makes all uploads wait until the returned one ends.
func (h *harness) useUpAllowance() *membudget.Upload {
	h.server.Uploads = membudget.NewUploads(2)
	u := h.server.Uploads.Begin(100, nil)
	if u.MayRead(100) || u.Wait(h.t.Context()) != nil {
		h.t.Fatal("got no turn")
	}
	return u
}

func (h *harness) expectWaitingUploads(want int) {
	h.t.Helper()
	synctest.Wait()
	if _, waiting, _ := h.server.Uploads.Stats(); waiting != want {
		h.t.Fatalf("%d uploads wait, want %d", waiting, want)
	}
}

func TestLargeBodiesWaitBeyondTheirTimeout(t *testing.T) {
	for name, command := range largeCommands() {
		for _, layers := range []string{"", "tls snappy"} {
			t.Run(name+" "+layers, func(t *testing.T) {
				inBubble(t, tlsOptions(t), func(t *testing.T, h *harness) {
					other, c := h.useUpAllowance(), h.open()
					c.upgrade(layers)
					c.Send("PUB t#ephemeral\n"+sized(strings.Repeat("s", membudget.SmallBody)), command)
					c.expect("response OK")
					for range 5 {
						c.expect("response _heartbeat_")
					}
					h.expectWaitingUploads(1)
					other.End()
					c.expect("response OK")
					c.Send(command, command)
					c.expect("response OK", "response OK")
				})
			})
		}
	}
}

func TestAStallBeforeTheLastByteMakesWay(t *testing.T) {
	for name, command := range largeCommands() {
		t.Run(name, func(t *testing.T) {
			inBubble(t, testOptions(), func(t *testing.T, h *harness) {
				h.useUpAllowance().End()
				stalled, healthy := h.open(), h.open()
				stalled.Send(command[:len(command)-1])
				synctest.Wait()
				healthy.Send(command)
				h.expectWaitingUploads(1)
				healthy.expect("response OK")
				stalled.expectClosed()
			})
		})
	}
}

// slowLink sends 3 KiB a second.
type slowLink struct{ net.Conn }

func (l slowLink) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, 256) {
		time.Sleep(time.Second / 12)
		if _, err := l.Conn.Write(piece); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// Layers yield their input only in large blocks.
func TestASlowLinkIsNoStall(t *testing.T) {
	noise := make([]byte, 170_000)
	rand.NewChaCha8([32]byte{}).Read(noise)
	for _, layers := range []string{"", "tls", "snappy", "deflate"} {
		t.Run(layers, func(t *testing.T) {
			inBubble(t, tlsOptions(t), func(t *testing.T, h *harness) {
				h.useUpAllowance().End()
				c := h.open()
				c.Conn = slowLink{c.Conn}
				c.Out = c.Conn
				c.upgrade(layers)
				time.AfterFunc(45*time.Second, func() { // the body counts by now
					if other := h.server.Uploads.Begin(100, nil); other.MayRead(100) || other.Wait(t.Context()) == nil {
						other.End()
					}
				})
				c.Send("PUB t#ephemeral\n" + sized(string(noise)))
				c.expect("response _heartbeat_", "response OK")
			})
		})
	}
}

func TestAStopEndsWaitingUploads(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		defer h.useUpAllowance().End()
		c, began := h.open(), time.Now()
		c.Send(largeCommands()["MPUB"])
		h.expectWaitingUploads(1)
		h.server.Close()
		c.expectClosed()
		if took := time.Since(began); took > 0 {
			t.Errorf("the stop took %v", took)
		}
	})
}

func TestTheBodiesOfAMisstatedMPUBAreLimited(t *testing.T) {
	for _, size := range []int{10, 50_000} { // within one read, and over several
		o := testOptions()
		o.MaxBodySize = int64(2 * size)
		inBubble(t, o, func(t *testing.T, h *harness) {
			c, body, start := h.open(), strings.Repeat("x", size), "MPUB t#ephemeral\n"+int32Bytes(1)
			c.Send(start + mpubBody(body, body)[4:])
			c.expect("response OK")
			c.Send(start + mpubBody(body, body, "x")[4:])
			c.expect("error " + fail(badBody, "MPUB body too big %d > %d", 2*size+1, 2*size).Error())
		})
	}
}
