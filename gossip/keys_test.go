package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// keySteps has the rows of the table at KeyStep.
var keySteps = []Config{
	{},
	{Keys: [][]byte{key(1)}, KeyStep: KeyAccepted},
	{Keys: [][]byte{key(1)}, KeyStep: KeyUsed},
	{Keys: [][]byte{key(1)}},
}

func sideAt(step int) handshake {
	hs := newSide("n", keySteps[step].Keys...)
	hs.step, hs.mine.encrypts = keySteps[step].KeyStep, hs.mine.keyed
	return hs
}

func TestDiallersStepDecidesWhetherALinkIsEncrypted(t *testing.T) {
	for dialler, row := range [][]string{
		{"plain", "plain", "plain", "refused"},
		{"plain", "plain", "plain", "refused"},
		{"refused", "encrypted", "encrypted", "encrypted"},
		{"refused", "encrypted", "encrypted", "encrypted"},
	} {
		for listener, want := range row {
			synctest.Test(t, func(t *testing.T) {
				var wire bytes.Buffer
				body, err := sendThrough(sideAt(dialler), sideAt(listener), "a body", func(d, l net.Conn) { queueForward(d, l, &wire) })
				synctest.Wait()
				got := fmt.Sprint(err)
				switch {
				case errors.Is(err, errRefused{refusedKey}):
					got = "refused"
				case bytes.Contains(wire.Bytes(), []byte("a body")):
					got = "plain"
				case body == "a body":
					got = "encrypted"
				}
				if got != want {
					t.Errorf("from step %d to %d: %s, want %s", dialler, listener, got, want)
				}
			})
		}
	}
}

func TestNoPeerForcesAPlainLink(t *testing.T) {
	deniesItsKey, unknownStep := sideAt(2), sideAt(3)
	deniesItsKey.mine.keyed, unknownStep.step = false, "off"
	for _, sides := range [][2]handshake{{sideAt(2), deniesItsKey}, {sideAt(0), unknownStep}} {
		synctest.Test(t, func(t *testing.T) {
			for i := range sides {
				sides[i].admit = func(peer hello) error {
					if !peer.keyed {
						t.Errorf("the step %q admits a peer without a key", sides[i].step)
					}
					return nil
				}
			}
			if err, _ := runHandshake(sides[0], sides[1]); !errors.Is(err, errRefused{refusedKey}) {
				t.Errorf("the dialler got %v", err)
			}
		})
	}
}

func TestSimNodesJoinIfTheyAreAtMostOneKeyStepApart(t *testing.T) {
	for _, steps := range [][2]int{{0, 1}, {1, 0}, {1, 2}, {2, 1}, {2, 3}, {3, 2}, {3, 1}, {3, 0}} {
		simulate(t, 1, func(s *sim) {
			for i, step := range steps {
				s.start(fmt.Sprint("step", step), fmt.Sprint("10.0.0.", i+1), func(c *Config) {
					c.Keys, c.KeyStep = keySteps[step].Keys, keySteps[step].KeyStep
				}).publish()
			}
			if steps[0]-steps[1] <= 1 {
				s.waitConverged(time.Minute, s.nodes...)
				s.waitEqual(time.Minute, s.nodes...)
				return
			}
			s.within(time.Minute, "a refusal", func() bool { return s.nodes[1].SeedRefusal() != "" })
			if len(s.nodes[0].Members()) > 1 {
				s.t.Errorf("a node that sends without the key is a member:%s", s.views())
			}
		})
	}
}

func TestStreamsOfBothKindsAreCheckedWhileTheKeyIsOptional(t *testing.T) {
	for _, c := range keySteps[1:3] {
		for name, stream := range map[string][]byte{
			"a malformed plain list": pushPull(t, listHeader{Nodes: 1}, listEntry{Name: "n"}),
			"a large encrypted one":  append(labelled(mlEncrypted), make([]byte, 2*smallStream)...),
		} {
			tr := &transport{node: New(c).node, open: map[*memberlistConn]struct{}{{received: maxUnverified + smallStream}: {}}}
			conn := tr.track(readingConn{from: bytes.NewReader(stream)})
			conn.guard.cluster = "c"
			if _, err := io.Copy(io.Discard, conn); !errors.Is(err, errStreamRefused) {
				t.Errorf("at %s, %s ends with %v", c.KeyStep, name, err)
			}
		}
	}
}

type readingConn struct {
	net.Conn
	from io.Reader
}

func (c readingConn) Read(b []byte) (int, error) { return c.from.Read(b) }
func (readingConn) Close() error                 { return nil }
