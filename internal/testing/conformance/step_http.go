package main

// Steps that send HTTP requests.

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

func (r *runner) httpStep(s step) *failure {
	bad := func(err error) *failure { return r.fail(s.line, err.Error()) }
	opts, rest, err := options(s.rest)
	if err != nil {
		return bad(err)
	}
	if rest, err = r.text(rest); err != nil {
		return bad(err)
	}
	to, path, _ := strings.Cut(rest, " ")
	req := httpRequest{method: s.verb, path: path}
	switch p, f := r.servers[to], r.fakes[to]; {
	case strings.HasPrefix(to, "@"):
		req.addr = to[1:]
	case p != nil:
		req.addr = p.http
	case f != nil:
		req.addr = f.vars["http"]
	default:
		return r.fail(s.line, "no server "+to)
	}
	for _, l := range s.sub {
		k, arg, _ := strings.Cut(l.text, " ")
		if arg, err = r.text(arg); err != nil {
			return r.fail(line{l.no, "> " + l.text}, err.Error())
		}
		switch k {
		case "header":
			req.header = append(req.header, arg)
		case "body":
			req.body, req.hasBody = []byte(arg), true
		case "chunk":
			req.chunks = append(req.chunks, []byte(arg))
		case "length":
			req.length = arg
		case "tls":
			o := map[string]string{}
			for _, x := range words(arg) {
				k, v, _ := strings.Cut(x, "=")
				o[k] = v
			}
			if req.tls, err = r.tlsConfig(o); err != nil {
				return bad(err)
			}
		default:
			return r.fail(line{l.no, "> " + l.text}, "cannot read this")
		}
	}
	wait := time.Duration(0)
	if v, ok := opts["eventually"]; ok {
		wait = r.ms(5000 * r.scale)
		if v != "" {
			n, err := strconv.ParseFloat(v, 64)
			if err != nil {
				return bad(err)
			}
			wait = r.ms(n * r.scale)
		}
	}
	end := time.Now().Add(wait)
	r.trace("%s %s %s %s", s.verb, to, path, shorten(req.body))
	for {
		a, err := req.do(r.ms(15000 * r.scale))
		last := time.Now().After(end)
		if err != nil {
			for _, e := range s.expect {
				if e.rest == "error" || e.rest == "anything" { // the request is expected to, or may fail
					return nil
				}
			}
			if !last {
				time.Sleep(30 * time.Millisecond)
				continue
			}
			return r.fail(s.line, "no HTTP answer: "+err.Error())
		}
		f := r.checkAnswer(s, a, r.record && last)
		if f == nil || last {
			r.trace("        %d %s", a.status, shorten(a.body))
			if f == nil {
				if msg := r.timing(opts, a.at); msg != "" {
					return r.fail(s.line, msg)
				}
			}
			return f
		}
		time.Sleep(30 * time.Millisecond)
	}
}

func (r *runner) checkAnswer(s step, a *httpAnswer, record bool) *failure {
	var wrong []string
	var first *line
	note := func(e expect, d ...string) {
		if first == nil {
			l := e.line
			first = &l
		}
		wrong = append(wrong, d...)
	}
	statusKnown := false
	for _, e := range s.expect {
		k, arg, _ := strings.Cut(e.rest, " ")
		switch {
		case k == "?" || k == "?h":
			if !record {
				return r.fail(e.line, "not recorded yet")
			}
			r.learn(e, r.recordAnswer(a, k == "?h")...)
		case k == "header":
			name, want, _ := strings.Cut(arg, ": ")
			got := strings.Join(a.header.Values(name), ", ")
			t, err := parseTemplate(want)
			if err != nil {
				return r.fail(e.line, err.Error())
			}
			ok, saved, err := t.match([]byte(got), r.lookup)
			if err != nil {
				return r.fail(e.line, err.Error())
			}
			r.keepVars(saved)
			if !ok {
				if record {
					r.learn(e, "< header "+name+": "+r.recordText([]byte(got)))
					continue
				}
				note(e, "header "+name+": expected "+want+", got "+got)
			}
		case k == "noheader":
			if v := a.header.Values(arg); len(v) > 0 {
				note(e, "header "+arg+" was not expected, got "+strings.Join(v, ", "))
			}
		case k == "empty":
			if len(a.body) > 0 {
				if record {
					r.learn(e, r.recordBody(a)...)
					continue
				}
				note(e, "expected an empty body, got "+shorten(a.body))
			}
		case k == "body" || k == "contains":
			want := arg
			if k == "contains" {
				want = "{{any}}" + arg + "{{any}}"
			}
			t, err := parseTemplate(want)
			if err != nil {
				return r.fail(e.line, err.Error())
			}
			ok, saved, err := t.match(a.body, r.lookup)
			if err != nil {
				return r.fail(e.line, err.Error())
			}
			r.keepVars(saved)
			if !ok {
				if record && k == "body" {
					r.learn(e, r.recordBody(a)...)
					continue
				}
				note(e, k+": expected "+arg, "body: got      "+shorten(a.body))
			}
		case k == "lacks":
			t, err := parseTemplate("{{any}}" + arg + "{{any}}")
			if err != nil {
				return r.fail(e.line, err.Error())
			}
			if ok, _, err := t.match(a.body, r.lookup); err != nil || ok {
				note(e, "body: "+arg+" was not expected in "+shorten(a.body))
			}
		case k == "text":
			if d := r.diffText(e, string(a.body)); d != nil {
				if record {
					r.learn(e, textLines(a.body)...)
					continue
				}
				note(e, d...)
			}
		case k == "json" || k == "json+":
			m := &jmatcher{extra: k == "json+", vars: r.lookup}
			src := arg
			if w := strings.TrimPrefix(src, "unordered"); w != src {
				m.unordered, src = true, strings.TrimSpace(w)
			}
			if src == "" {
				src = e.blockText()
			}
			exp, err := parseJSON([]byte(src))
			if err != nil {
				return r.fail(e.line, "the expected JSON: "+err.Error())
			}
			act, err := parseJSON(a.body)
			if err != nil {
				note(e, "body is not JSON: "+shorten(a.body))
				continue
			}
			if d := m.diff(exp, act, ""); d != nil {
				if record {
					act.mask("", r.reverse)
					lines := jsonLines(k, m.adopt(exp, act))
					if m.unordered {
						lines[0] = strings.Replace(lines[0], "< "+k, "< "+k+" unordered", 1)
					}
					r.learn(e, lines...)
					continue
				}
				note(e, d...)
				continue
			}
			r.keepVars(m.saved)
		case k == "save":
			name, path, _ := strings.Cut(arg, " ")
			act, err := parseJSON(a.body)
			if err != nil {
				note(e, "body is not JSON: "+shorten(a.body))
				continue
			}
			n := act.at(path)
			if n == nil {
				note(e, "nothing at "+path+" in "+act.compact())
				continue
			}
			r.vars[name] = n.text
		case k == "anything":
			statusKnown = true
		case k == "error":
			note(e, fmt.Sprintf("expected no answer, got status %d", a.status))
		case regexp.MustCompile(`^\d{3}$`).MatchString(k):
			statusKnown = true
			if k != strconv.Itoa(a.status) {
				if record {
					r.learn(e, "< "+strconv.Itoa(a.status))
					continue
				}
				note(e, fmt.Sprintf("status: expected %s, got %d, body %s", k, a.status, shorten(a.body)))
			}
		default:
			return r.fail(e.line, "cannot read this expectation")
		}
	}
	if !statusKnown && len(s.expect) == 0 && a.status != 200 {
		// A request without expectations is a means to an end and must work.
		return r.fail(s.line, fmt.Sprintf("status %d, body %s", a.status, shorten(a.body)))
	}
	if first == nil {
		return nil
	}
	return r.fail(*first, wrong...)
}

func quoteLine(l string) string {
	q := quote([]byte(l))
	if strings.HasPrefix(q, `\s`) {
		q = " " + q[2:]
	}
	return q
}

// diffText compares line by line; a line "..." matches any number of lines.
func (r *runner) diffText(e expect, got string) []string {
	var want []string
	for _, b := range e.block {
		want = append(want, strings.TrimPrefix(strings.TrimPrefix(b.text, "|"), " "))
	}
	have := strings.Split(strings.TrimSuffix(got, "\n"), "\n")
	var bad string
	var try func(i, j int) bool
	try = func(i, j int) bool {
		if i == len(want) {
			if j < len(have) && bad == "" {
				bad = "line not expected: " + quoteLine(have[j])
			}
			return j == len(have)
		}
		if want[i] == "..." {
			for k := j; k <= len(have); k++ {
				if try(i+1, k) {
					return true
				}
			}
			return false
		}
		if j == len(have) {
			if bad == "" {
				bad = "line missing: " + want[i]
			}
			return false
		}
		t, err := parseTemplate(want[i])
		if err != nil {
			bad = err.Error()
			return false
		}
		ok, saved, err := t.match([]byte(strings.TrimRight(have[j], " ")), r.lookup)
		if err != nil {
			bad = err.Error()
			return false
		}
		if !ok {
			bad = "expected line " + want[i] + "\ngot line      " + quoteLine(have[j])
			return false
		}
		r.keepVars(saved)
		return try(i+1, j+1)
	}
	if try(0, 0) {
		return nil
	}
	return append(strings.Split(bad, "\n"), append([]string{"whole text:"}, have...)...)
}

func jsonLines(k string, n *jnode) []string {
	if c := n.compact(); len(c) <= 100 {
		return []string{"< " + k + " " + c}
	}
	lines := []string{"< " + k}
	for _, l := range strings.Split(n.pretty(), "\n") {
		lines = append(lines, "| "+l)
	}
	return lines
}

func (r *runner) recordAnswer(a *httpAnswer, headers bool) []string {
	lines := []string{"< " + strconv.Itoa(a.status)}
	for _, h := range []string{"Content-Type", "X-Nsq-Content-Type", "Allow", "Location"} {
		if v := a.header.Get(h); v != "" && (headers || h == "Allow" || h == "Location") {
			lines = append(lines, "< header "+h+": "+r.recordText([]byte(v)))
		}
	}
	return append(lines, r.recordBody(a)...)
}

func (r *runner) recordBody(a *httpAnswer) []string {
	if len(a.body) == 0 {
		return []string{"< empty"}
	}
	if a.body[0] == '{' || a.body[0] == '[' {
		if n, err := parseJSON(a.body); err == nil {
			n.mask("", r.reverse)
			return jsonLines("json+", n)
		}
	}
	if strings.Count(string(a.body), "\n") > 2 {
		return textLines(a.body)
	}
	return []string{"< body " + r.recordText(a.body)}
}

func textLines(b []byte) []string {
	lines := []string{"< text"}
	for _, l := range strings.Split(strings.TrimSuffix(string(b), "\n"), "\n") {
		lines = append(lines, strings.TrimRight("| "+quoteLine(l), " "))
	}
	return lines
}
