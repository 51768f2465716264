package main

// Helpers that play the parts around a server: a lookup daemon, an
// authorization server, a statsd receiver. Each keeps a log of what the server
// under test sent to it; cases look into that log.

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

type entry struct {
	text string
	at   time.Time
}

// fake is the common part of all helpers.
type fake struct {
	name, kind string
	vars       map[string]string
	control    func(words []string, rest string) error
	close      func()

	mu      sync.Mutex
	log     []entry
	cursor  int
	changed chan struct{}
}

func newFake(name, kind string) *fake {
	return &fake{name: name, kind: kind, vars: map[string]string{}, changed: make(chan struct{})}
}

func (f *fake) note(format string, args ...any) {
	f.mu.Lock()
	f.log = append(f.log, entry{fmt.Sprintf(format, args...), time.Now()})
	close(f.changed)
	f.changed = make(chan struct{})
	f.mu.Unlock()
}

// find waits for a log entry for which ok holds, starting at index from.
func (f *fake) find(from int, timeout time.Duration, ok func(string) bool) (int, entry, bool) {
	end := time.Now().Add(timeout)
	for {
		f.mu.Lock()
		for i := from; i < len(f.log); i++ {
			if ok(f.log[i].text) {
				e := f.log[i]
				f.mu.Unlock()
				return i, e, true
			}
		}
		from = len(f.log)
		ch := f.changed
		f.mu.Unlock()
		left := time.Until(end)
		if left <= 0 {
			return 0, entry{}, false
		}
		select {
		case <-ch:
		case <-time.After(left):
		}
	}
}

func (f *fake) entries() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for _, e := range f.log {
		out = append(out, e.text)
	}
	return out
}

func (f *fake) forget() {
	f.mu.Lock()
	f.log, f.cursor = nil, 0
	f.mu.Unlock()
}

// ---- lookup daemon ----

// newFakeLookupd answers the commands of the V1 lookup protocol and the query
// for a topic's channels. Log entries: CONNECT, MAGIC xxxx, the command lines
// (IDENTIFY followed by its body), CLOSE, and HTTP METHOD URI accept=HEADER.
func newFakeLookupd(name string, opts map[string]string) (*fake, error) {
	f := newFake(name, "fake-lookupd")
	tl, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	hl, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tl.Close()
		return nil, err
	}
	var (
		mu       sync.Mutex
		conns    = map[net.Conn]bool{}
		replies  = map[string]template{}
		channels = map[string][]string{}
		status   = 200
		body     string
		delay    time.Duration
		mute     bool
		down     bool
	)
	broadcast := "127.0.0.1"
	if v, ok := opts["broadcast"]; ok {
		broadcast = v
	}
	port := func(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }
	identity, _ := json.Marshal(map[string]any{"broadcast_address": broadcast, "hostname": "fake",
		"http_port": port(hl), "tcp_port": port(tl), "version": "1.3.0"})
	f.vars["tcp"], f.vars["http"] = tl.Addr().String(), hl.Addr().String()

	serve := func(c net.Conn) {
		defer func() {
			f.note("CLOSE")
			mu.Lock()
			delete(conns, c)
			mu.Unlock()
			c.Close()
		}()
		f.note("CONNECT")
		r := bufio.NewReader(c)
		magic := make([]byte, 4)
		if _, err := io.ReadFull(r, magic); err != nil {
			return
		}
		f.note("MAGIC %q", magic)
		for {
			l, err := r.ReadString('\n')
			if err != nil {
				return
			}
			l = strings.TrimSuffix(l, "\n")
			cmd, _, _ := strings.Cut(l, " ")
			answer := []byte("OK")
			if cmd == "IDENTIFY" {
				var size int32
				if binary.Read(r, binary.BigEndian, &size) != nil || size < 0 || size > 1<<20 {
					return
				}
				b := make([]byte, size)
				if _, err := io.ReadFull(r, b); err != nil {
					return
				}
				l += " " + string(b)
				answer = identity
			}
			f.note("%s", l)
			mu.Lock()
			t, special := replies[cmd]
			quiet := mute
			mu.Unlock()
			if quiet {
				continue
			}
			if special {
				if answer, err = t.expand(func(string) (string, bool) { return "", false }); err != nil {
					return
				}
			}
			_, _ = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
		}
	}
	go func() {
		for {
			c, err := tl.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			if down {
				mu.Unlock()
				c.Close()
				continue
			}
			conns[c] = true
			mu.Unlock()
			go serve(c)
		}
	}()
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.note("HTTP %s %s accept=%s", r.Method, r.RequestURI, r.Header.Get("Accept"))
		mu.Lock()
		st, b, d, list := status, body, delay, channels[r.URL.Query().Get("topic")]
		mu.Unlock()
		time.Sleep(d)
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
		w.WriteHeader(st)
		if b == "" {
			if list == nil {
				list = []string{}
			}
			j, _ := json.Marshal(map[string][]string{"channels": list})
			b = string(j)
		}
		_, _ = io.WriteString(w, b)
	})}
	go func() { _ = srv.Serve(hl) }()
	drop := func() {
		mu.Lock()
		for c := range conns {
			c.Close()
		}
		mu.Unlock()
	}
	f.control = func(w []string, rest string) error {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case w[0] == "channels" && len(w) >= 2:
			channels[w[1]] = w[2:]
		case w[0] == "reply" && len(w) >= 2:
			_, text, _ := strings.Cut(rest, " ")
			t, err := parseTemplate(text)
			if err != nil {
				return err
			}
			replies[w[1]] = t
		case w[0] == "http" && len(w) >= 2:
			var err error
			if status, err = strconv.Atoi(w[1]); err != nil {
				return err
			}
			_, body, _ = strings.Cut(rest, " ")
		case w[0] == "delay" && len(w) == 2:
			ms, err := strconv.Atoi(w[1])
			if err != nil {
				return err
			}
			delay = time.Duration(ms) * time.Millisecond
		case w[0] == "mute":
			mute = true
		case w[0] == "unmute":
			mute = false
		case w[0] == "down":
			down = true
			for c := range conns {
				c.Close()
			}
		case w[0] == "up":
			down = false
		case w[0] == "drop":
			for c := range conns {
				c.Close()
			}
		default:
			return fmt.Errorf("fake-lookupd does not know %q", w[0])
		}
		return nil
	}
	f.close = func() {
		tl.Close()
		_ = srv.Close()
		drop()
	}
	return f, nil
}

// ---- authorization server ----

// newFakeAuth is an HTTP(S) server with a settable answer. Log entries:
// METHOD URI, and for bodies "METHOD URI CONTENT-TYPE BODY"; each followed by
// an entry "accept=HEADER".
func newFakeAuth(name string, opts map[string]string, certs *certSet) (*fake, error) {
	f := newFake(name, "fake-auth")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	f.vars["addr"] = l.Addr().String()
	f.vars["port"] = strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	if _, ok := opts["tls"]; ok {
		if certs == nil {
			return nil, fmt.Errorf("fake-auth tls needs a certs step before")
		}
		l = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{certs.server}})
	}
	var mu sync.Mutex
	status, body := 200, `{"ttl":60,"identity":"someone","identity_url":"","authorizations":[]}`
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		if len(b) > 0 {
			f.note("%s %s %s %s", r.Method, r.RequestURI, r.Header.Get("Content-Type"), b)
		} else {
			f.note("%s %s", r.Method, r.RequestURI)
		}
		f.note("accept=%s", r.Header.Get("Accept"))
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	})}
	srv.ErrorLog = log.New(io.Discard, "", 0)
	go func() { _ = srv.Serve(l) }()
	f.control = func(w []string, rest string) error {
		mu.Lock()
		defer mu.Unlock()
		if w[0] != "reply" || len(w) < 2 {
			return fmt.Errorf("fake-auth knows only: reply STATUS BODY")
		}
		var err error
		if status, err = strconv.Atoi(w[1]); err != nil {
			return err
		}
		_, body, _ = strings.Cut(rest, " ")
		return nil
	}
	f.close = func() { _ = srv.Close() }
	return f, nil
}

// ---- statsd receiver ----

// newFakeStatsd logs every line of every datagram, and before them an entry
// "datagram SIZE".
func newFakeStatsd(name string) (*fake, error) {
	f := newFake(name, "fake-statsd")
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	f.vars["addr"] = c.LocalAddr().String()
	go func() {
		b := make([]byte, 65536)
		for {
			n, _, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			f.note("datagram %d", n)
			text := string(b[:n])
			for _, l := range strings.SplitAfter(text, "\n") {
				if l == "" {
					continue
				}
				if t := strings.TrimSuffix(l, "\n"); t != l {
					f.note("%s", t)
				} else {
					f.note("%s (no newline)", l)
				}
			}
		}
	}()
	f.control = func(w []string, rest string) error { return fmt.Errorf("fake-statsd takes no commands") }
	f.close = func() { c.Close() }
	return f, nil
}
