package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"slices"
	"sync"
	"time"
)

const (
	crowd        = 64              // publishers that each wait for their answers
	distanceTurn = 2 * time.Second // for which a system is published to in one step
)

var roundTrips = []time.Duration{time.Millisecond, 10 * time.Millisecond, 40 * time.Millisecond}

// measureDistance prints how long a replicated publish takes, and how many there are in a second, when the nodes are far apart. The limit is
// one round trip and one fsync for each publish. Clients are beside the leader, and a consumer takes the messages meanwhile.
func measureDistance(w io.Writer, systems []system, rounds int) error {
	wire := new(wire)
	defer wire.close()
	var brokers []broker
	for _, s := range systems {
		v := &server{wire: wire}
		defer v.end()
		b, err := v.start(s, copies)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		brokers = append(brokers, b)
	}
	fmt.Fprintf(w, "\n| round trip | | 1 publisher: median, 99 %% | a second | %d publishers: median, 99 %% | a second | of the limit |\n", crowd)
	fmt.Fprintln(w, "|---|---|---|---|---|---|---|")
	for _, asked := range roundTrips {
		wire.oneWay.Store(int64(asked / 2))
		trip, err := wire.roundTrip()
		if err != nil {
			return err
		}
		results := table{}
		for range rounds {
			for i, b := range brokers {
				for _, n := range []int{1, crowd} {
					figures, err := publishWaiting(b, n)
					if err != nil {
						return fmt.Errorf("%s at %v: %w", systems[i].name, asked, err)
					}
					results.add(copies, systems[i].name, fmt.Sprint(n), figures)
					log.Printf("%v, %s, %d publishers: %s", asked, systems[i].name, n, waitingCells(figures))
				}
			}
		}
		least := (trip + fsyncTime()).Seconds()
		row := func(name string, one, many []float64) {
			fmt.Fprintf(w, "| %s ms | %s | %s | %s | %.2f |\n", formatNumber(trip.Seconds()*1000), name, waitingCells(one), waitingCells(many),
				many[2]*least/crowd)
		}
		row("the limit", []float64{least * 1000, least * 1000, 1 / least}, []float64{least * 1000, least * 1000, crowd / least})
		for _, s := range systems {
			row(s.name, results.averages(copies, s.name, "1"), results.averages(copies, s.name, fmt.Sprint(crowd)))
		}
	}
	return nil
}

func waitingCells(f []float64) string {
	return fmt.Sprintf("%s, %s ms | %s", formatNumber(f[0]), formatNumber(f[1]), formatNumber(f[2]))
}

// publishWaiting has n publishers publish one message after the other, each on its own connection. It returns the median and the 99th
// percentile of their waits in milliseconds, and the messages a second.
func publishWaiting(b broker, n int) ([]float64, error) {
	all := make([]*job, n)
	errs := make([]error, n)
	stop, err := b.consume(newJob(0, 0), firstSubscription)
	if err != nil {
		return nil, err
	}
	defer stop()
	var publishing sync.WaitGroup
	for i := range all {
		all[i] = &job{count: mostSent, until: time.Now().Add(distanceTurn), size: bodySize, topics: setup{}.topicNames(), turns: []time.Duration{}}
		publishing.Go(func() { errs[i] = b.publish(all[i], 1, false) })
	}
	publishing.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	var waits []time.Duration
	var perSecond float64
	for _, j := range all {
		if len(j.turns) < 2 {
			return nil, errors.New("a publisher got less than two answers")
		}
		var sum time.Duration
		for _, wait := range j.turns[1:] { // a client may connect with its first message
			waits, sum = append(waits, wait), sum+wait
		}
		perSecond += float64(len(j.turns)-1) / sum.Seconds()
	}
	slices.Sort(waits)
	return []float64{waits[len(waits)/2].Seconds() * 1000, waits[len(waits)*99/100].Seconds() * 1000, perSecond}, nil
}
