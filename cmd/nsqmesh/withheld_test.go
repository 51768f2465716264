package main

import (
	"testing"

	"github.com/nsqio/go-nsq"
)

func TestConsumerListSaysWhyMessagesAreWithheld(t *testing.T) {
	o := startOperator(t)
	o.run("channel", "create", "t/c")
	defer o.consume(0, "t", "c", func(*nsq.Message) {})()
	o.run("channel", "pause", "t/c")
	o.await(0, `WITHHELD .*\nt +c .* the channel is paused `, "consumer", "list", "t/c")
	o.run("channel", "unpause", "t/c")
	o.await(0, `WITHHELD .* TLS\nt +c .* go-nsq/\S+ +- +- +\S+ +no\n`, "consumer", "list", "t/c")
}
