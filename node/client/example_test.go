package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client"
)

func Example() {
	address, stop := client.NodeForExamples() // "10.0.0.1:4150"
	defer stop()

	producer, err := client.NewProducer(address, nsq.NewConfig())
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()
	if err := producer.Publish("orders", []byte("two coffees")); err != nil {
		log.Fatal(err)
	}

	consumer, err := client.NewConsumer("orders", "kitchen", nsq.NewConfig())
	if err != nil {
		log.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		fmt.Println(string(m.Body))
		consumer.Stop()
		return nil
	}))
	if err := consumer.ConnectToNSQD(address); err != nil {
		log.Fatal(err)
	}
	<-consumer.StopChan
	// Output: two coffees
}

func ExampleWorker() {
	address, stopNode := client.NodeForExamples("two coffees") // "10.0.0.1:4150"
	defer stopNode()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	worker := client.Worker{Topic: "orders", Channel: "kitchen", Nodes: []string{address}, StopTimeout: time.Minute}
	err := worker.Run(ctx, 10, func(ctx context.Context, m *nsq.Message) error {
		stop() // as in a deploy; this job has another minute
		fmt.Println(string(m.Body))
		return ctx.Err()
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: two coffees
}

// A handler answers by its result, so its test needs no node.
func ExampleWorker_testing() {
	cook := func(_ context.Context, m *nsq.Message) error {
		if string(m.Body) != "tea" {
			return fmt.Errorf("%s is not on the menu", m.Body)
		}
		return nil
	}
	fmt.Println(cook(context.Background(), &nsq.Message{Body: []byte("soup")}))
	// Output: soup is not on the menu
}

// Publishes that do not wait for each other are sent in batches.
func ExampleProducer_PublishAsync() {
	address, stop := client.NodeForExamples() // "10.0.0.1:4150,10.0.0.2:4150"
	defer stop()

	producer, err := client.NewProducer(address, nsq.NewConfig())
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()
	orders := []string{"tea", "cake"}
	answers := make(chan *nsq.ProducerTransaction, len(orders))
	for _, order := range orders {
		if err := producer.PublishAsync("orders", []byte(order), answers, order); err != nil {
			log.Fatal(err)
		}
	}
	for range orders {
		switch answer := <-answers; {
		case answer.Error == nil:
			fmt.Println(answer.Args[0], "is published")
		case errors.Is(answer.Error, client.ErrUnconfirmed):
			fmt.Println(answer.Args[0], "may be published")
		default:
			fmt.Println(answer.Args[0], "is not published")
		}
	}
	// Output:
	// tea is published
	// cake is published
}
