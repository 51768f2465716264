package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client"
)

// work connects our own client, named pod-7, to one node.
func (o operator) work(node int, topic string, handle nsq.HandlerFunc) {
	config := nsq.NewConfig()
	config.ClientID, config.Hostname, config.DialTimeout = "pod-7", "rack\x1b", time.Minute
	config.DefaultRequeueDelay = 0
	c, _ := client.NewConsumer(topic, "billing", config)
	c.SetLogger(nil, nsq.LogLevelError)
	c.AddHandler(handle)
	if err := c.ConnectToNSQD(o.nodes[node].TCP); err != nil {
		o.Fatal(err)
	}
	o.Cleanup(c.Stop)
}

const workerPattern = `pod-7 on rack\\x1b \(127\.0\.0\.1:\d+\)`

func TestARelayedFailureSaysWhoAndWhy(t *testing.T) {
	t.Parallel()
	mesh := startOperator(t)
	for topic, settings := range durabilities {
		t.Run(topic, func(t *testing.T) {
			o := operator{t, mesh.nodes, mesh.dirs}
			o.setPolicy(topic, settings+" max-attempts=7 dead-letter-topic="+topic+"_dead") // more than go-nsq's limit
			seen := make(chan string, 100)
			o.work(2, topic, func(m *nsq.Message) error {
				seen <- string(m.ID[:])
				return errors.New("no such\naccount \x1b[2J" + strings.Repeat("ü", 100_000))
			})
			o.publish(1, topic, "order", 1)
			const text = `no such\\naccount \\x1b\[2Jü{100,128}\.\.\.\n`
			o.await(0, `7 +requeued .* order 00 +[0-9a-f]{16} +`+workerPattern+` +`+text, "dead-letter", "list", topic)
			id := <-seen
			o.await(0, id, "dead-letter", "list", topic)
			o.await(0, fmt.Sprintf(`billing .* 7 +%s +%s +requeued +%s`, workerPattern, id, text), "channel", "lag", topic)
			trace := id + `, attempt 7, requeued by ` + workerPattern + ` at .*\n    no such\n    account \\x1b\[2Jü+\n.* left out .*\n    ü+\n$`
			o.await(0, trace, "channel", "info", topic+"/billing", "--traces")
			o.await(0, trace, "dead-letter", "errors", topic, "--traces")
			o.await(0, `"traces": ?\[\s*{\s*"fingerprint"`, "dead-letter", "errors", topic, "--traces", "-o", "json")
			o.await(0, "1 letter whose error matches only in another case", "dead-letter", "list", topic, "--error=No such")
			o.await(0, "^no dead letters\n$", "dead-letter", "list", topic, "--error=Other")
			o.await(2, "only for errors", "dead-letter", "drop", topic, "--all", "--traces")
			o.shows("/messages?state=waiting&topic="+topic+"*", `(?s)Waiting <b>0<.*Dead letters <b>1<.*No waiting message`)
			o.shows("/messages?state=waiting&topic="+topic+"_dead", "No waiting message")
			o.shows("/messages?topic="+topic, "Kept in the topic")
			o.shows("/", `including \d dead letter`)
		})
	}
}

func TestANewLeaderLearnsWhoFailedTheLastAttempt(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders", "replicas=3 max-attempts=1 dead-letter-topic=dead")
	started, proceed := make(chan bool, 10), make(chan bool)
	o.work(1, "orders", func(*nsq.Message) error {
		started <- true
		<-proceed
		return errors.New("too late")
	})
	o.publish(2, "orders", "order", 1)
	<-started
	o.await(0, "in flight in billing", "message", "list", "orders")
	if leader := o.found("message", "list", "orders")[0].Places[0].Node; leader != "node3" {
		close(proceed)
		t.Skipf("the publish was forwarded to %s, because the journal of node3 was not ready", leader)
	}
	o.nodes[2].Crash()
	close(proceed)
	o.await(0, workerPattern+" +too late\n", "dead-letter", "list", "dead")
}
