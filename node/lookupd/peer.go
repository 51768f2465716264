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

	"github.com/nsqmesh/nsqmesh/internal/sleep"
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
	registrar *Registrar
	addr      string
	wake      chan struct{}
	stop      context.CancelFunc

	// Only run uses these.
	conn       net.Conn            // nil while there is none
	release    func() bool         // stops conn from being closed when run's context is done
	registered map[string][]string // channels by topic, over conn
	failing    bool                // the last attempt to connect failed, which is logged once

	info atomic.Pointer[Daemon] // nil until it has answered

	mu      sync.Mutex
	changed map[string]bool // topics that changed, and whether one did not exist meanwhile
}

func newPeer(r *Registrar, addr string) *peer {
	return &peer{registrar: r, addr: addr, wake: make(chan struct{}, 1), changed: map[string]bool{}}
}

func (p *peer) enqueue(topic string, deleted bool) {
	p.mu.Lock()
	p.changed[topic] = p.changed[topic] || deleted
	p.mu.Unlock()
	sleep.Signal(p.wake)
}

func (p *peer) takeChanged() map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := p.changed
	p.changed = map[string]bool{}
	return changed
}

// run sends changes as they come, and PING every 15 s. If the peer cannot be reached it tries again after a pause.
func (p *peer) run(ctx context.Context) {
	defer p.disconnect()
	delay := time.Duration(0)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-timer.C:
			if p.conn != nil && p.command("PING") != nil {
				p.disconnect()
			}
			timer.Reset(pingPeriod)
		}
		if p.catchUp(ctx) == nil {
			delay = 0
			continue
		}
		delay = min(max(2*delay, retryDelay), pingPeriod)
		timer.Reset(delay)
	}
}

// catchUp brings the peer up to date, over a new connection if the old one is broken.
func (p *peer) catchUp(ctx context.Context) error {
	changed := p.takeChanged()
	if p.conn != nil && p.update(changed) == nil {
		return nil
	}
	err := p.connect(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	switch {
	case err == nil:
		p.registrar.o.Log.Info("registered with nsqlookupd", "address", p.addr)
	case !p.failing:
		p.registrar.o.Log.Warn("failed to register with nsqlookupd", "address", p.addr, "err", err)
	}
	if p.failing = err != nil; p.failing {
		p.disconnect()
	}
	return err
}

// connect identifies this node and registers everything.
func (p *peer) connect(ctx context.Context) error {
	p.disconnect()
	dialer := net.Dialer{Timeout: peerTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", p.addr)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	p.setConn(ctx, conn)
	if err := p.write([]byte(magic)); err != nil {
		return fmt.Errorf("send protocol version: %w", err)
	}
	if err := p.identify(); err != nil {
		return fmt.Errorf("identify: %w", err)
	}
	all := map[string]bool{}
	for _, topic := range p.registrar.queues.Topics() {
		all[topic] = false // not deleted
	}
	return p.update(all)
}

func (p *peer) setConn(ctx context.Context, conn net.Conn) {
	p.conn, p.registered = conn, map[string][]string{}
	p.release = context.AfterFunc(ctx, func() { _ = conn.Close() })
}

func (p *peer) disconnect() {
	if p.conn != nil {
		p.release()
		_ = p.conn.Close()
		p.conn = nil
	}
}

// update registers and unregisters what has changed. changed says for each topic whether it was deleted meanwhile.
func (p *peer) update(changed map[string]bool) error {
	for _, topic := range slices.Sorted(maps.Keys(changed)) {
		for _, line := range p.commandsFor(topic, changed[topic]) {
			if err := p.command(line); err != nil {
				return err
			}
		}
	}
	return nil
}

// commandsFor returns the commands that bring a topic up to date. One that was deleted meanwhile is registered again, because tools
// delete it on the nsqlookupd as well. Registering a channel registers its topic.
func (p *peer) commandsFor(topic string, deleted bool) (lines []string) {
	channels, exists := p.registrar.queues.Channels(topic)
	registered, known := p.registered[topic]
	deleted = deleted || !exists
	for _, channel := range registered {
		if deleted || !slices.Contains(channels, channel) {
			lines = append(lines, "UNREGISTER "+topic+" "+channel)
		}
	}
	if known && deleted {
		lines = append(lines, "UNREGISTER "+topic)
		delete(p.registered, topic)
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
	p.registered[topic] = channels
	return lines
}

// command sends a command and waits for the answer. Its content does not matter: after an error the peer closes the connection.
func (p *peer) command(line string) error {
	err := p.write([]byte(line + "\n"))
	if err == nil {
		_, err = p.readAnswer()
	}
	if err != nil {
		return fmt.Errorf("send %s: %w", line, err)
	}
	return nil
}

func (p *peer) write(b []byte) error {
	_ = p.conn.SetWriteDeadline(time.Now().Add(peerTimeout))
	_, err := p.conn.Write(b)
	return err
}

func (p *peer) readAnswer() ([]byte, error) {
	_ = p.conn.SetReadDeadline(time.Now().Add(peerTimeout))
	var prefix [4]byte
	if _, err := io.ReadFull(p.conn, prefix[:]); err != nil {
		return nil, err
	}
	size := int64(int32(binary.BigEndian.Uint32(prefix[:])))
	if size < 0 || size > p.registrar.o.MaxBodySize {
		return nil, errors.New("answer too large")
	}
	b, err := io.ReadAll(io.LimitReader(p.conn, size))
	if err == nil && int64(len(b)) < size {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

func (p *peer) identify() error {
	body, _ := json.Marshal(identity{p.registrar.o.Node, p.registrar.o.Member}) // strings and numbers cannot fail
	b := binary.BigEndian.AppendUint32([]byte("IDENTIFY\n"), uint32(len(body)))
	if err := p.write(append(b, body...)); err != nil {
		return err
	}
	answer, err := p.readAnswer()
	if err != nil {
		return err
	}
	var d Daemon
	if err := json.Unmarshal(answer, &d); err != nil {
		return fmt.Errorf("answer %q: %w", answer, err)
	}
	if d.BroadcastAddress == "" {
		p.registrar.o.Log.Error("nsqlookupd has no broadcast address, so new topics start without its channels", "address", p.addr)
	}
	p.info.Store(&d)
	return nil
}
