package sim

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// restoreAlone restores a backup on a new node without a mesh, compares a backup of that with it, and consumes its channels.
func (w *world) restoreAlone(file []byte, dir, at string) error {
	o := server.Defaults()
	o.DataPath, o.BroadcastAddress, o.HTTPAddress, o.TCPAddress = dir, at, at+nsqdPort, at+tcpPort
	o.HTTPSAddress, o.LookupTCPAddress, o.LookupHTTPAddress, o.AdminHTTPAddress, o.GossipAddress = "", "", "", "", ""
	o.TrustedNetworks = []string{simulatedNetwork}
	ctx, stop := context.WithCancel(sockets.Isolate(context.Background(), w.net.Host(at)))
	defer stop()
	node, ended := server.New(o), make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() { ended <- node.Run(ctx) })
	select {
	case <-node.Ready():
		defer func() { stop(); running.Wait() }()
	case err := <-ended:
		return fmt.Errorf("start a node: %w", err)
	}
	mesh := backup.Mesh{Client: backupClient{w: w}, Addresses: []string{o.HTTPAddress}, Wait: patience}
	summary, err := backup.Verify(bytes.NewReader(file))
	must(err)
	if _, err := backup.Restore(ctx, mesh, summary, bytes.NewReader(file), false); err != nil {
		return err
	}
	second, err := take(mesh)
	if err != nil {
		return fmt.Errorf("back up the restored node: %w", err)
	}
	if err := compareBackups(file, second); err != nil {
		return err
	}
	return w.consumeRestored(ctx, file, at)
}

// compareBackups returns an error if the second backup lacks an unfinished message of the first, in a topic that is still durable, or has one
// that the first has not.
func compareBackups(first, second []byte) error {
	want, catalog := placesIn(first, false)
	got, _ := placesIn(second, false)
	expired := expiredIn(first, policy.NewRules(catalog.Policies))
	for body, places := range want {
		for _, p := range places {
			there := func(other model.Saved) bool { return other == p || (other.Topic == p.Topic && p.Channel == "") }
			if policy.NewRules(catalog.Policies).For(p.Topic).Durable() && !expired[body] && !slices.ContainsFunc(got[body], there) {
				return fmt.Errorf("the backup has %s in %v, and the restored node in %v", model.Name(body), places, got[body])
			}
		}
	}
	for body, places := range got {
		for _, p := range places {
			if countFor(p, places) > countFor(p, want[body]) {
				return fmt.Errorf("the restored node has %s in %v, and the backup only in %v", model.Name(body), places, want[body])
			}
		}
	}
	return nil
}

// expiredIn returns the bodies of a backup that are older than their message-ttl by now.
func expiredIn(file []byte, rules policy.Rules) map[string]bool {
	expired := map[string]bool{}
	_, _, err := backup.Read(bytes.NewReader(file), func(b backup.Batch) error {
		ttl := rules.For(b.Topic).MessageTTL
		for _, r := range b.Records {
			if ttl > 0 && time.Since(time.Unix(0, r.Timestamp)) > ttl {
				expired[r.Body] = true
			}
		}
		return nil
	})
	must(err)
	return expired
}

// countFor counts the places from which a message can get to one.
func countFor(p model.Saved, places []model.Saved) (n int) {
	for _, other := range places {
		if other == p || other == (model.Saved{Topic: p.Topic}) {
			n++
		}
	}
	return n
}

// consumeRestored consumes the channels of a restored node whose policies drop nothing. Each has to deliver what the backup has for it, in
// an order that the model accepts.
func (w *world) consumeRestored(ctx context.Context, file []byte, at string) error {
	saved, catalog := placesIn(file, false)
	rules, late := policy.NewRules(catalog.Policies), topicsDueAfter(file, time.Now().Add(patience))
	for _, t := range catalog.Topics {
		for _, c := range t.Channels {
			queue, limits := model.Saved{Topic: t.Name, Channel: c.Name}, rules.ForChannel(t.Name, c.Name)
			if t.Name == humTopic || late[t.Name] || limits.MessageTTL > 0 || limits.MaxAttempts > 0 || limits.DropOldest || limits.ChannelIdleDelete > 0 {
				continue
			}
			copies := map[string]int{}
			for body, places := range saved {
				passes, _ := limits.Filter.Passes(body)
				if n := countFor(queue, places); n > 0 && passes {
					copies[body] = n
				}
			}
			bodies, err := w.takeRestored(ctx, at, queue, copies)
			if err != nil {
				return fmt.Errorf("the restored channel %v: %w", queue, err)
			}
			w.tell(func(m *model.Model) { m.Restored(queue, bodies) })
		}
	}
	return nil
}

// topicsDueAfter returns the topics of a backup that have a message which is deferred beyond a time.
func topicsDueAfter(file []byte, limit time.Time) map[string]bool {
	topics := map[string]bool{}
	isLate := func(p backup.Pending) bool { return p.Due > limit.UnixNano() }
	_, _, err := backup.Read(bytes.NewReader(file), func(b backup.Batch) error {
		for _, r := range b.Records {
			topics[b.Topic] = topics[b.Topic] || r.Due > limit.UnixNano() || slices.ContainsFunc(r.Channels, isLate)
		}
		return nil
	})
	must(err)
	return topics
}

// takeRestored returns the first delivery of each body in copies. None may come more often than it says.
func (w *world) takeRestored(ctx context.Context, at string, queue model.Saved, copies map[string]int) (bodies []string, _ error) {
	for _, path := range []string{"/topic/unpause", "/channel/unpause"} {
		err := backupClient{w: w}.Post(ctx, at+nsqdPort, path, url.Values{"topic": {queue.Topic}, "channel": {queue.Channel}}, nil, nil)
		if err != nil {
			return nil, err
		}
	}
	conn, err := w.dial(ctx, at+tcpPort)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "  V2") // the next read reports a broken connection
	c := &wire{conn, w, bufio.NewReader(conn)}
	if a := c.ask(nil, "SUB", queue.Topic, queue.Channel); a.outcome != model.OK {
		return nil, fmt.Errorf("subscribe: %s", a.text)
	}
	c.send(nil, "RDY", 1)
	for missing := maps.Clone(copies); len(missing) > 0; {
		_ = conn.SetReadDeadline(time.Now().Add(2 * patience))
		kind, frame, err := c.read()
		if err != nil {
			return nil, fmt.Errorf("%d messages do not come, such as %s: %w", len(missing), model.Name(slices.Sorted(maps.Keys(missing))[0]), err)
		}
		if kind != messageFrame {
			return nil, fmt.Errorf("its consumer is told %s", frame)
		}
		id, body := string(frame[10:26]), string(frame[26:])
		copies[body]--
		if copies[body] < 0 {
			return nil, fmt.Errorf("%s comes more often than the backup has it", model.Name(body))
		}
		if missing[body] > 0 {
			bodies = append(bodies, body)
		}
		delete(missing, body)
		c.send(nil, "FIN", id)
	}
	return bodies, nil
}
