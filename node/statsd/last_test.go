package statsd

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func connect(p *Pusher) *fakeConn {
	w := &fakeConn{start: time.Now()}
	p.dial = func(context.Context) (net.Conn, error) { return w, nil }
	return w
}

func TestLastReportCountsOnlyWhatWaitsForTheNode(t *testing.T) {
	f := &fakeStats{}
	p := pusher(t, options(), f)
	f.set(api.Topic{Name: "moved", Depth: 5})
	p.report()
	f.set(api.Topic{Name: "t", Depth: 2, Replicated: 2, Channels: []api.Channel{
		{Name: "own", Depth: 5, InFlight: 1, Deferred: 2, ClientCount: 1},
		{Name: "copied", Depth: 5, BackendDepth: 5, Deferred: 2, Replicated: 7},
		{Name: "e#ephemeral", Depth: 5},
	}})
	w := connect(p)
	p.LastReport()(t.Context())
	for _, want := range []string{
		"moved.depth:0", "t.depth:0", "t.channel.own.depth:6", "t.channel.own.deferred_count:2", "t.channel.own.clients:0",
		"t.channel.copied.depth:0", "t.channel.copied.backend_depth:0", "t.channel.copied.deferred_count:0", "t.channel.e#ephemeral.depth:0",
	} {
		if !slices.Contains(lines(w.packets), "p.topic."+want+"|g") {
			t.Errorf("the report lacks %s: %s", want, w.packets)
		}
	}
}

func TestLastReportIsPacedAndCompletesAnInterruptedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeStats{}
		for i := range 2000 {
			f.topics = append(f.topics, api.Topic{Name: fmt.Sprint(i), MessageCount: 5})
		}
		p := pusher(t, options(), f)
		w := connect(p)
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		p.Run(ctx)
		w.start, w.sent = time.Now(), nil
		p.LastReport()(t.Context())
		if took := time.Since(w.start); took > time.Second || len(slices.Compact(slices.Clone(w.sent))) != len(w.sent) {
			t.Errorf("the report took %v, with datagrams at %v", took, w.sent)
		}
		if got := bytes.Count(bytes.Join(w.packets, nil), []byte("message_count:5|c")); got != len(f.topics) {
			t.Errorf("got the counts of %d topics, want %d", got, len(f.topics))
		}
	})
}
