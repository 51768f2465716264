// Package lookupd speaks the TCP protocol V1 of nsqlookupd, on both sides.
//
// A Server puts the registrations of stock nsqds into the registry, as those of this node. A Registrar registers the topics of
// this node with stock nsqlookupds, in one goroutine for each of them, so that a slow one does not delay the others.
//
// This package is a part of the program and may change.
package lookupd

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/clientname"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/proxyheader"
	"github.com/nsqmesh/nsqmesh/node/internal/tcpserver"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

const (
	magic       = "  V1"
	maxLine     = 4 << 10 // far above any command
	bufferSize  = 256     // holds any valid command; a node may have thousands of these connections
	maxIdentify = 1 << 20

	// maxGuardedIdentify is far above what an nsqd sends.
	maxGuardedIdentify = 16 << 10

	magicTimeout = time.Minute
	writeTimeout = 30 * time.Second
	closeTimeout = time.Second
	maxDiscarded = 256 << 10
)

// Options configures a Server.
type Options struct {
	Daemon // sent to nsqds in answer to IDENTIFY
	Log    *slog.Logger

	// Guarded says that the node requires a login at other ports. This protocol has none, so it
	// then takes no large IDENTIFY.
	Guarded bool
}

// Server serves the connections of stock nsqds.
type Server = tcpserver.Server[*session]

// New returns a Server without connections.
func New(o Options, r *registry.Registry) *Server {
	proxies := new(proxyheader.Detector)
	return tcpserver.New(o.Log, func(conn net.Conn) *session { return newSession(o, r, proxies, conn) })
}

// fatal is an error that is sent to the client before its connection is closed. V1 knows no other kind.
type fatal string

const errBadProtocol fatal = "E_BAD_PROTOCOL"

func (f fatal) Error() string { return string(f) }

// session is the connection of one nsqd.
type session struct {
	o        Options
	registry *registry.Registry
	conn     net.Conn
	r        *bufio.Reader
	w        *bufio.Writer
	nsqd     *registry.RegisteredNsqd // nil before IDENTIFY

	proxies *proxyheader.Detector
}

func newSession(o Options, r *registry.Registry, proxies *proxyheader.Detector, conn net.Conn) *session {
	s := &session{o: o, registry: r, proxies: proxies, conn: conn, w: bufio.NewWriterSize(conn, bufferSize)}
	s.r = bufio.NewReaderSize(flushingReader{s}, bufferSize)
	return s
}

// flushingReader sends the answers so far before it waits for further commands.
type flushingReader struct{ s *session }

// Read sends the buffered answers before it waits for further commands.
func (f flushingReader) Read(p []byte) (int, error) {
	if err := f.s.flush(); err != nil {
		return 0, err
	}
	return f.s.conn.Read(p)
}

func (s *session) flush() error {
	if s.w.Buffered() == 0 {
		return nil
	}
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	return s.w.Flush()
}

// Serve answers commands until the connection ends.
func (s *session) Serve() {
	err := s.readMagic()
	for err == nil {
		err = s.handleCommand()
	}
	log := s.o.Log.With("remote", s.conn.RemoteAddr().String())
	if f, ok := errors.AsType[fatal](err); ok {
		if f != errBadProtocol { // readMagic has logged that
			log.Warn("nsqd sent an invalid command", "err", f)
		}
		_ = s.writeAnswer([]byte(f))
		s.flushAndDiscard()
	} else if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		log.Info("connection to nsqd lost", "err", err)
	}
	if s.nsqd != nil {
		s.nsqd.Disconnect()
		log.Info("nsqd disconnected")
	}
}

// flushAndDiscard makes sure that the last answer arrives: the system would discard it if the connection were closed with unread input.
func (s *session) flushAndDiscard() {
	if s.flush() != nil {
		return
	}
	if half, ok := s.conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_ = s.conn.SetReadDeadline(time.Now().Add(closeTimeout))
	_, _ = io.Copy(io.Discard, io.LimitReader(s.conn, maxDiscarded))
}

func (s *session) readMagic() error {
	_ = s.conn.SetReadDeadline(time.Now().Add(magicTimeout))
	var got [len(magic)]byte
	if _, err := io.ReadFull(s.r, got[:]); err != nil {
		return io.EOF // such as a port scan, which gets no answer
	}
	if string(got[:]) != magic {
		rest, _ := s.r.Peek(s.r.Buffered())
		if !s.proxies.CheckPort(s.o.Log, s.conn, proxyheader.LookupTCP, string(got[:])+string(rest)) {
			s.o.Log.Warn("client sent a bad protocol magic", "remote", s.conn.RemoteAddr().String(), "first_bytes", string(got[:]))
		}
		return errBadProtocol
	}
	return s.conn.SetReadDeadline(time.Time{})
}

func (s *session) readLine() (line string, err error) {
	for len(line) < maxLine {
		part, err := s.r.ReadSlice('\n')
		line += string(part)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
	return "", fatal("E_INVALID command too long")
}

func (s *session) handleCommand() error {
	line, err := s.readLine()
	if err != nil {
		return err
	}
	params := strings.Split(strings.TrimSpace(line), " ")
	answer := []byte("OK")
	switch name := params[0]; name {
	case "PING":
		if s.nsqd != nil {
			s.nsqd.Ping()
		}
	case "IDENTIFY":
		answer, err = s.identify()
	case "REGISTER", "UNREGISTER":
		err = s.register(name, params[1:])
	default:
		err = fatal("E_INVALID invalid command " + name)
	}
	if err != nil {
		return err
	}
	return s.writeAnswer(answer)
}

func (s *session) register(command string, params []string) error {
	if s.nsqd == nil {
		return fatal("E_INVALID client must IDENTIFY")
	}
	if len(params) == 0 {
		return fatal("E_INVALID " + command + " insufficient number of params")
	}
	topic, channel := params[0], ""
	if len(params) > 1 {
		channel = params[1]
	}
	if !names.ValidTopic(topic) {
		return fatal("E_BAD_TOPIC " + command + " topic name '" + topic + "' is not valid")
	}
	if channel != "" && !names.ValidChannel(channel) {
		return fatal("E_BAD_CHANNEL " + command + " channel name '" + channel + "' is not valid")
	}
	if command == "REGISTER" {
		s.nsqd.Register(topic, channel)
	} else {
		s.nsqd.Unregister(topic, channel)
	}
	return nil
}

// writeAnswer writes a frame. V1 has no frame types: clients recognize errors by their text.
func (s *session) writeAnswer(payload []byte) error {
	frame := binary.BigEndian.AppendUint32(s.w.AvailableBuffer(), uint32(len(payload)))
	_, err := s.w.Write(append(frame, payload...))
	return err
}

// identity is the body of IDENTIFY.
type identity struct {
	registry.Producer
	Member string `json:"mesh_member,omitempty"` // the owner id of a node; a stock nsqlookupd ignores it
}

func (s *session) identify() ([]byte, error) {
	if s.nsqd != nil {
		return nil, fatal("E_INVALID cannot IDENTIFY again")
	}
	body, err := s.readBody()
	if err != nil {
		return nil, err
	}
	var p identity
	if err := json.Unmarshal(body, &p); err != nil {
		return nil, fatal("E_BAD_BODY IDENTIFY failed to decode JSON body")
	}
	if p.BroadcastAddress == "" || p.TCPPort == 0 || p.HTTPPort == 0 || p.Version == "" {
		return nil, fatal("E_BAD_BODY IDENTIFY missing fields")
	}
	clientname.CutNames(&p.Hostname, &p.BroadcastAddress, &p.Version, &p.TopologyZone, &p.TopologyRegion, &p.Member)
	p.RemoteAddress = s.conn.RemoteAddr().String()
	s.nsqd = s.registry.Lookups.IdentifyMember(p.Producer, p.Member)
	s.o.Log.Info("nsqd connected", "remote", p.RemoteAddress, "broadcast", p.BroadcastAddress,
		"tcp", p.TCPPort, "http", p.HTTPPort, "version", p.Version)
	answer, _ := json.Marshal(s.o.Daemon) // strings and numbers cannot fail
	return answer, nil
}

// readBody reads the body of IDENTIFY. It allocates memory only for bytes that have arrived.
func (s *session) readBody() ([]byte, error) {
	var prefix [4]byte
	if _, err := io.ReadFull(s.r, prefix[:]); err != nil {
		return nil, fatal("E_BAD_BODY IDENTIFY failed to read body size")
	}
	size := int32(binary.BigEndian.Uint32(prefix[:]))
	if size < 0 || size > maxIdentify || (s.o.Guarded && size > maxGuardedIdentify) {
		return nil, fatal("E_BAD_BODY IDENTIFY invalid body size")
	}
	body, err := io.ReadAll(io.LimitReader(s.r, int64(size)))
	if err != nil || len(body) < int(size) {
		return nil, fatal("E_BAD_BODY IDENTIFY failed to read body")
	}
	return body, nil
}
