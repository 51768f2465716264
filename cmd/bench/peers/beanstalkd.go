package main

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beanstalkd/go-beanstalk"
)

type beanstalkServer struct{ address string }

func startBeanstalkd(v *server, l level) (broker, error) {
	if v.setup.tls {
		return nil, fmt.Errorf("%w: no TLS", errCannot)
	}
	if v.setup.groups > 1 {
		return nil, fmt.Errorf("%w: no fan-out", errCannot)
	}
	address, port := freeAddress()
	words := []string{"beanstalkd", "-l", "127.0.0.1", "-p", port}
	switch l {
	case files:
		words = append(words, "-b", v.dir, "-F")
	case fsync:
		words = append(words, "-b", v.dir, "-f", "0")
	}
	return beanstalkServer{address}, v.run(address, nil, words...)
}

// publish has a goroutine for each unconfirmed message, because the client has no asynchronous calls. They share a connection.
func (b beanstalkServer) publish(j *job, window int, _ bool) error {
	c, err := beanstalk.Dial("tcp", b.address)
	if err != nil {
		return err
	}
	defer c.Close()
	errs := make(chan error, window)
	for range window {
		go func() {
			for m := j.next(1); m != nil; m = j.next(1) {
				if _, err := beanstalk.NewTube(c, j.topic(m[0])).Put(m[0], 1, 0, time.Minute); err != nil {
					errs <- err
					return
				}
				j.confirmed.Add(1)
			}
			errs <- nil
		}()
	}
	for range window {
		err = errors.Join(err, <-errs)
	}
	return err
}

// consume uses 16 connections, or one for each of many topics, because a reservation that waits holds up all commands after it.
func (b beanstalkServer) consume(j *job, s subscription) (stop func(), err error) {
	var ended atomic.Bool
	var all sync.WaitGroup
	conns := max(1, 16/len(j.topics))
	if j.untuned {
		conns = 1
	}
	for range conns {
		c, err := beanstalk.Dial("tcp", b.address)
		if err != nil {
			return nil, err
		}
		all.Go(func() {
			defer c.Close()
			tube := beanstalk.NewTubeSet(c, s.topic)
			for !ended.Load() {
				if id, body, err := tube.Reserve(time.Second); err == nil {
					j.recordArrival(s, body)
					_ = c.Delete(id)
				}
			}
		})
	}
	return func() { ended.Store(true); all.Wait() }, nil
}
