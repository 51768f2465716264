// Command ordered shows that many handlers get the events of each account once and in order, under the policy in mesh.toml.
package main

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	steps    = 5
	handlers = 8
)

var accounts = []string{"cash", "rent", "savings"}

type event struct {
	ID      string `json:"id"`
	Account string `json:"account"`
	Step    int    `json:"step"`
}

func main() {
	node := flag.String("node", "127.0.0.1:4150", "TCP address of any node")
	flag.Parse()
	slog.SetLogLoggerLevel(slog.LevelWarn) // go-nsq logs each connection
	if err := publish(*node); err != nil {
		log.Fatal(err)
	}
	handled, err := consume(*node)
	if err != nil {
		log.Fatal(err)
	}
	for _, account := range accounts {
		fmt.Println(account, handled[account])
	}
}

func publish(node string) error {
	producer, err := nsq.NewProducer(node, nsq.NewConfig())
	if err != nil {
		return err
	}
	defer producer.Stop()
	for step := 1; step <= steps; step++ {
		for _, account := range accounts {
			body, _ := json.Marshal(event{rand.Text(), account, step})
			for range 2 { // as a producer does that has missed the answer
				if err := insist(producer, body); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// insist publishes until it works, which is safe because the mesh leaves out an id that it has stored.
func insist(producer *nsq.Producer, body []byte) (err error) {
	for range 30 {
		if err = producer.Publish("ledger", body); err == nil {
			break
		}
		time.Sleep(time.Second)
	}
	return err
}

// consume returns the steps of each account, in the order in which handlers have finished them.
func consume(node string) (map[string][]int, error) {
	config := nsq.NewConfig()
	config.MaxInFlight = handlers
	consumer, err := nsq.NewConsumer("ledger", "balances", config)
	if err != nil {
		return nil, err
	}
	total := steps * len(accounts)
	finished := make(chan event, total)
	consumer.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error {
		var e event
		if err := json.Unmarshal(m.Body, &e); err != nil {
			return err
		}
		time.Sleep(time.Duration(steps-e.Step) * 10 * time.Millisecond) // without a key, later steps would overtake
		finished <- e
		return nil
	}), handlers)
	if err := consumer.ConnectToNSQD(node); err != nil {
		return nil, err
	}
	handled := map[string][]int{}
	for range total {
		e := <-finished
		handled[e.Account] = append(handled[e.Account], e.Step)
	}
	consumer.Stop()
	<-consumer.StopChan
	return handled, nil
}
