// Drills is the client side of internal/testing/drills/run. It runs in a pod, publishes numbered messages with go-nsq, and counts what
// each channel delivers.
//
// It prints "started" once messages flow. After a line on standard input it stops all clients and prints "stopped". After
// another line it consumes the backlog, prints the counts, and fails if they break a promise.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

var (
	service  = flag.String("service", "", "DNS `name` of the mesh's Service")
	token    = flag.String("token", "", "log in with this `token`, over TLS")
	maxPause = flag.Duration("max-pause", time.Hour, "fail if a consumer gets no message for this `duration`")
)

// patience is longer than a pod takes to start, and than the timeout of a message in flight.
const patience = 3 * time.Minute

func main() {
	flag.Parse()
	var topics []*topic
	for _, name := range flag.Args() {
		topics = append(topics, newTopic(name))
	}
	each := func(step func(*topic)) {
		var steps sync.WaitGroup
		for _, t := range topics {
			steps.Go(func() { step(t) })
		}
		steps.Wait()
	}
	input := bufio.NewScanner(os.Stdin)
	announce := func(state string) {
		fmt.Println(state)
		if !input.Scan() {
			log.Fatal("the drill was interrupted")
		}
	}

	each((*topic).createChannels)
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		defer stop()
		announce("started")
	}()
	each(func(t *topic) { t.run(ctx) })
	announce("stopped")
	each((*topic).consumeBacklog)

	status := 0
	for _, t := range topics {
		if !t.report() {
			status = 1
		}
	}
	os.Exit(status)
}

// advisedConfig returns the settings that docs/clients.md advises.
func advisedConfig() *nsq.Config {
	config := nsq.NewConfig()
	config.LookupdPollInterval = time.Second
	config.LookupdPollTimeout = 2 * time.Second
	config.HeartbeatInterval = 5 * time.Second
	config.ReadTimeout = 15 * time.Second
	config.MaxInFlight = 100
	config.MaxAttempts = 0
	config.AuthSecret, config.TlsV1 = *token, *token != ""
	config.LookupdAuthorization = false // lookups are not encrypted
	return config
}

// await reports whether done became true within patience.
func await(done func() bool) bool {
	for began := time.Now(); time.Since(began) < patience; time.Sleep(250 * time.Millisecond) {
		if done() {
			return true
		}
	}
	return false
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
