package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// strikeGarbage opens many connections to every port, which send garbage or nothing at all.
func strikeGarbage(_ *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}()
	starts := []string{"", "  V2", "  V1", "GET / HTTP/1.1\r\nX: ", "  V2PUB torture0\n\x7f\xff\xff\xff", "  V2IDENTIFY\n\xff\xff\xff\xff", "POST /mpub?topic=torture0&binary=true HTTP/1.1\r\nContent-Length: 9999999\r\n\r\n"}
	noise := make([]byte, 4096)
	for _, address := range n.where().all {
		for i := range 40 {
			c, err := net.DialTimeout("tcp", address, time.Second)
			if err != nil {
				continue
			}
			conns = append(conns, c)
			for j := range noise {
				noise[j] = byte(rng.IntN(256))
			}
			_ = c.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = c.Write([]byte(starts[i%len(starts)]))
			if i%3 > 0 {
				_, _ = c.Write(noise[:rng.IntN(len(noise))])
			}
		}
	}
	if u, err := net.Dial("udp", n.where().gossip); err == nil {
		conns = append(conns, u)
		for range 200 {
			_, _ = u.Write(noise[:rng.IntN(1400)])
		}
	}
	sleep.For(ctx, d)
	return nil
}

// fewFiles is a node's limit of open files in runs with floods, and flood is the number of connections in one.
const fewFiles, flood = 1024, 1500

// strikeFlood opens more connections to one port than the node may have open files. It still needs some for its disk and other nodes.
func strikeFlood(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	address := n.where().all[rng.IntN(len(n.where().all))]
	open := 0
	for range flood {
		c, err := net.DialTimeout("tcp", address, 100*time.Millisecond)
		if err != nil {
			break
		}
		defer c.Close()
		open++
	}
	t.cfg.logf("%d connections to %s", open, address)
	sleep.For(ctx, d)
	return nil
}

// strikeSlow connects consumers that ask for many messages and read none. Those messages must be redelivered to others.
func strikeSlow(_ *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	for range 5 {
		w, err := dial(n.where().tcp)
		if err != nil {
			return nil
		}
		defer w.Close()
		_ = w.call(nsq.Subscribe(topicName(rng.IntN(topics)), channelName(rng.IntN(channels))))
		_ = w.send(nsq.Ready(100))
	}
	sleep.For(ctx, d)
	return nil
}

// strikeOverload makes producers publish as fast as they can.
func strikeOverload(t *torture, ctx context.Context, _ *node, d time.Duration, _ *rand.Rand) error {
	t.overload.Add(1)
	sleep.For(ctx, d/2)
	t.overload.Add(-1)
	return nil
}

// strikeKeys rotates the gossip key in the documented order.
func strikeKeys(t *torture, ctx context.Context, _ *node, _ time.Duration, _ *rand.Rand) error {
	key, err := t.keyring("generate", "")
	if err != nil {
		return err
	}
	if _, err := t.keyring("add", key); err != nil {
		return err
	}
	t.reloadKeys(ctx)
	list, err := t.keyring("list", "")
	if err != nil {
		return err
	}
	keys := strings.Split(strings.TrimSpace(list), "\n") // the one that encrypts is the first
	for _, step := range [][2]string{{"use", keys[len(keys)-1]}, {"remove", keys[0]}} {
		id, _, _ := strings.Cut(step[1], " ")
		if _, err := t.keyring(step[0], "", id); err != nil {
			return err
		}
		t.reloadKeys(ctx)
	}
	return nil
}

// reloadKeys makes all nodes reload their keys, and gives them time for that.
func (t *torture) reloadKeys(ctx context.Context) {
	for _, n := range t.members() {
		n.signal(syscall.SIGHUP)
	}
	sleep.For(ctx, time.Second)
}

func (t *torture) keyring(verb, input string, args ...string) (string, error) {
	command := []string{"keyring", verb}
	if verb != "generate" {
		command = append(command, "--file="+t.cfg.keyFile)
	}
	cmd := exec.Command(t.cfg.bin, append(command, args...)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("keyring %s: %w", verb, err)
	}
	return string(out), nil
}

// makeKey creates the first gossip key, if keys are to be rotated.
func (t *torture) makeKey() error {
	if !slices.Contains(t.cfg.faults, "keys") {
		return nil
	}
	key, err := t.keyring("generate", "")
	if err != nil {
		return err
	}
	t.cfg.keyFile = t.cfg.dir + "/gossip.keys"
	return os.WriteFile(t.cfg.keyFile, []byte(key), 0o600)
}
