package main

// Steps that start and stop servers.

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func (r *runner) startServer(s step, w []string) *failure {
	p := &server{role: w[0], name: w[0], dir: r.dir}
	if p.role != "nsqd" && p.role != "lookupd" {
		return r.fail(s.line, "no role "+p.role)
	}
	ready := "http"
	for i := 1; i < len(w); i++ {
		k, v, _ := strings.Cut(w[i], "=")
		switch {
		case strings.HasPrefix(w[i], "-"):
			p.flags = append(p.flags, w[i])
			if k == w[i] && i+1 < len(w) && !strings.HasPrefix(w[i+1], "-") && !strings.Contains(w[i+1], "=") {
				i++ // "-flag value"
				p.flags = append(p.flags, w[i])
			}
		case w[i] == "as" && i+1 < len(w):
			p.name = w[i+1]
			i++
		case k == "ready":
			ready = v
		case k == "tcp":
			p.tcp = v
		case k == "http":
			p.http = v
		case k == "data":
			p.data = v
		default:
			return r.fail(s.line, "cannot read "+w[i])
		}
	}
	if p.data == "" {
		p.data = filepath.Join(r.dir, p.name)
		if s.verb == "fail" {
			p.data += fmt.Sprintf("-%d", s.no)
		}
	}
	if s.verb == "fail" {
		p.name = fmt.Sprintf("%s-%d", p.name, s.no)
	}
	if old := r.servers[p.name]; old != nil {
		if s.verb == "start" && old.alive() {
			if strings.Join(old.flags, "\x00") == strings.Join(p.flags, "\x00") {
				return nil // shared
			}
			return r.fail(s.line, "server "+p.name+" already runs")
		}
		p.tcp, p.http, p.peers = old.tcp, old.http, old.peers
		if len(p.flags) == 0 && s.verb == "start" {
			p.flags = old.flags
		}
	}
	fixed := p.tcp != "" || p.http != ""
	for try := 0; ; try++ {
		var err error
		if p.tcp == "" || !fixed {
			if p.tcp, err = freeAddr(); err != nil {
				return r.fail(s.line, err.Error())
			}
		}
		if p.http == "" || !fixed {
			if p.http, err = freeAddr(); err != nil {
				return r.fail(s.line, err.Error())
			}
		}
		if s.verb == "fail" {
			if err := r.target.launch(p); err != nil {
				return r.fail(s.line, err.Error())
			}
			p.expected = true
			select {
			case <-p.done:
			case <-time.After(r.ms(10000 * r.scale)):
				p.kill()
				return r.fail(s.line, "the server was expected to refuse to start, but it runs")
			}
			return r.exits(p, s)
		}
		err = r.target.start(p, ready, r.scale)
		if err == nil {
			break
		}
		p.kill()
		if fixed || try == 3 || !strings.Contains(strings.ToLower(err.Error()), "address already in use") {
			for _, peer := range p.peers {
				peer.kill()
			}
			return r.fail(s.line, err.Error())
		}
	}
	r.servers[p.name] = p
	return nil
}

func (r *runner) endServer(s step, w []string) *failure {
	p := r.servers[w[0]]
	if p == nil {
		return r.fail(s.line, "no server "+w[0])
	}
	limit := r.ms(15000 * r.scale)
	switch s.verb {
	case "kill":
		if err := p.end(syscall.SIGKILL, limit); err != nil {
			return r.fail(s.line, err.Error())
		}
		return nil
	case "dies":
		p.expected = true
		select {
		case <-p.done:
		case <-time.After(limit):
			p.expected = false
			return r.fail(s.line, "the server is still running")
		}
		return r.exits(p, s)
	}
	if !p.alive() {
		return r.fail(s.line, "the server is not running")
	}
	if len(s.expect) == 1 && strings.HasPrefix(s.expect[0].rest, "running ") { // a stop that hangs
		n, err := strconv.ParseFloat(strings.TrimPrefix(s.expect[0].rest, "running "), 64)
		if err != nil {
			return r.fail(s.expect[0].line, err.Error())
		}
		p.expected = true
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-p.done:
			return r.fail(s.expect[0].line, "the server has ended")
		case <-time.After(r.ms(n)):
		}
		p.kill()
		return nil
	}
	if err := p.end(syscall.SIGTERM, limit); err != nil {
		return r.fail(s.line, err.Error())
	}
	if f := r.exits(p, s); f != nil || s.verb == "stop" {
		return f
	}
	ready := "http"
	var flags []string
	for _, x := range w[1:] {
		if k, v, _ := strings.Cut(x, "="); k == "ready" {
			ready = v
		} else {
			flags = append(flags, x)
		}
	}
	if len(flags) > 0 {
		p.flags = flags
	}
	if err := r.target.start(p, ready, r.scale); err != nil {
		return r.fail(s.line, err.Error())
	}
	return nil
}

// exits checks "< exit N" and "< output TEXT".
func (r *runner) exits(p *server, s step) *failure {
	for _, e := range s.expect {
		code := p.cmd.ProcessState.ExitCode()
		switch k, v, _ := strings.Cut(e.rest, " "); k {
		case "exit":
			if v == strconv.Itoa(code) {
				continue
			}
			if r.record {
				r.learn(e, "< exit "+strconv.Itoa(code))
				continue
			}
			return r.fail(e.line, fmt.Sprintf("exit status %d", code), "output:", lastLines(p.out.String(), 8))
		case "output", "no-output":
			t, err := parseTemplate("{{any}}" + v + "{{any}}")
			if err != nil {
				return r.fail(e.line, err.Error())
			}
			ok, _, err := t.match([]byte(p.out.String()), r.lookup)
			if err != nil || ok != (k == "output") {
				return r.fail(e.line, "the output is:", lastLines(p.out.String(), 12))
			}
		case "?":
			if !r.record {
				return r.fail(e.line, "not recorded yet")
			}
			r.learn(e, "< exit "+strconv.Itoa(code), "# output: "+quote([]byte(lastLines(p.out.String(), 2))))
		default:
			return r.fail(e.line, "cannot read this expectation")
		}
	}
	return nil
}
