package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// keys is how many keys the messages of a job have, in turn. Every system gets the same bodies, and only nsqmesh looks into them.
const keys = 10_000

// A growth is something that a node keeps in memory for a policy, and a load that makes it keep as much as it will.
type growth struct {
	name, settings string
	usual          int // as many as a node keeps at most, if it has a limit
	key            func(message int) int
	hold           func(*nsq.Message) // keeps its key busy; nil without keys
}

var growths = []growth{
	{"messages of one busy key", `,"key":"/key"`, 1_000_000, func(int) int { return 0 }, (*nsq.Message).DisableAutoResponse},
	{"messages of one delayed key", `,"key":"/key"`, 1_000_000, func(int) int { return 0 }, delayLong},
	{"delayed keys", `,"key":"/key"`, 300_000, func(n int) int { return n }, delayLong},
	{"messages without these settings", "", 1_000_000, func(n int) int { return n }, nil},
}

func delayLong(m *nsq.Message) { m.RequeueWithoutBackoff(time.Hour) }

// measureBounds prints the memory of a node at a fraction and a multiple of each limit of docs/keys.md. One more message follows each load,
// with a key of its own: it must not wait while the load is within the limit.
func measureBounds(w io.Writer, times float64) error {
	fmt.Fprintln(w, "\n| load | heap | resident | keys | behind their key | the first message of another key |\n|---|---|---|---|---|---|")
	for _, g := range growths {
		for _, count := range []int{g.usual * 9 / 10, int(float64(g.usual) * times)} {
			row, err := g.measure(count)
			if err != nil {
				return fmt.Errorf("%d %s: %w", count, g.name, err)
			}
			fmt.Fprintf(w, "| %s %s | %s |\n", formatNumber(float64(count)), g.name, row)
		}
	}
	return nil
}

// measureIDs prints the memory of a node that has been sent a number of ids, and how long its first publish takes after a restart.
func measureIDs(w io.Writer, count int) error {
	g := growth{settings: `,"dedupe":"/id","dedupe-window":"1h"`, key: func(n int) int { return n }}
	v := &server{settings: g.settings}
	defer v.end()
	b, err := v.start(systems[0], files)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := g.publish(b.(meshNode), count); err != nil {
		return err
	}
	took, resident := time.Since(began), v.memory()
	stats, err := b.(meshNode).settledStats()
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "%d ids in %.1f s: %d remembered, %d MB of heap, %d MB resident under load\n",
		count, took.Seconds(), stats.Topics[0].RememberedIDs, stats.Memory.HeapInUseBytes>>20, resident>>20)
	v.kill()
	b, err = systems[0].start(v, files)
	if err != nil {
		return err
	}
	began, cpu := time.Now(), v.cpu()
	if err := g.publish(b.(meshNode), 1); err != nil {
		return err
	}
	fmt.Fprintf(w, "first publish after a restart: %.1f s, with %.1f s of CPU\n", time.Since(began).Seconds(), (v.cpu() - cpu).Seconds())
	return nil
}

func (g growth) measure(count int) (row string, err error) {
	const another = `{"key":"another"}`
	v := &server{settings: g.settings}
	defer v.end()
	b, err := v.start(systems[0], files)
	if err != nil {
		return "", err
	}
	n, arrived := b.(meshNode), make(chan struct{})
	if g.hold != nil {
		stop, err := n.holdKeys(g.hold, another, arrived)
		if err != nil {
			return "", err
		}
		defer stop()
	}
	if err := g.publish(n, count); err != nil {
		return "", err
	}
	stats, err := n.settledStats()
	if err != nil {
		return "", err
	}
	row = fmt.Sprintf("%d MB | %d MB", stats.Memory.HeapInUseBytes>>20, v.memory()>>20)
	k := stats.Topics[0].Channels[0].Keys
	if k == nil {
		return row + " | | |", nil
	}
	began, waited := time.Now(), "waits"
	err = post(n.web+"/pub?topic=bench", another)
	select {
	case <-arrived:
		waited = "comes after " + formatNumber(time.Since(began).Seconds()*1000) + " ms"
	case <-time.After(3 * time.Second):
	}
	return fmt.Sprintf("%s | %d | %d | %s", row, k.Keys, k.Behind, waited), err
}

func (g growth) publish(n meshNode, count int) error {
	p, err := n.newProducer()
	if err != nil {
		return err
	}
	defer p.Stop()
	for first := 0; first < count; first += 1000 {
		var bodies [][]byte
		for i := first; i < min(count, first+1000); i++ {
			bodies = append(bodies, fmt.Appendf(nil, `{"id":"event-%d","key":"customer-%d"}`, i, g.key(i)))
		}
		if err := p.MultiPublish("bench", bodies); err != nil {
			return err
		}
	}
	return nil
}

// holdKeys starts a consumer that calls hold for every message. It closes arrived when it gets a body.
func (n meshNode) holdKeys(hold func(*nsq.Message), body string, arrived chan struct{}) (stop func(), err error) {
	config := nsq.NewConfig()
	config.MaxInFlight, config.MaxRequeueDelay = prefetch, time.Hour
	config.Logger = nil
	c, err := nsq.NewConsumer("bench", "c", config)
	if err != nil {
		return nil, err
	}
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		hold(m)
		if string(m.Body) == body {
			close(arrived)
		}
		return nil
	}))
	return c.Stop, c.ConnectToNSQD(n.address)
}

// settledStats returns /stats once the channel has stopped reading ahead, after a garbage collection.
func (n meshNode) settledStats() (stats api.Stats, err error) {
	for before := (api.Keys{Keys: -1}); ; {
		time.Sleep(time.Second)
		stats = api.Stats{}
		if err := errors.Join(post(n.web+"/debug/freememory", ""), get(n.web+"/stats?format=json", &stats)); err != nil {
			return stats, err
		}
		k := stats.Topics[0].Channels[0].Keys
		if k == nil || *k == before {
			return stats, nil
		}
		before = *k
	}
}
