package nsqd

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"io"
	"strings"
	"time"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/s2"

	"github.com/nsqmesh/nsqmesh/internal/clientname"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// identity is the body of IDENTIFY. Intervals are in milliseconds.
type identity struct {
	ClientID            string `json:"client_id"`
	Hostname            string `json:"hostname"`
	UserAgent           string `json:"user_agent"`
	HeartbeatInterval   int64  `json:"heartbeat_interval"`
	OutputBufferTimeout int64  `json:"output_buffer_timeout"`
	OutputBufferSize    int64  `json:"output_buffer_size"`
	SampleRate          int32  `json:"sample_rate"`
	MsgTimeout          int64  `json:"msg_timeout"`
	FeatureNegotiation  bool   `json:"feature_negotiation"`
	TLS                 bool   `json:"tls_v1"`
	Deflate             bool   `json:"deflate"`
	DeflateLevel        int    `json:"deflate_level"`
	Snappy              bool   `json:"snappy"`
	TopologyRegion      string `json:"topology_region"`
	TopologyZone        string `json:"topology_zone"`

	// SourceTopic names the topic from which the client copies the messages that it publishes. This
	// field and those up to ProcessID are extensions, which a stock nsqd ignores.
	SourceTopic string `json:"source_topic"`

	// ReportDuplicates asks that each OK says which messages dedupe has left out.
	ReportDuplicates bool `json:"report_duplicates"`

	// ReportLimits asks for max_msg_size in the answer.
	ReportLimits bool `json:"report_limits"`

	// ReadsAfterError promises that the client reads the answers that follow an error.
	ReadsAfterError bool `json:"reads_after_error"`

	// Epochs asks for the command EPOCH.
	Epochs bool `json:"epochs"`

	// ReportRetries asks to be told the channel's retry settings; see retries.go.
	ReportRetries bool `json:"report_retries"`

	// Cancel asks for the command CANCEL.
	Cancel bool `json:"cancel"`

	// Fields asks for the command FIELDS.
	Fields bool `json:"fields"`

	// ProcessID tells apart processes whose other names are equal.
	ProcessID string `json:"process_id"`
}

// connSettings holds the settings that server and client have agreed on.
type connSettings struct {
	heartbeat time.Duration // 0 is off

	// outputBufferTimeout and outputBufferSize are only echoed to the client. No output is held back.
	outputBufferTimeout time.Duration
	outputBufferSize    int64

	// terms holds the consumer's message timeout, sample rate, locality and names, for the channel at
	// SUB.
	terms queue.Terms

	// sourceTopic is the topic from which the client copies its messages, or "". Copies from a
	// dead-letter topic bypass dedupe.
	sourceTopic string

	// reportDuplicates makes each OK say which messages dedupe has left out.
	reportDuplicates bool

	// reportRetries makes the consumer announce the channel's retry settings; see retries.go.
	reportRetries bool

	// cancels is set if the client may send CANCEL.
	cancels bool

	// epochs is set if the client may send EPOCH.
	epochs bool

	// fields is set if the client may send FIELDS.
	fields bool

	// stopsAtError is set if the client's library reads no answer behind an error.
	stopsAtError bool

	dismissal dismissal

	// sharesWrites is set if publishes to different topics may be stored at the same time. One may
	// then succeed behind one that has failed, which the client must understand.
	sharesWrites bool
}

const (
	// minInterval is the shortest heartbeat interval and message timeout that a client may ask for,
	// in ms.
	minInterval = 1000

	minOutputBufferSize     = 64
	defaultOutputBufferSize = 16 << 10
	maxSampleRate           = 99
)

// defaultSettings returns the settings without IDENTIFY.
func defaultSettings(o *Options) connSettings {
	return connSettings{
		heartbeat:           o.ClientTimeout / 2,
		outputBufferTimeout: o.OutputBufferTimeout,
		outputBufferSize:    defaultOutputBufferSize,
		sharesWrites:        true,
		terms:               queue.Terms{MsgTimeout: o.MsgTimeout},
	}
}

// identify handles IDENTIFY. It may be repeated until SUB, and the last one wins. In a stock nsqd the first one stays in force for some
// settings, such as the heartbeat interval, so a client could be disconnected for missing heartbeats that were never sent.
func (c *conn) identify() error {
	if c.state.Load() != stateInit {
		return fail(invalid, "cannot IDENTIFY in current state")
	}
	body, err := c.readBody("IDENTIFY")
	if err != nil {
		return err
	}
	var id identity
	if err := json.Unmarshal(body, &id); err != nil {
		return fail(badBody, "IDENTIFY failed to decode JSON body").because(err)
	}
	c.in.upload.end()
	if err := c.negotiated.apply(&id, &c.server.o); err != nil {
		return err
	}
	c.negotiated.terms.NoRelay = isForwarder(id.UserAgent)
	c.negotiated.stopsAtError = stopsAtError(id.UserAgent)
	c.negotiated.dismissal = id.dismissal()
	c.negotiated.sharesWrites = !c.negotiated.stopsAtError && (id.ReadsAfterError || !id.ReportDuplicates)
	clientname.CutNames(&id.ClientID, &id.Hostname, &id.UserAgent, &id.ProcessID, &id.TopologyZone, &id.TopologyRegion)
	c.negotiated.terms.Process = id.process()
	c.mu.Lock()
	c.info.ClientID, c.info.Hostname, c.info.UserAgent = id.ClientID, id.Hostname, id.UserAgent
	c.info.Zone, c.info.Region = id.TopologyZone, id.TopologyRegion
	c.info.SampleRate = c.negotiated.terms.SampleRate
	c.mu.Unlock()
	c.setHeartbeat()
	if !id.FeatureNegotiation {
		c.work.answers = append(c.work.answers, okFrame...)
		return nil
	}
	return c.negotiate(&id)
}

// process returns a name that all connections of the client's process share, or "". Without a process_id, equal processes of one
// host share it too. The address is no part of it, because that differs between a node on the client's host and the others.
func (id *identity) process() string {
	if id.ClientID == "" && id.Hostname == "" && id.ProcessID == "" {
		return ""
	}
	return strings.Join([]string{id.ClientID, id.Hostname, id.UserAgent, id.ProcessID}, "\n")
}

// isForwarder reports whether a client may publish its messages on another node, from where a relay would bring them back to it. The user
// agent says so, because that is the one field that every client library lets a program set.
func isForwarder(userAgent string) bool {
	return strings.HasPrefix(userAgent, "nsq_to_nsq/") || strings.Contains(userAgent, "no-relay")
}

// stopsAtError reports whether a client's library fails all its pending publishes at the first error. It would repeat
// those that were stored behind the failed one, and pynsq might take their OKs for those of newer publishes. So such a
// client's publishes to different topics are stored in turn, and never gathered into one write.
func stopsAtError(userAgent string) bool {
	library, _, _ := strings.Cut(userAgent, "/")
	return library == "pynsq" || library == "gnsq" || library == "nsqjs" || strings.Contains(userAgent, "stop-at-error")
}

// maxBodyBeforeLogin leaves room for any token that also fits into an HTTP header.
const maxBodyBeforeLogin = 64 << 10

// readBody reads the body of IDENTIFY or AUTH. It is valid until more is read.
func (c *conn) readBody(verb string) ([]byte, error) {
	n, err := c.readSize(verb, "body", c.server.o.MaxBodySize)
	if err != nil {
		return nil, err
	}
	if n > maxBodyBeforeLogin && c.needsLogin.Load() {
		return nil, fail(badBody, "%s body too big %d > %d", verb, n, maxBodyBeforeLogin)
	}
	b, _, err := c.in.body(n)
	if err != nil {
		return nil, readFailure(err, badBody, "%s failed to read body", verb)
	}
	return b, nil
}

// apply checks and adopts the settings that a client asks for. The order decides which of several mistakes is reported.
func (a *connSettings) apply(id *identity, o *Options) error {
	a.reportDuplicates, a.reportRetries = id.ReportDuplicates, id.ReportRetries
	if names.ValidTopic(id.SourceTopic) {
		a.sourceTopic = id.SourceTopic
	}
	switch n := id.HeartbeatInterval; {
	case n == 0:
	case n == -1:
		a.heartbeat = 0
	case n >= minInterval && n <= o.MaxHeartbeatInterval.Milliseconds():
		a.heartbeat = time.Duration(n) * time.Millisecond
	default:
		return fail(badBody, "IDENTIFY heartbeat interval (%d) is invalid", n)
	}
	switch n := id.OutputBufferTimeout; {
	case n == 0:
	case n == -1:
		a.outputBufferTimeout = 0
	case n >= o.MinOutputBufferTimeout.Milliseconds() && n <= o.MaxOutputBufferTimeout.Milliseconds():
		a.outputBufferTimeout = time.Duration(n) * time.Millisecond
	default:
		return fail(badBody, "IDENTIFY output buffer timeout (%d) is invalid", n)
	}
	switch n := id.OutputBufferSize; {
	case n == 0:
	case n == -1:
		a.outputBufferSize, a.outputBufferTimeout = 1, 0
	case n >= minOutputBufferSize && n <= o.MaxOutputBufferSize:
		a.outputBufferSize = n
	default:
		return fail(badBody, "IDENTIFY output buffer size (%d) is invalid", n)
	}
	if n := id.SampleRate; n < 0 || n > maxSampleRate {
		return fail(badBody, "IDENTIFY sample rate (%d) is invalid", n)
	}
	a.terms.SampleRate = int(id.SampleRate)
	switch n := id.MsgTimeout; {
	case n == 0:
	case n >= minInterval && n <= o.MaxMsgTimeout.Milliseconds():
		a.terms.MsgTimeout = time.Duration(n) * time.Millisecond
	default:
		return fail(badBody, "IDENTIFY msg timeout (%d) is invalid", n)
	}
	a.terms.ZoneLocal = o.TopologyAware && id.TopologyZone == o.TopologyZone
	a.terms.RegionLocal = o.TopologyAware && id.TopologyRegion == o.TopologyRegion
	return nil
}

// features is the answer to an IDENTIFY with feature_negotiation. The order of the fields is that of a stock nsqd.
type features struct {
	MaxRdyCount         int64  `json:"max_rdy_count"`
	Version             string `json:"version"`
	MaxMsgTimeout       int64  `json:"max_msg_timeout"`
	MsgTimeout          int64  `json:"msg_timeout"`
	TLS                 bool   `json:"tls_v1"`
	Deflate             bool   `json:"deflate"`
	DeflateLevel        int    `json:"deflate_level"`
	MaxDeflateLevel     int    `json:"max_deflate_level"`
	Snappy              bool   `json:"snappy"`
	SampleRate          int    `json:"sample_rate"`
	AuthRequired        bool   `json:"auth_required"`
	OutputBufferSize    int64  `json:"output_buffer_size"`
	OutputBufferTimeout int64  `json:"output_buffer_timeout"`
	TopologyRegion      string `json:"topology_region"`
	TopologyZone        string `json:"topology_zone"`

	// MaxMsgSize is sent only to a client that has asked with report_limits.
	MaxMsgSize int64 `json:"max_msg_size,omitempty"`

	// RequeueErrors tells a client with report_retries that a REQ may carry an error text.
	RequeueErrors bool `json:"requeue_errors,omitempty"`

	// RequeueVerdicts tells such a client that a REQ may also reject or postpone its message.
	RequeueVerdicts bool `json:"requeue_verdicts,omitempty"`

	// Cancel grants the command CANCEL to a client that has asked for it.
	Cancel bool `json:"cancel,omitempty"`

	// Epochs grants the command EPOCH to a client that has asked for it.
	Epochs bool `json:"epochs,omitempty"`

	// Fields grants the command FIELDS to a client that has asked for it.
	Fields bool `json:"fields,omitempty"`
}

const defaultDeflateLevel = 6

// negotiate answers with the features that the client gets, and starts TLS and compression.
func (c *conn) negotiate(id *identity) error {
	o := &c.server.o
	c.hasNegotiated = true
	// Layers that the connection has already are not granted again: the client would start a second one inside the first.
	compressed := c.info.Deflate || c.info.Snappy
	c.negotiated.cancels = id.Cancel
	c.negotiated.epochs = id.Epochs
	c.negotiated.fields = id.Fields
	f := features{
		MaxRdyCount:         o.MaxRdyCount,
		Version:             o.Version,
		MaxMsgTimeout:       o.MaxMsgTimeout.Milliseconds(),
		MsgTimeout:          c.negotiated.terms.MsgTimeout.Milliseconds(),
		TLS:                 id.TLS && o.TLS != nil && c.tls == nil && !compressed,
		Deflate:             id.Deflate && o.Deflate && !compressed,
		DeflateLevel:        min(defaultDeflateLevel, o.MaxDeflateLevel),
		MaxDeflateLevel:     o.MaxDeflateLevel,
		Snappy:              id.Snappy && o.Snappy && !compressed,
		SampleRate:          c.negotiated.terms.SampleRate,
		AuthRequired:        o.Auth != nil,
		OutputBufferSize:    c.negotiated.outputBufferSize,
		OutputBufferTimeout: c.negotiated.outputBufferTimeout.Milliseconds(),
		TopologyRegion:      o.TopologyRegion,
		TopologyZone:        o.TopologyZone,
		RequeueVerdicts:     id.ReportRetries,
		Cancel:              c.negotiated.cancels,
		Epochs:              c.negotiated.epochs,
		Fields:              id.Fields,
		RequeueErrors:       id.ReportRetries,
	}
	if id.ReportLimits {
		f.MaxMsgSize = c.server.o.MaxMsgSize
	}
	if f.Deflate && f.Snappy {
		return fail(identifyFailed, "cannot enable both deflate and snappy compression")
	}
	if f.Deflate && id.DeflateLevel > 0 {
		f.DeflateLevel = min(id.DeflateLevel, o.MaxDeflateLevel)
	}
	answer, err := json.Marshal(f)
	if err != nil {
		return fail(identifyFailed, "IDENTIFY failed %v", err)
	}
	c.work.answers = appendFrame(c.work.answers, frameResponse, answer)
	if !f.TLS && !f.Deflate && !f.Snappy {
		return c.flush() // or the answers to repeated IDENTIFYs would pile up
	}
	if err := c.upgrade(&f); err != nil {
		return fail(identifyFailed, "IDENTIFY failed %v", err).because(err)
	}
	return nil
}

const (
	handshakeTimeout = 5 * time.Second
	// snappyBlock is the most that a chunk of the snappy framing format may hold.
	snappyBlock = 64 << 10
)

// upgrade sends the pending answers, and then switches to TLS, to compression, or to compression inside TLS. Each layer begins with its
// own OK. Nothing else may be sent meanwhile, so the writer is locked.
func (c *conn) upgrade(f *features) error {
	c.out.Lock()
	defer c.out.Unlock()
	if err := c.out.write(c.work.answers, true); err != nil {
		return err
	}
	c.work.answers = c.work.answers[:0]
	early := c.in.prepareForLayer() // sent before the client knew the answer, so it belongs to the new layer
	if f.TLS {
		if err := c.startTLS(early); err != nil {
			return err
		}
		early = nil
	}
	if !f.Snappy && !f.Deflate {
		return nil
	}
	in, out := c.in.src, newWriteBuffer(c.out.dst)
	if len(early) > 0 {
		in = io.MultiReader(bytes.NewReader(early), in)
	}
	var layer interface {
		io.Writer
		Flush() error
	}
	if f.Snappy {
		layer = s2.NewWriter(out, s2.WriterSnappyCompat(), s2.WriterConcurrency(1), s2.WriterBlockSize(snappyBlock))
		c.in.src = s2.NewReader(in, s2.ReaderMaxBlockSize(snappyBlock), s2.ReaderAllocBlock(1<<10))
	} else {
		layer, c.in.src = &deflater{dst: out, level: f.DeflateLevel, needsLogin: &c.needsLogin}, flate.NewReader(in)
	}
	c.out.addLayer(out, out.Flush)
	c.out.addLayer(layer, layer.Flush)
	c.mu.Lock()
	c.info.Snappy, c.info.Deflate = f.Snappy, f.Deflate
	c.mu.Unlock()
	return c.out.write(okFrame, true)
}

// startTLS switches the connection to TLS. early is input that was already read. The writer is locked.
func (c *conn) startTLS(early []byte) error {
	below := &belowTLS{Conn: c.raw, in: io.MultiReader(bytes.NewReader(early), c.raw)}
	t := tls.Server(below, c.server.o.TLS)
	c.raw.SetDeadline(time.Now().Add(handshakeTimeout))
	err := t.HandshakeContext(c.server.tcp.Context())
	// Clear the handshake's deadline, and make the reader and the writer set their own again.
	c.in.setTimeout(c.in.timeout)
	c.out.renewed = time.Time{}
	c.raw.SetWriteDeadline(time.Time{})
	if err != nil {
		return err
	}
	below.records = newWriteBuffer(c.raw)
	below.in, c.in.src = c.in.src, t // TLS goes between the reader and its source
	c.out.addLayer(t, below.records.Flush)
	c.tls = t
	c.updateNeedsLogin()
	c.mu.Lock()
	c.info.setTLS(t.ConnectionState())
	c.mu.Unlock()
	return c.out.write(okFrame, true)
}
