package transfer

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// echoNode returns each frame after a millisecond, or after half a minute if it begins with "slow".
type echoNode struct {
	serve              func(context.Context, net.Conn)
	dials, open, began atomic.Int32
	dropped            atomic.Int32 // the connections up to this number discard what is sent
}

func (n *echoNode) HandleStreams(_ string, serve func(context.Context, net.Conn)) { n.serve = serve }

func (n *echoNode) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	near, far := net.Pipe()
	number := n.dials.Add(1)
	n.open.Add(1)
	go func() {
		defer n.open.Add(-1)
		n.serve(ctx, far)
	}()
	return droppable{near, n, number}, nil
}

type droppable struct {
	net.Conn
	node   *echoNode
	number int32
}

func (c droppable) Write(b []byte) (int, error) {
	if c.number <= c.node.dropped.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// withEchoNode also checks that idle streams are closed.
func withEchoNode(t *testing.T, test func(n *echoNode, send func(body string, timeout time.Duration) error)) {
	synctest.Test(t, func(t *testing.T) {
		n := &echoNode{}
		s := &streams{mesh: n, open: map[streamKey][]*stream{}}
		s.receive("", inOwnGoroutine(func(frame []byte) []byte {
			n.began.Add(1)
			if time.Sleep(time.Millisecond); bytes.HasPrefix(frame, []byte("slow")) {
				time.Sleep(time.Minute / 2)
			}
			return frame
		}))
		test(n, func(body string, timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			answers, lost, err := s.send(ctx, streamKey{}, false, []byte(body))
			answer := answers[0]
			if lost != (err != nil) || (err == nil && string(answer) != body) {
				t.Errorf("%.10q got the answer %.10q (%v), and is lost: %t", body, answer, err, lost)
			}
			return err
		})
		time.Sleep(3 * keepIdle)
		if left := n.open.Load(); left > 0 {
			t.Errorf("%d idle streams are open", left)
		}
	})
}

func TestFramesShareAStream(t *testing.T) {
	withEchoNode(t, func(n *echoNode, send func(string, time.Duration) error) {
		for range 2 {
			var senders sync.WaitGroup
			for i := range 100 {
				senders.Go(func() {
					if err := send(fmt.Sprint(i), 5*time.Millisecond); err != nil {
						t.Error(err)
					}
				})
			}
			senders.Wait()
		}
		if got := n.dials.Load(); got != 1 {
			t.Errorf("they took %d streams, want 1", got)
		}
	})
}

func TestSlowFramesHoldUpNoOthers(t *testing.T) {
	for _, size := range []int{0, window / 3, 2 * window} {
		withEchoNode(t, func(_ *echoNode, send func(string, time.Duration) error) {
			for _, timeout := range []time.Duration{time.Minute, time.Second, time.Minute, time.Second} {
				go func() {
					if err := send("slow"+strings.Repeat(" ", size), timeout); (err == nil) != (timeout == time.Minute) {
						t.Errorf("a slow frame with a timeout of %v got %v", timeout, err)
					}
				}()
			}
			for range 4 {
				time.Sleep(time.Second / 3)
				if err := send("quick", 5*time.Millisecond); err != nil {
					t.Errorf("behind frames of %d bytes: %v", size, err)
				}
			}
		})
	}
}

func TestReceiverStopsReadingBeyondTheWindow(t *testing.T) {
	withEchoNode(t, func(n *echoNode, _ func(string, time.Duration) error) {
		conn, _ := n.Dial(t.Context(), "", "")
		defer conn.Close()
		out := outbox{conn: conn}
		for i := range uint64(10) {
			out.send(1+i, append([]byte("slow"), make([]byte, window/4)...))
		}
		time.Sleep(time.Second)
		if got := n.began.Load(); got != 4 {
			t.Errorf("it holds %d frames, want 4", got)
		}
	})
}

func TestQuietStreamThatWasDroppedFailsNoFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &echoNode{}
		s := &streams{mesh: n, open: map[streamKey][]*stream{}}
		defer s.close()
		s.receive("", inOwnGoroutine(func(frame []byte) []byte { return frame }))
		for _, repeatable := range []bool{false, false, true} {
			ctx, cancel := context.WithTimeout(t.Context(), targetTimeout)
			if _, lost, err := s.send(ctx, streamKey{}, repeatable, []byte("x")); lost || err != nil {
				t.Errorf("repeatable %t: lost %t, %v", repeatable, lost, err)
			}
			cancel()
			n.dropped.Store(n.dials.Load())
			time.Sleep(2 * quietAfter)
		}
	})
}

func TestTimeoutKeepsTheAnswersThatHaveCome(t *testing.T) {
	withEchoNode(t, func(n *echoNode, _ func(string, time.Duration) error) {
		s := &streams{mesh: n, open: map[streamKey][]*stream{}}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		answers, lost, err := s.send(ctx, streamKey{}, false, []byte("a"), []byte("slow"), []byte("b"))
		if got := fmt.Sprintf("%q", answers); got != `["a" "" "b"]` || answers[1] != nil || !lost || err == nil {
			t.Errorf("got %s (%v), and lost is %t; want the two quick answers", got, err, lost)
		}
	})
}

func TestFramesThatArriveTogetherShareAGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		groups, waited := map[string]*queue.PutGroup{}, map[string]*atomic.Bool{}
		go answerFrames(far, maxFrame, func(g *queue.PutGroup, frame []byte, _ func([]byte)) {
			w := new(waitRecorder)
			groups[string(frame)], waited[string(frame)] = g, &w.Bool
			g.Join(w, func() queue.Write { return w })
		})
		all := appendFrame(appendFrame(appendFrame(nil, 1, []byte("a")), 2, []byte("b")), 3, []byte("c"))
		_, _ = near.Write(all[:len(all)-1])
		synctest.Wait()
		if len(groups) != 2 || groups["a"] != groups["b"] || !waited["a"].Load() || !waited["b"].Load() {
			t.Errorf("got the groups %v; want one for both whole frames, which does not wait for the rest", groups)
		}
	})
}

// waitRecorder is a queue.Write that is true once somebody has waited for it.
type waitRecorder struct{ atomic.Bool }

func (w *waitRecorder) Wait() error {
	w.Store(true)
	return nil
}

func TestFrameThatIsTooLateToBeSentFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if answers, lost, err := new(streams).send(ctx, streamKey{}, true, []byte("x")); answers[0] != nil || lost || err == nil {
		t.Errorf("got %q (%v), and lost is %t; want only an error", answers, err, lost)
	}
}
