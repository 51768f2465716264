package commands

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestPacerLimitsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer{perSecond: 100}
		begin, left := time.Now(), 300
		for left > 0 {
			n := p.batchSize(left)
			p.wait(t.Context(), n)
			left -= n
		}
		if took := time.Since(begin); took < 2900*time.Millisecond || took > 3*time.Second {
			t.Errorf("300 at 100 a second took %v, want about 3s", took)
		}
		time.Sleep(time.Hour)
		begin = time.Now()
		for range 10 {
			p.wait(t.Context(), 10)
		}
		if took := time.Since(begin); took < 900*time.Millisecond {
			t.Errorf("after a pause 100 took %v, want at least 900ms", took)
		}
		free := pacer{}
		if begin = time.Now(); free.batchSize(7) != 7 {
			t.Error("a pacer without a rate limits the batch")
		}
		if free.wait(t.Context(), 1000); time.Since(begin) > 0 {
			t.Error("a pacer without a rate waits")
		}
		if slow := (&pacer{perSecond: 3}); slow.batchSize(500) != 1 {
			t.Error("want batches of one at a slow rate")
		}
	})
}

func TestPubStoresEachLineOnceOrFails(t *testing.T) {
	all := []string{"t a", "t b", "t c"}
	for name, c := range map[string]struct {
		flag, refusalOfB string
		first, second    []string
		published        int64
	}{
		"no trouble":             {"--quiet", "", all, nil, 3},
		"full node":              {"--quiet", "E_MPUB_FAILED full", nil, all, 3},
		"killed node":            {"--quiet", killed, nil, all, 3},
		"bad message":            {"--quiet", "E_BAD_MESSAGE too big", all[:1], nil, 1},
		"deferred, full node":    {"--defer=1m", "E_DPUB_FAILED full", all[:1], all[1:], 3},
		"deferred, bad message":  {"--defer=1m", "E_BAD_MESSAGE too big", all[:1], nil, 1},
		"all nodes":              {"--all", "", all, all, 3},
		"all nodes, one full":    {"--all", "E_MPUB_FAILED full", nil, all, 0},
		"all nodes, bad message": {"--all", "E_BAD_MESSAGE too big", nil, all, 0},
	} {
		t.Run(name, func(t *testing.T) {
			first, second := startNsqd(t, map[string]string{"b": c.refusalOfB}), startNsqd(t, nil)
			var out bytes.Buffer
			std := cli.Stdio{In: strings.NewReader("a\nb\nc\n"), Out: &out}
			start(t, Pub(), std, "t", "--json", "--retry=0", c.flag, first.flag(), second.flag()).wantSuccess(t, c.published == 3)
			first.want(t, c.first...)
			second.want(t, c.second...)
			var got PubSummary
			succeed(t, json.NewDecoder(&out).Decode(&got))
			if got.Messages != c.published || (c.refusalOfB == killed && got.MaybeDuplicate < 3) {
				t.Errorf("got %+v, want %d messages", got, c.published)
			}
		})
	}
}

func TestPubFailsIfItsInputBreaksOff(t *testing.T) {
	node := startNsqd(t, nil)
	in := io.MultiReader(strings.NewReader("a\nb\nhal"), iotest.ErrReader(io.ErrClosedPipe))
	start(t, Pub(), cli.Stdio{In: in}, "t", node.flag()).wantSuccess(t, false)
	node.want(t, "t a", "t b")
}

func TestInterruptedPubPublishesWhatItHasRead(t *testing.T) {
	node := startNsqd(t, nil)
	in, typed := io.Pipe()
	defer typed.Close()
	pub := start(t, Pub(), cli.Stdio{In: in}, "t", "--rate=10", node.flag())
	fmt.Fprint(typed, "a\nb\nc\n")
	testkit.Wait(t, "the first message", func() bool { return len(node.all()) > 0 })
	pub.interrupt()
	pub.wantSuccess(t, true)
	node.want(t, "t a", "t b", "t c")
}

func TestRouteLooksForOtherNodesUntilItsTimeIsUp(t *testing.T) {
	for appearsAfter, want := range map[time.Duration]error{10 * time.Second: nil, time.Hour: io.EOF} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			r := route{nodes: newDestinations(inOrder, []string{"dead"}), console: cli.NewConsole(silent), retryFor: time.Minute}
			r.find = func(context.Context) ([]string, error) {
				if time.Since(began) < appearsAfter {
					return nil, errNoDestination
				}
				return []string{"stock", "new"}, nil
			}
			answers := map[string]error{"dead": io.EOF, "stock": errors.ErrUnsupported}
			if err := r.try(t.Context(), func(node string) error { return answers[node] }); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}
