// This program is built with the Go client of an earlier release. One producer publishes to the topic payments and, in
// between, to the topic full, which refuses everything. A consumer then takes the payments from the channel billing.
// It prints how many payments were acknowledged.
//
//	client TCP-ADDRESS LOOKUP-ADDRESS
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client"
)

func main() {
	payments := publish(os.Args[1])
	consume(os.Args[2], payments)
	fmt.Println(payments)
}

// publish returns the number of payments, whose bodies count from 0.
func publish(address string) (payments int) {
	p, err := client.NewProducer(address, nsq.NewConfig())
	must(err)
	defer p.Stop()
	p.SetTimeout(time.Minute)
	next := func() []byte {
		payments++
		return []byte(strconv.Itoa(payments - 1))
	}

	// These share writes, so that payments are under way behind each refusal.
	const rounds, behind = 10, 20
	for range rounds {
		refusal, answers := make(chan *nsq.ProducerTransaction, 1), make(chan *nsq.ProducerTransaction, behind)
		must(p.PublishAsync("full", []byte("one more"), refusal))
		for range behind {
			body := next()
			must(p.PublishAsync("payments", body, answers, body))
		}
		mustBeRefused("a publish to the full topic", (<-refusal).Error)
		for range behind {
			// The node hangs up after each refusal, which may use up the tries of a payment. It is not stored then.
			answer := <-answers
			if isRefusal(answer.Error) {
				answer.Error = p.Publish("payments", answer.Args[0].([]byte))
			}
			must(answer.Error)
		}
	}

	mustBeRefused("a batch for the full topic", p.MultiPublish("full", [][]byte{{1}, {2}}))
	must(p.MultiPublish("payments", [][]byte{next(), next()}))
	mustBeRefused("a delay of a year", p.DeferredPublish("payments", 365*24*time.Hour, []byte("late")))
	must(p.DeferredPublish("payments", 10*time.Millisecond, next()))
	mustBeRefused("an invalid name", p.Publish("pay/ments", []byte("nowhere")))
	must(p.Publish("payments", next()))
	return payments
}

// consume returns when it has finished each payment. It requeues the first delivery of some.
func consume(lookup string, payments int) {
	config := nsq.NewConfig()
	config.MaxInFlight, config.LookupdPollInterval = 50, time.Second
	c, err := client.NewConsumer("payments", "billing", config)
	must(err)
	missing, complete := map[string]bool{}, make(chan struct{})
	for i := range payments {
		missing[strconv.Itoa(i)] = true
	}
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		body := string(m.Body)
		if m.Attempts == 1 && len(body) == 1 {
			m.RequeueWithoutBackoff(0)
		} else if missing[body] {
			if delete(missing, body); len(missing) == 0 {
				close(complete)
			}
		}
		return nil
	}))
	must(c.ConnectToNSQLookupd(lookup))
	<-complete
	c.Stop()
	<-c.StopChan
}

func isRefusal(err error) bool { return errors.As(err, new(nsq.ErrProtocol)) }

func mustBeRefused(what string, err error) {
	if !isRefusal(err) {
		log.Fatalf("%s got %v, want a refusal", what, err)
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
