package main

// Steps on TCP connections.

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// open NAME [SERVER[.http]|@ADDR] [v2|v1|raw] [nomagic]
func (r *runner) open(s step, w []string) *failure {
	to, framing, magic := "nsqd", "", true
	for _, x := range w[1:] {
		switch x {
		case "v1", "v2", "raw":
			framing = x
		case "nomagic":
			magic = false
		default:
			to = x
		}
	}
	var addr string
	name, part, _ := strings.Cut(to, ".")
	switch p := r.servers[name]; {
	case strings.HasPrefix(to, "@"):
		addr = to[1:]
	case p == nil:
		return r.fail(s.line, "no server "+name)
	default:
		addr = p.tcp
		if part == "http" {
			addr = p.http
		}
		if framing == "" {
			framing = "v2"
			if p.role == "lookupd" {
				framing = "v1"
			}
		}
	}
	if framing == "" {
		framing = "v2"
	}
	if old := r.conns[w[0]]; old != nil {
		old.raw.Close()
	}
	c, err := dial(w[0], addr, framing)
	if err != nil {
		return r.fail(s.line, err.Error())
	}
	r.conns[w[0]] = c
	if magic && framing != "raw" {
		_ = c.send([]byte("  " + strings.ToUpper(framing)))
	}
	return nil
}

func (r *runner) connStep(s step, c *conn, w []string) *failure {
	opts := map[string]string{}
	for _, x := range w[1:] {
		k, v, _ := strings.Cut(x, "=")
		opts[k] = v
	}
	var err error
	switch s.verb {
	case "close":
		c.raw.Close()
		// Give the server time to see it.
		time.Sleep(20 * time.Millisecond)
	case "shut":
		err = c.closeWrite()
	case "deflate":
		level := 6
		if v := opts["level"]; v != "" {
			level, _ = strconv.Atoi(v)
		}
		err = c.startDeflate(level)
	case "snappy":
		err = c.startSnappy()
	case "tls":
		cfg, cerr := r.tlsConfig(opts)
		if cerr != nil {
			return r.fail(s.line, cerr.Error())
		}
		err = c.startTLS(cfg, r.ms(8000*r.scale))
		if err != nil {
			r.trace("%s  tls: %v", c.name, err)
		}
		if _, ok := opts["fails"]; ok {
			if err == nil {
				return r.fail(s.line, "the handshake was expected to fail")
			}
			return nil
		}
	}
	if err != nil {
		return r.fail(s.line, err.Error())
	}
	return nil
}

var tlsVersions = map[string]uint16{"1.0": tls.VersionTLS10, "1.1": tls.VersionTLS11, "1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13}

func (r *runner) tlsConfig(opts map[string]string) (*tls.Config, error) {
	cfg := &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10}
	if v, ok := opts["version"]; ok {
		n, known := tlsVersions[v]
		if !known {
			return nil, fmt.Errorf("unknown TLS version %s", v)
		}
		cfg.MinVersion, cfg.MaxVersion = n, n
	}
	if v, ok := opts["cert"]; ok {
		if r.certs == nil {
			return nil, fmt.Errorf("cert= needs a certs step before")
		}
		pair, known := r.certs.client[v]
		if !known {
			return nil, fmt.Errorf("no client certificate %q", v)
		}
		// Send it whatever authorities the server names.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return cfg, nil
}

var messageRE = regexp.MustCompile(`^#(\d+|\*|\{\{int\}\})(?: (.*))?$`)

func (r *runner) expectConn(c *conn, e expect) *failure {
	bad := func(err error) *failure { return r.fail(e.line, err.Error()) }
	opts, rest, err := options(e.rest)
	if err != nil {
		return bad(err)
	}
	pre := c.name + "< " + optionText(e.rest)
	limit, err := r.limit(opts)
	if err != nil {
		return bad(err)
	}
	kind, arg, _ := strings.Cut(rest, " ")
	switch kind {
	case "?", "...":
		if !r.record {
			return r.fail(e.line, "not recorded yet")
		}
		return r.discover(c, e, kind == "...", pre)
	case "silence":
		n, err := strconv.ParseFloat(arg, 64)
		if err != nil {
			return bad(err)
		}
		ev := c.next(r.ms(n), 1)
		if ev.kind == "silence" {
			r.trace("%s  silent for %v ms", c.name, n)
			return nil
		}
		return r.mismatch(c, e, pre, "silence", ev)
	case "count":
		return r.expectCount(c, e, opts, arg, limit)
	case "bytes":
		t, err := parseTemplate(arg)
		if err != nil {
			return bad(err)
		}
		want, err := t.expand(r.lookup)
		if err != nil {
			return bad(err)
		}
		old := c.framing
		c.framing = "raw"
		ev := c.next(limit, len(want))
		c.framing = old
		r.trace("%s< %s", c.name, r.describe(c, ev))
		if ev.kind == "bytes" && string(ev.data) == string(want) {
			return r.timed(e, opts, ev)
		}
		if r.record {
			more := c.quiet(300 * time.Millisecond)
			r.learn(e, pre+"bytes "+r.recordText(append(ev.data, more...)))
			return nil
		}
		return r.fail(e.line, "expected bytes "+shorten(want), "got "+ev.String())
	case "line", "rest", "contains":
		var got []byte
		var ok bool
		if kind == "line" {
			got, ok = c.readLine(limit)
			got = []byte(strings.TrimRight(string(got), "\r\n"))
		} else {
			got, ok = c.readRest(limit)
		}
		r.trace("%s< %s", c.name, shorten(got))
		text := arg
		if kind == "contains" {
			text = "{{any}}" + arg + "{{any}}"
		}
		t, err := parseTemplate(text)
		if err != nil {
			return bad(err)
		}
		match, saved, err := t.match(got, r.lookup)
		if err != nil {
			return bad(err)
		}
		r.keepVars(saved)
		if match && ok {
			return nil
		}
		if r.record {
			r.learn(e, pre+kind+" "+r.recordText(got))
			return nil
		}
		note := ""
		if !ok {
			note = " (and then neither more nor the end)"
		}
		return r.fail(e.line, "expected "+arg, "got      "+shorten(got)+note)
	case "messages":
		return r.expectMessages(c, e, opts, arg, limit, pre)
	case "closed", "response", "error", "message", "frame":
	default:
		return r.fail(e.line, "cannot read this expectation")
	}
	times := 1
	if v := opts["times"]; v != "" {
		if times, err = strconv.Atoi(v); err != nil {
			return bad(err)
		}
	}
	for i := 0; i < times; i++ {
		ev := c.next(limit, 1)
		for opts["skip"] == "heartbeats" && ev.kind == "frame" && ev.typ == 0 && string(ev.data) == "_heartbeat_" {
			r.trace("%s< (heartbeat)", c.name)
			ev = c.next(limit, 1)
		}
		r.trace("%s< %s", c.name, r.describe(c, ev))
		diff, err := r.matchFrame(c, kind, arg, opts, ev)
		if err != nil {
			return bad(err)
		}
		if diff != nil {
			if r.record {
				r.learnEvent(c, e, pre, arg, ev)
				continue
			}
			if times > 1 {
				diff = append(diff, fmt.Sprintf("(at number %d of %d)", i+1, times))
			}
			return r.fail(e.line, diff...)
		}
		if f := r.timed(e, opts, ev); f != nil {
			return f
		}
	}
	return nil
}

func (r *runner) keepVars(saved map[string]string) {
	for k, v := range saved {
		r.vars[k] = v
	}
}

func (r *runner) timed(e expect, opts map[string]string, ev event) *failure {
	if msg := r.timing(opts, ev.at); msg != "" {
		return r.fail(e.line, msg)
	}
	return nil
}

// matchFrame compares one event with an expectation; nil means equal.
func (r *runner) matchFrame(c *conn, kind, arg string, opts map[string]string, ev event) ([]string, error) {
	differ := []string{"expected " + strings.TrimSpace(kind+" "+arg), "got      " + r.describe(c, ev)}
	if kind == "closed" {
		if ev.kind == "closed" {
			return nil, nil
		}
		return differ, nil
	}
	if ev.kind != "frame" {
		return differ, nil
	}
	typ := map[string]int32{"response": 0, "error": 1, "message": 2}[kind]
	if kind == "frame" {
		n, a, _ := strings.Cut(arg, " ")
		v, err := strconv.Atoi(n)
		if err != nil {
			return nil, err
		}
		typ, arg = int32(v), a
	}
	if ev.typ != typ {
		return differ, nil
	}
	data := ev.data
	if kind == "message" {
		m := messageRE.FindStringSubmatch(arg)
		if m == nil {
			return nil, fmt.Errorf("a message needs #ATTEMPTS and a body")
		}
		msg, ok := splitMessage(ev.data)
		if !ok {
			return append(differ, "(shorter than a message)"), nil
		}
		if m[1] != "*" && m[1] != "{{int}}" && m[1] != strconv.Itoa(msg.attempts) {
			return differ, nil
		}
		if name := opts["save"]; name != "" {
			r.saveMessage(name, msg)
		}
		if name := opts["id"]; name != "" && r.vars[name] != msg.id {
			return append(differ, "expected id "+r.vars[name]), nil
		}
		data, arg = msg.body, m[2]
	} else if j := strings.TrimPrefix(arg, "json"); j != arg && (strings.HasPrefix(j, " ") || strings.HasPrefix(j, "+ ")) {
		m := &jmatcher{extra: j[0] == '+', vars: r.lookup}
		exp, err := parseJSON([]byte(strings.TrimPrefix(j, "+")))
		if err != nil {
			return nil, err
		}
		act, err := parseJSON(data)
		if err != nil {
			return append(differ, "(not JSON)"), nil
		}
		if d := m.diff(exp, act, ""); d != nil {
			return d, nil
		}
		r.keepVars(m.saved)
		return nil, nil
	}
	t, err := parseTemplate(arg)
	if err != nil {
		return nil, err
	}
	ok, saved, err := t.match(data, r.lookup)
	if err != nil {
		return nil, err
	}
	if !ok {
		return differ, nil
	}
	r.keepVars(saved)
	return nil, nil
}

type message struct {
	ts       int64
	attempts int
	id       string
	body     []byte
}

func splitMessage(b []byte) (message, bool) {
	if len(b) < 26 {
		return message{}, false
	}
	return message{int64(binary.BigEndian.Uint64(b)), int(binary.BigEndian.Uint16(b[8:])), string(b[10:26]), b[26:]}, true
}

func (r *runner) saveMessage(name string, m message) {
	r.vars[name] = m.id
	r.vars[name+".ts"] = strconv.FormatInt(m.ts, 10)
	r.vars[name+".attempts"] = strconv.Itoa(m.attempts)
	r.vars[name+".body"] = string(m.body)
}

// describe renders an event the way it would stand in a case.
func (r *runner) describe(c *conn, ev event) string {
	if ev.kind != "frame" {
		return ev.String()
	}
	if c.framing == "v1" {
		return "response " + shorten(ev.data)
	}
	switch ev.typ {
	case 0:
		return "response " + shorten(ev.data)
	case 1:
		return "error " + shorten(ev.data)
	case 2:
		if m, ok := splitMessage(ev.data); ok {
			return fmt.Sprintf("message #%d %s  (id %s)", m.attempts, shorten(m.body), quote([]byte(m.id)))
		}
	}
	return ev.String()
}

func (r *runner) mismatch(c *conn, e expect, pre, want string, ev event) *failure {
	r.trace("%s< %s", c.name, r.describe(c, ev))
	if r.record {
		r.learnEvent(c, e, pre, "", ev)
		return nil
	}
	return r.fail(e.line, "expected "+want, "got      "+r.describe(c, ev))
}

// eventText writes an event as an expectation; old is the former argument,
// whose masks are kept where they still fit.
func (r *runner) eventText(c *conn, old string, ev event) string {
	switch ev.kind {
	case "closed":
		return "closed"
	case "silence":
		return "silence 300"
	case "frame":
		kind := map[int32]string{0: "response", 1: "error", 2: "message"}[ev.typ]
		data := ev.data
		switch {
		case ev.typ == 2:
			if m, ok := splitMessage(data); ok {
				return strings.TrimSpace(fmt.Sprintf("message #%d %s", m.attempts, r.recordText(m.body)))
			}
		case len(data) > 1 && data[0] == '{':
			if n, err := parseJSON(data); err == nil {
				n.mask("", r.reverse)
				if j := strings.TrimPrefix(strings.TrimPrefix(old, "json"), "+"); j != old {
					if o, err := parseJSON([]byte(j)); err == nil {
						n = (&jmatcher{extra: strings.HasPrefix(old, "json+"), vars: r.lookup}).adopt(o, n)
					}
				}
				return kind + " json+ " + n.compact()
			}
		}
		if kind != "" {
			return strings.TrimSpace(kind + " " + r.recordText(data))
		}
		return fmt.Sprintf("frame %d %s", ev.typ, r.recordText(data))
	}
	return "bytes " + r.recordText(ev.data)
}

func (r *runner) learnEvent(c *conn, e expect, pre, old string, ev event) {
	if c.framing == "v1" {
		ev.typ = 0
	}
	r.learn(e, pre+r.eventText(c, old, ev))
	if ev.kind == "frame" && ev.typ == 2 {
		opts, _, _ := options(e.rest)
		if m, ok := splitMessage(ev.data); ok && opts["save"] != "" {
			r.saveMessage(opts["save"], m)
		}
	}
}

// discover records what comes: one event, or all until silence.
func (r *runner) discover(c *conn, e expect, all bool, pre string) *failure {
	var lines []string
	for {
		if c.framing == "raw" {
			b := c.quiet(400 * time.Millisecond)
			if len(b) > 0 {
				lines = append(lines, pre+"bytes "+r.recordText(b))
			} else {
				ev := c.next(10*time.Millisecond, 1)
				lines = append(lines, pre+r.eventText(c, "", ev))
			}
			break
		}
		wait := 1500 * time.Millisecond
		if all && len(lines) > 0 {
			wait = 500 * time.Millisecond
		}
		ev := c.next(wait, 1)
		r.trace("%s< %s", c.name, r.describe(c, ev))
		if c.framing == "v1" {
			ev.typ = 0
		}
		lines = append(lines, pre+r.eventText(c, "", ev))
		if m, ok := splitMessage(ev.data); ok && ev.typ == 2 {
			if o, _, _ := options(e.rest); o["save"] != "" {
				r.saveMessage(o["save"], m)
			}
		}
		if !all || ev.kind != "frame" {
			break
		}
	}
	r.learn(e, lines...)
	return nil
}

// expectCount reads messages until none came for a while and checks how many.
func (r *runner) expectCount(c *conn, e expect, opts map[string]string, arg string, limit time.Duration) *failure {
	lo, hi, ok := strings.Cut(arg, "..")
	l, err1 := strconv.Atoi(lo)
	h, err2 := strconv.Atoi(hi)
	if !ok || err1 != nil || err2 != nil {
		return r.fail(e.line, "count needs LOW..HIGH")
	}
	quiet := 700.0
	if v := opts["quiet"]; v != "" {
		quiet, _ = strconv.ParseFloat(v, 64)
	}
	n := 0
	for {
		wait := r.ms(quiet * r.scale)
		if n < l { // more must come, so a pause is not the end
			wait = limit
		}
		ev := c.next(wait, 1)
		if ev.kind == "silence" {
			break
		}
		if ev.kind == "frame" && ev.typ == 0 && string(ev.data) == "_heartbeat_" {
			continue
		}
		if ev.kind != "frame" || ev.typ != 2 {
			return r.fail(e.line, fmt.Sprintf("after %d messages got %s", n, r.describe(c, ev)))
		}
		n++
		if opts["fin"] != "" {
			if m, ok := splitMessage(ev.data); ok {
				_ = c.send([]byte("FIN " + m.id + "\n"))
			}
		}
	}
	r.trace("%s< %d messages", c.name, n)
	r.vars["count"] = strconv.Itoa(n)
	if n < l || n > h {
		return r.fail(e.line, fmt.Sprintf("got %d messages", n))
	}
	return nil
}

// expectMessages reads as many messages as bodies are listed, in any order.
func (r *runner) expectMessages(c *conn, e expect, opts map[string]string, arg string, limit time.Duration, pre string) *failure {
	m := messageRE.FindStringSubmatch(arg)
	if m == nil {
		return r.fail(e.line, "messages need #ATTEMPTS and bodies")
	}
	var want []template
	for _, b := range strings.Split(m[2], " | ") {
		t, err := parseTemplate(b)
		if err != nil {
			return r.fail(e.line, err.Error())
		}
		want = append(want, t)
	}
	left := map[int]bool{}
	for i := range want {
		left[i] = true
	}
	var got []string
	wrong := ""
	for range want {
		ev := c.next(limit, 1)
		for opts["skip"] == "heartbeats" && ev.kind == "frame" && ev.typ == 0 && string(ev.data) == "_heartbeat_" {
			ev = c.next(limit, 1)
		}
		r.trace("%s< %s", c.name, r.describe(c, ev))
		msg, ok := splitMessage(ev.data)
		if ev.kind != "frame" || ev.typ != 2 || !ok {
			return r.fail(e.line, "expected another message", "got      "+r.describe(c, ev), "before it: "+strings.Join(got, " | "))
		}
		got = append(got, r.recordText(msg.body))
		found := false
		for i := 0; i < len(want) && !found; i++ {
			if !left[i] {
				continue
			}
			same, _, err := want[i].match(msg.body, r.lookup)
			if err != nil {
				return r.fail(e.line, err.Error())
			}
			if same {
				found = true
				delete(left, i)
				if opts["save"] != "" {
					r.saveMessage(opts["save"]+strconv.Itoa(i+1), msg)
				}
			}
		}
		if m[1] != "*" && m[1] != strconv.Itoa(msg.attempts) {
			wrong = fmt.Sprintf("%s has attempts %d", shorten(msg.body), msg.attempts)
		}
		if !found {
			wrong = shorten(msg.body) + " is not among the expected ones"
		}
		if f := r.timed(e, opts, ev); f != nil {
			return f
		}
	}
	if wrong == "" {
		return nil
	}
	if r.record {
		r.learn(e, pre+"messages #"+m[1]+" "+strings.Join(got, " | "))
		return nil
	}
	return r.fail(e.line, wrong, "got "+strings.Join(got, " | "))
}
