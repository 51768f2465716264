package lookupd

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	pingPeriod  = 15 * time.Second
	peerTimeout = time.Second // for a connection, and for each read and write
	retryDelay  = time.Second // doubled with each failure, up to the ping period
)

// Daemon is an nsqlookupd's answer to IDENTIFY.
type Daemon struct {
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	HTTPPort         int    `json:"http_port"` // where nsqds ask for channels
	TCPPort          int    `json:"tcp_port"`
	Version          string `json:"version"`
}

// peer is one stock nsqlookupd. It is connected again when there is something to send and the old connection broke.
type peer struct {
	r    *Registrar
	addr string
	wake chan struct{}
	stop context.CancelFunc

	// Only run uses these.
	conn       net.Conn            // nil while there is none
	release    func() bool         // stops conn from being closed when run's context is done
	registered map[string][]string // channels by topic, over conn
	dead       bool                // the last attempt to connect failed, which is logged once

	info atomic.Pointer[Daemon] // nil until it has answered

	mu      sync.Mutex
	changed map[string]bool // topics that changed, and whether one did not exist meanwhile
}

func newPeer(r *Registrar, addr string) *peer {
	return &peer{r: r, addr: addr, wake: make(chan struct{}, 1), changed: map[string]bool{}}
}

func (x *peer) enqueue(topic string, gone bool) {
	x.mu.Lock()
	x.changed[topic] = x.changed[topic] || gone
	x.mu.Unlock()
	sleep.Signal(x.wake)
}

func (x *peer) takeChanged() map[string]bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed := x.changed
	x.changed = map[string]bool{}
	return changed
}

// run sends changes as they come, and PING every 15 s. If the peer cannot be reached it tries again after a pause.
func (x *peer) run(ctx context.Context) {
	defer x.disconnect()
	delay := time.Duration(0)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-x.wake:
		case <-timer.C:
			if x.conn != nil && x.command("PING") != nil {
				x.disconnect()
			}
			timer.Reset(pingPeriod)
		}
		if x.catchUp(ctx) == nil {
			delay = 0
			continue
		}
		delay = min(max(2*delay, retryDelay), pingPeriod)
		timer.Reset(delay)
	}
}

// catchUp brings the peer up to date, over a new connection if the old one is broken.
func (x *peer) catchUp(ctx context.Context) error {
	changed := x.takeChanged()
	if x.conn != nil && x.update(changed) == nil {
		return nil
	}
	err := x.connect(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	switch {
	case err == nil:
		x.r.o.Log.Info("registered with nsqlookupd", "address", x.addr)
	case !x.dead:
		x.r.o.Log.Warn("failed to register with nsqlookupd", "address", x.addr, "err", err)
	}
	if x.dead = err != nil; x.dead {
		x.disconnect()
	}
	return err
}

// connect identifies this node and registers everything.
func (x *peer) connect(ctx context.Context) error {
	x.disconnect()
	dialer := net.Dialer{Timeout: peerTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", x.addr)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	x.setConn(ctx, conn)
	if err := x.write([]byte(magic)); err != nil {
		return fmt.Errorf("send protocol version: %w", err)
	}
	if err := x.identify(); err != nil {
		return fmt.Errorf("identify: %w", err)
	}
	all := map[string]bool{}
	for _, topic := range x.r.queues.Topics() {
		all[topic] = false
	}
	return x.update(all)
}

// setConn switches to a new connection, which is closed when ctx is done.
func (x *peer) setConn(ctx context.Context, conn net.Conn) {
	x.conn, x.registered = conn, map[string][]string{}
	x.release = context.AfterFunc(ctx, func() { _ = conn.Close() })
}

func (x *peer) disconnect() {
	if x.conn != nil {
		x.release()
		_ = x.conn.Close()
		x.conn = nil
	}
}

// update sends the differences between topics and what is registered, in the order of their names.
func (x *peer) update(changed map[string]bool) error {
	for _, topic := range slices.Sorted(maps.Keys(changed)) {
		for _, line := range x.commandsFor(topic, changed[topic]) {
			if err := x.command(line); err != nil {
				return err
			}
		}
	}
	return nil
}

// commandsFor returns the commands that bring a topic up to date. One that was gone meanwhile is registered again, because tools
// delete it on the nsqlookupd as well. Registering a channel registers its topic.
func (x *peer) commandsFor(topic string, gone bool) (lines []string) {
	channels, exists := x.r.queues.Channels(topic)
	registered, known := x.registered[topic]
	gone = gone || !exists
	for _, channel := range registered {
		if gone || !slices.Contains(channels, channel) {
			lines = append(lines, "UNREGISTER "+topic+" "+channel)
		}
	}
	if known && gone {
		lines = append(lines, "UNREGISTER "+topic)
		delete(x.registered, topic)
		registered, known = nil, false
	}
	if !exists {
		return lines
	}
	if !known && len(channels) == 0 {
		lines = append(lines, "REGISTER "+topic)
	}
	for _, channel := range channels {
		if !slices.Contains(registered, channel) {
			lines = append(lines, "REGISTER "+topic+" "+channel)
		}
	}
	x.registered[topic] = channels
	return lines
}

// command sends a command and waits for the answer. Its content does not matter: after an error the peer closes the connection.
func (x *peer) command(line string) error {
	err := x.write([]byte(line + "\n"))
	if err == nil {
		_, err = x.readAnswer()
	}
	if err != nil {
		return fmt.Errorf("send %s: %w", line, err)
	}
	return nil
}

func (x *peer) write(b []byte) error {
	_ = x.conn.SetWriteDeadline(time.Now().Add(peerTimeout))
	_, err := x.conn.Write(b)
	return err
}

func (x *peer) readAnswer() ([]byte, error) {
	_ = x.conn.SetReadDeadline(time.Now().Add(peerTimeout))
	var prefix [4]byte
	if _, err := io.ReadFull(x.conn, prefix[:]); err != nil {
		return nil, err
	}
	size := int64(int32(binary.BigEndian.Uint32(prefix[:])))
	if size < 0 || size > x.r.o.MaxBodySize {
		return nil, errors.New("answer too large")
	}
	b, err := io.ReadAll(io.LimitReader(x.conn, size))
	if err == nil && int64(len(b)) < size {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

func (x *peer) identify() error {
	body, _ := json.Marshal(x.r.o.Node) // strings and numbers cannot fail
	b := binary.BigEndian.AppendUint32([]byte("IDENTIFY\n"), uint32(len(body)))
	if err := x.write(append(b, body...)); err != nil {
		return err
	}
	answer, err := x.readAnswer()
	if err != nil {
		return err
	}
	var d Daemon
	if err := json.Unmarshal(answer, &d); err != nil {
		return fmt.Errorf("answer %q: %w", answer, err)
	}
	if d.BroadcastAddress == "" {
		x.r.o.Log.Error("nsqlookupd has no broadcast address, so new topics start without its channels", "address", x.addr)
	}
	x.info.Store(&d)
	return nil
}
