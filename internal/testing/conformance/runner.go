package main

// Execution of one case: in run mode every expectation is checked, in record
// mode expectations that do not hold are rewritten from what the target did.

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

type settings struct {
	target *target
	record bool
	scale  float64
	keep   bool
}

// stage is what outlives a case when cases share a server.
type stage struct {
	dir     string
	servers map[string]*server
	certs   *certSet
	vars    map[string]string
}

type runner struct {
	settings
	*stage
	c          *testCase
	conns      map[string]*conn
	fakes      map[string]*fake
	began      time.Time
	marked     time.Time
	transcript []string
	repl       map[int][]string // line index -> new lines; empty = delete
}

// failure is an expectation that did not hold, or a step that could not run.
type failure struct {
	no     int // line index
	step   string
	detail []string
}

func (f *failure) Error() string { return f.step + ": " + strings.Join(f.detail, "; ") }

func newStage() (*stage, error) {
	dir, err := os.MkdirTemp("", "conform-")
	if err != nil {
		return nil, err
	}
	return &stage{dir: dir, servers: map[string]*server{}, vars: map[string]string{}}, nil
}

func (s *stage) cleanup(keep bool) {
	for _, p := range s.servers {
		p.kill()
		for _, peer := range slices.Backward(p.peers) { // a node would join whichever other gets the port of its dead seed
			peer.kill()
		}
	}
	if !keep {
		_ = os.RemoveAll(s.dir)
	}
}

// run executes the case on the stage.
func (cfg settings) run(c *testCase, st *stage) (r *runner, fail *failure) {
	r = &runner{settings: cfg, stage: st, c: c, conns: map[string]*conn{}, fakes: map[string]*fake{},
		began: time.Now(), marked: time.Now(), repl: map[int][]string{}}
	defer func() {
		for _, c := range r.conns {
			c.raw.Close()
		}
		for _, f := range r.fakes {
			f.close()
		}
	}()
	for _, s := range c.steps {
		f := r.step(s)
		if f != nil {
			time.Sleep(30 * time.Millisecond) // a dying server needs a moment
			if crash := r.crashed(s); crash != nil {
				f.detail = append(f.detail, crash.detail...)
			}
			return r, f
		}
	}
	// A server that dies a moment after the last answer has failed, too.
	if len(c.steps) > 0 {
		if f := r.crashed(c.steps[len(c.steps)-1]); f != nil {
			return r, f
		}
	}
	return r, nil
}

func (r *runner) crashed(s step) *failure {
	for _, name := range sortedKeys(r.servers) {
		p := r.servers[name]
		if p.cmd != nil && !p.expected && !p.alive() {
			p.expected = true
			return r.fail(s.line, fmt.Sprintf("server %s ended by itself: %s", name, p.cmd.ProcessState), lastLines(p.out.String(), 15))
		}
	}
	return nil
}

func (r *runner) fail(l line, detail ...string) *failure {
	var d []string
	for _, s := range detail {
		d = append(d, strings.Split(s, "\n")...)
	}
	return &failure{no: l.no, step: l.text, detail: d}
}

func (r *runner) trace(format string, args ...any) {
	r.transcript = append(r.transcript, fmt.Sprintf("%7.3f  ", time.Since(r.began).Seconds())+fmt.Sprintf(format, args...))
}

// lookup resolves ${name}.
func (r *runner) lookup(name string) (string, bool) {
	if v, ok := r.vars[name]; ok {
		return v, true
	}
	switch name {
	case "hostname":
		h, err := os.Hostname()
		return h, err == nil
	case "now.s":
		return strconv.FormatInt(time.Now().Unix(), 10), true
	case "now.ns":
		return strconv.FormatInt(time.Now().UnixNano(), 10), true
	case "elapsed":
		return strconv.FormatInt(time.Since(r.marked).Milliseconds(), 10), true
	case "dir":
		return r.dir, true
	}
	who, what, _ := strings.Cut(name, ".")
	if f := r.fakes[who]; f != nil {
		v, ok := f.vars[what]
		return v, ok
	}
	if c := r.conns[who]; c != nil && what == "local" {
		return c.raw.LocalAddr().String(), true
	}
	if s := r.servers[who]; s != nil {
		switch what {
		case "tcp":
			return s.tcp, true
		case "http":
			return s.http, true
		case "tcp.port":
			return s.tcp[strings.LastIndexByte(s.tcp, ':')+1:], true
		case "http.port":
			return s.http[strings.LastIndexByte(s.http, ':')+1:], true
		case "data":
			return s.data, true
		}
	}
	if r.certs != nil && who == "certs" {
		switch what {
		case "ca":
			return r.certs.ca, true
		case "cert":
			return r.certs.cert, true
		case "key":
			return r.certs.key, true
		}
	}
	return "", false
}

func (r *runner) text(s string) (string, error) {
	t, err := parseTemplate(s)
	if err != nil {
		return "", err
	}
	b, err := t.expand(r.lookup)
	return string(b), err
}

// reverse finds a variable for a value that would otherwise be recorded.
func (r *runner) reverse(v string) (string, bool) {
	if h, err := os.Hostname(); err == nil && v == h {
		return "${hostname}", true
	}
	for _, name := range sortedKeys(r.servers) {
		s := r.servers[name]
		for _, k := range []string{"tcp", "http", "tcp.port", "http.port"} {
			if x, _ := r.lookup(name + "." + k); x == v && s != nil {
				return "${" + name + "." + k + "}", true
			}
		}
	}
	for _, name := range sortedKeys(r.conns) {
		if x, _ := r.lookup(name + ".local"); x == v {
			return "${" + name + ".local}", true
		}
	}
	for _, name := range sortedKeys(r.fakes) {
		f := r.fakes[name]
		for _, k := range sortedKeys(f.vars) {
			if f.vars[k] == v {
				return "${" + name + "." + k + "}", true
			}
		}
	}
	return "", false
}

// recordText quotes data and puts variables back for long known values.
func (r *runner) recordText(b []byte) string {
	s := quote(b)
	for _, k := range sortedKeys(r.vars) {
		if v := r.vars[k]; len(v) == 16 && !strings.Contains(k, ".") {
			s = strings.ReplaceAll(s, v, "${"+k+"}")
		}
	}
	return s
}

// learn replaces an expectation line (and its block) in record mode.
func (r *runner) learn(e expect, lines ...string) {
	r.repl[e.no] = lines
	for _, b := range e.block {
		r.repl[b.no] = []string{}
	}
}

func (r *runner) ms(n float64) time.Duration {
	return time.Duration(n * float64(time.Millisecond))
}

// limit is the waiting time of an expectation.
func (r *runner) limit(opts map[string]string) (time.Duration, error) {
	d := 5000.0
	if v := opts["within"]; v != "" {
		f, err := strconv.ParseFloat(v, 64)
		if err != nil {
			return 0, err
		}
		d = f
	} else if v := opts["by"]; v != "" {
		f, err := strconv.ParseFloat(v, 64)
		if err != nil {
			return 0, err
		}
		if left := f - float64(time.Since(r.marked).Milliseconds()) + 500; left > d {
			d = left
		}
	}
	return r.ms(d * r.scale), nil
}

// timing checks after= and by= against the last mark.
func (r *runner) timing(opts map[string]string, at time.Time) string {
	e := at.Sub(r.marked).Seconds() * 1000
	if v := opts["after"]; v != "" {
		if f, err := strconv.ParseFloat(v, 64); err != nil || e < f {
			return fmt.Sprintf("came %.0f ms after the mark, expected not before %s ms", e, v)
		}
	}
	if v := opts["by"]; v != "" {
		if f, err := strconv.ParseFloat(v, 64); err != nil || e > f*r.scale {
			return fmt.Sprintf("came %.0f ms after the mark, expected not later than %s ms", e, v)
		}
	}
	return ""
}

func (r *runner) step(s step) *failure {
	bad := func(err error) *failure { return r.fail(s.line, err.Error()) }
	rest := s.rest
	if s.verb != "send" && s.verb != "expect" && !methodRE.MatchString(s.verb) {
		var err error
		if rest, err = r.text(rest); err != nil {
			return bad(err)
		}
		r.trace("%s %s", s.verb, rest)
	}
	w := words(rest)
	need := func(n int) *failure {
		if len(w) < n {
			return r.fail(s.line, "too few words")
		}
		return nil
	}
	switch s.verb {
	case "start", "fail":
		if f := need(1); f != nil {
			return f
		}
		return r.startServer(s, w)
	case "stop", "kill", "restart", "dies":
		if f := need(1); f != nil {
			return f
		}
		return r.endServer(s, w)
	case "addr":
		if f := need(1); f != nil {
			return f
		}
		a, err := freeAddr()
		if err != nil {
			return bad(err)
		}
		r.vars[w[0]] = a
		r.vars[w[0]+".port"] = a[strings.LastIndexByte(a, ':')+1:]
	case "certs":
		if r.certs == nil {
			c, err := makeCerts(r.dir)
			if err != nil {
				return bad(err)
			}
			r.certs = c
		}
	case "file":
		if f := need(1); f != nil {
			return f
		}
		path := w[0]
		if !filepath.IsAbs(path) {
			path = filepath.Join(r.dir, path)
		}
		body, err := r.text(joinBlock(s.block))
		if err != nil {
			return bad(err)
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return bad(err)
		}
		if err := os.WriteFile(path, []byte(body+"\n"), 0o644); err != nil {
			return bad(err)
		}
	case "set":
		if f := need(2); f != nil {
			return f
		}
		r.vars[w[0]] = strings.Join(w[1:], " ")
	case "wait":
		if f := need(1); f != nil {
			return f
		}
		n, err := strconv.ParseFloat(w[0], 64)
		if err != nil {
			return bad(err)
		}
		time.Sleep(r.ms(n))
	case "mark":
		r.marked = time.Now()
	case "check":
		if msg := compare(w); msg != "" {
			return r.fail(s.line, msg)
		}
	case "open":
		if f := need(1); f != nil {
			return f
		}
		return r.open(s, w)
	case "close", "shut", "tls", "deflate", "snappy":
		if f := need(1); f != nil {
			return f
		}
		c := r.conns[w[0]]
		if c == nil {
			return r.fail(s.line, "no connection "+w[0])
		}
		return r.connStep(s, c, w)
	case "fake-lookupd", "fake-auth", "fake-statsd":
		if f := need(1); f != nil {
			return f
		}
		opts := map[string]string{}
		for _, o := range w[1:] {
			k, v, _ := strings.Cut(o, "=")
			opts[k] = v
		}
		var f *fake
		var err error
		switch s.verb {
		case "fake-lookupd":
			f, err = newFakeLookupd(w[0], opts)
		case "fake-auth":
			f, err = newFakeAuth(w[0], opts, r.certs)
		default:
			f, err = newFakeStatsd(w[0])
		}
		if err != nil {
			return bad(err)
		}
		r.fakes[w[0]] = f
	case "control":
		if f := need(1); f != nil {
			return f
		}
		f := r.fakes[s.who]
		if f == nil {
			return r.fail(s.line, "no helper "+s.who)
		}
		if w[0] == "forget" {
			f.forget()
			return nil
		}
		if err := f.control(w, strings.TrimPrefix(rest, w[0]+" ")); err != nil {
			return bad(err)
		}
	case "send":
		c := r.conns[s.who]
		if c == nil {
			return r.fail(s.line, "no connection "+s.who)
		}
		b, err := r.text(rest)
		if err != nil {
			return bad(err)
		}
		r.trace("%s> %s", s.who, shorten([]byte(b)))
		if err := c.send([]byte(b)); err != nil {
			r.trace("%s  (write: %v)", s.who, err)
		}
	case "expect":
		e := expect{line: s.line, rest: rest, block: s.block}
		if c := r.conns[s.who]; c != nil {
			return r.expectConn(c, e)
		}
		if f := r.fakes[s.who]; f != nil {
			return r.expectFake(f, e)
		}
		return r.fail(s.line, "no connection or helper "+s.who)
	default:
		return r.httpStep(s)
	}
	return nil
}

// compare evaluates "A [+- B ...] OP C [+- D ...]".
func compare(w []string) string {
	side := func(w []string) (string, int64, bool) {
		if len(w) == 1 {
			n, err := strconv.ParseInt(w[0], 10, 64)
			return w[0], n, err == nil
		}
		var sum int64
		sign := int64(1)
		for i, x := range w {
			if i%2 == 1 {
				sign = map[string]int64{"+": 1, "-": -1}[x]
				continue
			}
			n, err := strconv.ParseInt(x, 10, 64)
			if err != nil {
				return "", 0, false
			}
			sum += sign * n
		}
		return strconv.FormatInt(sum, 10), sum, true
	}
	for i, op := range w {
		var ok bool
		switch op {
		case "==", "!=", "<", "<=", ">", ">=", "before":
		default:
			continue
		}
		as, an, aok := side(w[:i])
		bs, bn, bok := side(w[i+1:])
		switch op {
		case "==":
			ok = as == bs
		case "!=":
			ok = as != bs
		case "before": // string order
			ok = as < bs
		default:
			if !aok || !bok {
				return "not numbers: " + strings.Join(w, " ")
			}
			ok = map[string]bool{"<": an < bn, "<=": an <= bn, ">": an > bn, ">=": an >= bn}[op]
		}
		if !ok {
			return fmt.Sprintf("does not hold: %s %s %s", as, op, bs)
		}
		return ""
	}
	return "no comparison in " + strings.Join(w, " ")
}
