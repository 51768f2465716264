package client

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/nsqio/go-nsq"
)

const (
	// handshakeTimeout limits a consumer's whole handshake. It is long, because AUTH makes the node
	// query an HTTP server.
	handshakeTimeout = 10 * time.Second

	// maxHandshakeFrame limits one answer in the handshake, in bytes.
	maxHandshakeFrame = 1 << 20

	// stockMaxReady is the highest RDY count of a server that does not report its limit.
	stockMaxReady = 2500
)

// errHTTP says that an address is that of a node's HTTP server.
var errHTTP = errors.New("unexpected HTTP response, a nsqd TCP endpoint is required")

// processID lets the nodes tell the connections of this process from those of an equal one on the same host.
var processID = rand.Text()

// conn is a connection to an nsqd after the handshake.
type conn struct {
	socket *socket

	// in and out are the socket with the negotiated encryption and compression. Every write is sent
	// at once.
	in  io.Reader
	out io.Writer

	server serverInfo
}

// serverInfo is a server's answer to IDENTIFY.
type serverInfo struct {
	nsq.IdentifyResponse

	// MsgTimeout is the message timeout in milliseconds, or 0 if the server does not say.
	MsgTimeout int64 `json:"msg_timeout"`

	// MaxMsgTimeout is for how many milliseconds touches can keep a message, or 0 if the server does not say.
	MaxMsgTimeout int64 `json:"max_msg_timeout"`

	// RequeueErrors is set if a REQ may say why its message has failed.
	RequeueErrors bool `json:"requeue_errors"`

	// RequeueVerdicts is set if a REQ may reject or postpone its message.
	RequeueVerdicts bool `json:"requeue_verdicts"`

	// Cancel is set if the server knows the command CANCEL.
	Cancel bool `json:"cancel"`

	// Epochs is set if the server knows the command EPOCH; see failover.go.
	Epochs bool `json:"epochs"`

	// Fields is set if the server knows the command FIELDS.
	Fields bool `json:"fields"`
}

// dial connects to a node and agrees with it on encryption, compression and everything else in config, within timeout. open may be nil,
// and sourceTopic empty.
func dial(ctx context.Context, open Dialer, address, sourceTopic string, config *nsq.Config, timeout time.Duration) (*conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errAnswerTimeout)
	defer cancel()
	c, err := dialOnce(ctx, open, address, sourceTopic, config)
	if err != nil && usesTLSIfRequired(config) && strings.Contains(err.Error(), "TLS required") {
		secure := *config
		secure.TlsV1 = true
		return dialOnce(ctx, open, address, sourceTopic, &secure)
	}
	return c, err
}

// usesTLSIfRequired reports whether config has a secret and TLS settings, but TLS is off. The handshake must then find
// out before AUTH whether the node requires TLS, or the secret would cross the network unencrypted only to be refused.
func usesTLSIfRequired(config *nsq.Config) bool {
	return config.AuthSecret != "" && config.TlsConfig != nil && !config.TlsV1
}

// dialOnce opens a socket and performs the handshake. If ctx ends first, it closes the socket to
// interrupt that.
func dialOnce(ctx context.Context, open Dialer, address, sourceTopic string, config *nsq.Config) (*conn, error) {
	s, err := openSocket(ctx, open, address, config)
	if err != nil {
		return nil, err
	}
	c := &conn{socket: s, in: s, out: s}
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	err = c.handshake(address, sourceTopic, config)
	if !stop() {
		return nil, fmt.Errorf("handshake with %s: %w", address, context.Cause(ctx))
	}
	if err != nil {
		_ = s.Close()
		return nil, err
	}
	return c, nil
}

// handshake sends IDENTIFY, turns on the negotiated encryption and compression, and sends AUTH if the
// server requires it.
func (c *conn) handshake(address, sourceTopic string, config *nsq.Config) error {
	opening := nsq.MagicV2
	if usesTLSIfRequired(config) {
		opening = slices.Concat(opening, []byte("NOP\n")) // only a node that requires TLS refuses it
	}
	// A custom Dialer may adjust the settings for one connection, such as to keep the secret from an untrusted server.
	if custom, ok := c.socket.Conn.(interface{ Configure(*nsq.Config) }); ok {
		config = new(*config)
		custom.Configure(config)
	}
	if err := c.identify(opening, sourceTopic, config); err != nil {
		return nsq.ErrIdentify{Reason: err.Error()}
	}
	if err := c.upgrade(address, config); err != nil {
		return nsq.ErrIdentify{Reason: err.Error()}
	}
	if !c.server.AuthRequired {
		return nil
	}
	if config.AuthSecret == "" {
		return errors.New("Auth Required") // go-nsq has the same text
	}
	if custom, ok := c.socket.Conn.(interface{ AllowPlainSecret() error }); ok && !c.server.TLSv1 {
		if err := custom.AllowPlainSecret(); err != nil {
			return err
		}
	}
	command, _ := nsq.Auth(config.AuthSecret) // it cannot fail
	if _, err := c.roundTrip(nil, command); err != nil {
		return fmt.Errorf("authenticate: %w", err)
	}
	return nil
}

// identify sends opening and an IDENTIFY with the settings of config and this client's extensions. It
// stores the answer in c.server.
func (c *conn) identify(opening []byte, sourceTopic string, config *nsq.Config) error {
	fields := map[string]any{
		"client_id": config.ClientID, "hostname": config.Hostname, "user_agent": config.UserAgent, "feature_negotiation": true,
		"tls_v1": config.TlsV1, "deflate": config.Deflate, "deflate_level": config.DeflateLevel, "snappy": config.Snappy,
		"heartbeat_interval": milliseconds(config.HeartbeatInterval), "sample_rate": config.SampleRate,
		"output_buffer_size": config.OutputBufferSize, "output_buffer_timeout": milliseconds(config.OutputBufferTimeout),
		"msg_timeout": milliseconds(config.MsgTimeout), "report_duplicates": true, "reads_after_error": true, "report_retries": true,
		"cancel": true, "epochs": true, "fields": true, "process_id": processID,
		"topology_region": config.TopologyRegion, "topology_zone": config.TopologyZone,
	}
	if sourceTopic != "" {
		fields["source_topic"] = sourceTopic
	}
	command, err := nsq.Identify(fields)
	if err != nil {
		return err
	}
	answer, err := c.roundTrip(opening, command)
	if err != nil {
		return err
	}
	if len(answer) == 0 || answer[0] != '{' { // an OK: nothing can be negotiated
		c.server.MaxRdyCount = stockMaxReady
		return nil
	}
	return json.Unmarshal(answer, &c.server)
}

// milliseconds converts d to milliseconds. It keeps -1, which turns a setting off.
func milliseconds(d time.Duration) int64 {
	if d == -1 {
		return -1
	}
	return d.Milliseconds()
}

// upgrade puts encryption and compression on the connection, as far as the server agreed.
func (c *conn) upgrade(address string, config *nsq.Config) error {
	if c.server.TLSv1 {
		conf := cmp.Or(config.TlsConfig.Clone(), new(tls.Config))
		if conf.ServerName == "" {
			conf.ServerName, _, _ = net.SplitHostPort(address)
		}
		secured := tls.Client(c.socket, conf)
		if err := secured.Handshake(); err != nil {
			return err
		}
		c.in, c.out = secured, secured
		if err := c.expectOK("TLS"); err != nil {
			return err
		}
	}
	switch {
	case c.server.Deflate:
		w, err := flate.NewWriter(c.out, config.DeflateLevel)
		if err != nil {
			return err
		}
		c.in, c.out = flate.NewReader(c.in), flushingWriter{w}
		return c.expectOK("Deflate")
	case c.server.Snappy:
		c.in, c.out = snappy.NewReader(c.in), flushingWriter{snappy.NewBufferedWriter(c.out)}
		return c.expectOK("Snappy")
	}
	return nil
}

// flushingWriter is a writer that flushes after every write.
type flushingWriter struct {
	w interface {
		io.Writer
		Flush() error
	}
}

func (f flushingWriter) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	if err != nil {
		return n, err
	}
	return n, f.w.Flush()
}

func (c *conn) expectOK(upgrade string) error {
	answer, err := c.readAnswer()
	if err == nil && string(answer) != "OK" {
		err = fmt.Errorf("invalid response from %s upgrade", upgrade)
	}
	return err
}

// roundTrip sends prefix and a command of the handshake in one write, and returns the answer.
func (c *conn) roundTrip(prefix []byte, command *nsq.Command) ([]byte, error) {
	all := bytes.NewBuffer(slices.Clone(prefix))
	_, _ = command.WriteTo(all)
	_, writeErr := c.out.Write(all.Bytes())
	answer, err := c.readAnswer() // may explain why the write failed
	if err != nil && writeErr != nil {
		return nil, errors.Join(writeErr, err)
	}
	return answer, err
}

// readAnswer reads one frame and not a byte more, because the bytes that follow may be encrypted.
func (c *conn) readAnswer() ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return nil, err
	}
	if string(head[:4]) == "HTTP" {
		return nil, errHTTP
	}
	size := int32(binary.BigEndian.Uint32(head[:])) - 4
	if size < 0 || size > maxHandshakeFrame {
		return nil, fmt.Errorf("invalid answer size %d", size)
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(c.in, data); err != nil {
		return nil, err
	}
	if int32(binary.BigEndian.Uint32(head[4:])) == nsq.FrameTypeError {
		return nil, nsq.ErrProtocol{Reason: string(data)}
	}
	return data, nil
}
