package main

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

type redisServer struct {
	address string
	retain  bool
	tls     *tls.Config
}

func startRedis(v *server, l level) (broker, error) {
	logging.Disable() // it reports every server that was killed
	address, port := freeAddress()
	words := []string{"redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", v.dir}
	if l != unset {
		words = append(words, "--save", "")
	}
	switch l {
	case files:
		words = append(words, "--appendonly", "yes", "--appendfsync", "everysec")
	case fsync:
		words = append(words, "--appendonly", "yes", "--appendfsync", "always")
	}
	if v.setup.tls {
		words = append(words, "--port", "0", "--tls-port", port, "--tls-cert-file", v.cert.file, "--tls-key-file", v.cert.keyFile, "--tls-auth-clients", "no")
	}
	if err := v.run(address, nil, words...); err != nil {
		return nil, err
	}
	r := redisServer{address, v.retain, v.cert.client}
	c, ctx := r.dial(), context.Background()
	defer c.Close()
	if err := retry(func() error { return c.Ping(ctx).Err() }); err != nil { // after a crash it reads its files first
		return nil, err
	}
	for _, s := range v.setup.subscriptions() {
		err := c.XGroupCreateMkStream(ctx, s.topic, s.channel(), "0").Err()
		if err != nil && !strings.HasPrefix(err.Error(), "BUSYGROUP") {
			return nil, err
		}
	}
	return r, nil
}

func (r redisServer) rewind() error {
	c := r.dial()
	defer c.Close()
	return c.XGroupSetID(context.Background(), "bench", "c", "0").Err()
}

func (r redisServer) dial() *redis.Client {
	return redis.NewClient(&redis.Options{Addr: r.address, TLSConfig: r.tls, PoolSize: 1, DisableIdentity: true})
}

func (r redisServer) publish(j *job, window int, _ bool) error {
	c, ctx := r.dial(), context.Background()
	defer c.Close()
	for m := j.next(window); m != nil; m = j.next(window) {
		_, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
			for _, body := range m {
				p.XAdd(ctx, &redis.XAddArgs{Stream: j.topic(body), Values: []any{"b", body}})
			}
			return nil
		})
		if err != nil {
			return err
		}
		j.confirmed.Add(int64(len(m)))
	}
	return nil
}

func (r redisServer) consume(j *job, s subscription) (stop func(), err error) {
	c := r.dial()
	name, _ := freeAddress()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		// An acknowledgement is sent with the next read, which saves a round trip and an fsync.
		pending := c.Pipeline()
		for next := "0"; j.crashed && next != "0-0" && ctx.Err() == nil; {
			var messages []redis.XMessage
			messages, next, _ = c.XAutoClaim(ctx, &redis.XAutoClaimArgs{Stream: s.topic, Group: s.channel(), Consumer: name, Start: next, Count: prefetch}).Result()
			r.handle(j, s, messages, pending)
		}
		for ctx.Err() == nil {
			read := pending.XReadGroup(ctx, &redis.XReadGroupArgs{Group: s.channel(), Consumer: name, Streams: []string{s.topic, ">"},
				Count: int64(j.prefetch()), Block: 100 * time.Millisecond})
			_, _ = pending.Exec(context.Background()) // read has the error that matters
			if got, err := read.Result(); err == nil {
				r.handle(j, s, got[0].Messages, pending)
			} else if !errors.Is(err, redis.Nil) {
				time.Sleep(100 * time.Millisecond)
			}
		}
		_, _ = pending.Exec(context.Background())
	}()
	return func() { cancel(); <-ended; c.Close() }, nil
}

// handle passes messages to j, and adds one acknowledgement for all of them to the pipeline.
func (r redisServer) handle(j *job, s subscription, messages []redis.XMessage, pending redis.Pipeliner) {
	if len(messages) == 0 {
		return
	}
	ids := make([]string, len(messages))
	for i, m := range messages {
		ids[i] = m.ID
		j.recordArrival(s, []byte(m.Values["b"].(string)))
	}
	if r.retain {
		pending.XAck(context.Background(), s.topic, s.channel(), ids...)
	} else {
		pending.XAckDel(context.Background(), s.topic, s.channel(), "ACKED", ids...) // deletes messages that all groups have acknowledged
	}
}
