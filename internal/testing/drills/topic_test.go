package main

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

func TestLossDisorderAndPausesFailADrill(t *testing.T) {
	for _, c := range []struct {
		topic     string
		delivered []int64
		pause     time.Duration
		passes    bool
	}{
		{keyedTopic, []int64{0, 1, 0, 2}, 0, true},
		{keyedTopic, []int64{0, 2, 1}, 0, false},
		{"memory", []int64{0, 2, 1}, 0, true},
		{"memory", []int64{-1, 0, 0, 2, 3}, 0, false},
		{"memory", []int64{0, 1, 2}, *maxPause, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			topic := newTopic(c.topic)
			topic.next += 3
			for _, id := range c.delivered {
				time.Sleep(c.pause)
				for _, channel := range topic.channels() {
					channel.HandleMessage(&nsq.Message{Body: fmt.Appendf(nil, bodyFormat, 0, topic.first+id)})
				}
			}
			if topic.report() != c.passes {
				t.Errorf("%+v: got the opposite", c)
			}
		})
	}
}

func TestRepeatedLongJobFailsADrill(t *testing.T) {
	for attempts, passes := range map[uint16]bool{1: true, 2: false} {
		topic := newTopic(longTopic)
		topic.lookup.HandleMessage(&nsq.Message{Attempts: attempts, Body: fmt.Appendf(nil, bodyFormat, 0, topic.first)})
		if topic.report() != passes {
			t.Errorf("attempt %d: got the opposite", attempts)
		}
	}
}
