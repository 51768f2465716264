// Command worker does jobs that may fail. It leaves delays and giving up to the policy in mesh.toml.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client"
)

func main() {
	node := flag.String("node", "127.0.0.1:4150", "TCP address of any node")
	flag.Parse()
	if err := run(*node); err != nil {
		log.Fatal(err)
	}
}

func run(node string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	worker := client.Worker{Topic: "jobs", Channel: "workers", Nodes: []string{node}}
	return worker.Run(ctx, 1, handle) // one job at a time; after a signal, it lets the running job end
}

func handle(ctx context.Context, m *nsq.Message) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // so that a job that hangs fails, and frees its handler
	defer cancel()
	if err := work(ctx, string(m.Body), m.Attempts); err != nil {
		return fmt.Errorf("%q, attempt %d: %w", m.Body, m.Attempts, err) // which is logged here, and shown by the mesh
	}
	fmt.Printf("%q, attempt %d: done\n", m.Body, m.Attempts)
	return nil
}

// work stands for your own code. The file printer.jam plays an outage, in which every job fails.
func work(ctx context.Context, job string, attempt uint16) error {
	select {
	case <-time.After(200 * time.Millisecond):
	case <-ctx.Done():
		return ctx.Err()
	}
	if _, err := os.Stat("printer.jam"); err == nil {
		return errors.New("the printer is jammed")
	}
	if job == "broken" || (job == "flaky" && attempt == 1) {
		return errors.New("the printer is out of paper")
	}
	return nil
}
