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

	"github.com/nsqio/go-nsq"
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

	config := nsq.NewConfig()
	config.MaxAttempts = 0 // or go-nsq itself drops a job after five attempts
	consumer, err := nsq.NewConsumer("jobs", "workers", config)
	if err != nil {
		return err
	}
	consumer.SetLoggerLevel(nsq.LogLevelWarning)
	consumer.AddHandler(nsq.HandlerFunc(handle))
	if err := consumer.ConnectToNSQD(node); err != nil {
		return err
	}
	<-ctx.Done()
	consumer.Stop()
	<-consumer.StopChan
	return nil
}

func handle(m *nsq.Message) error {
	if err := work(string(m.Body), m.Attempts); err != nil {
		fmt.Printf("%q, attempt %d: %v\n", m.Body, m.Attempts, err)
		m.RequeueWithoutBackoff(0) // one bad job need not slow down the others
		return nil
	}
	fmt.Printf("%q, attempt %d: done\n", m.Body, m.Attempts)
	return nil
}

// work stands for your own code.
func work(job string, attempt uint16) error {
	if job == "broken" || (job == "flaky" && attempt == 1) {
		return errors.New("failed")
	}
	return nil
}
