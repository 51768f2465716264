package main

// Reading of case files. A file is a list of cases; a case is a list of steps,
// one per line. Lines starting with # are comments.

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sort"
	"strings"
)

type line struct {
	no   int // index into file.lines
	text string
}

// step is one action with the lines that belong to it.
type step struct {
	line
	verb   string   // start, open, GET, "send", "expect", "control", ...
	who    string   // connection or helper for send, expect and control
	rest   string   // text after the verb
	sub    []line   // "> ..." lines of an HTTP request
	expect []expect // "< ..." lines
	block  []line   // "| ..." lines of a file step
}

// expect is one "< ..." line with its "| ..." block.
type expect struct {
	line
	rest  string
	block []line
}

func (e expect) blockText() string { return joinBlock(e.block) }

func joinBlock(b []line) string {
	var out []string
	for _, l := range b {
		out = append(out, strings.TrimPrefix(strings.TrimPrefix(l.text, "|"), " "))
	}
	return strings.Join(out, "\n")
}

type testCase struct {
	file  *caseFile
	name  string
	first line
	about []string
	tags  map[string]bool
	share string
	steps []step
}

type caseFile struct {
	path string

	lines []string
	cases []*testCase
}

var (
	nameRE   = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*$`)
	ioRE     = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9]*)([<>!])(?: (.*))?$`)
	methodRE = regexp.MustCompile(`^[A-Z]+$`)
)

var verbs = map[string]bool{
	"start": true, "fail": true, "stop": true, "kill": true, "restart": true, "dies": true,
	"addr": true, "certs": true, "file": true, "set": true, "wait": true, "mark": true, "check": true,
	"open": true, "close": true, "shut": true, "tls": true, "deflate": true, "snappy": true,
	"fake-lookupd": true, "fake-auth": true, "fake-statsd": true,
}

func parseFile(path string) (*caseFile, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f := &caseFile{path: path}
	f.lines = strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	var c *testCase
	bad := func(i int, format string, args ...any) error {
		return fmt.Errorf("%s:%d: %s", path, i+1, fmt.Sprintf(format, args...))
	}
	for i, text := range f.lines {
		text = strings.TrimRight(text, " \t\r")
		l := line{i, text}
		if text == "" || text[0] == '#' {
			continue
		}
		word, rest, _ := strings.Cut(text, " ")
		if word == "case" {
			if !nameRE.MatchString(rest) {
				return nil, bad(i, "bad case name %q", rest)
			}
			c = &testCase{file: f, name: rest, first: l, tags: map[string]bool{}}
			f.cases = append(f.cases, c)
			continue
		}
		if c == nil {
			return nil, bad(i, "text before the first case")
		}
		var last *step
		if n := len(c.steps); n > 0 {
			last = &c.steps[n-1]
		}
		switch {
		case word == "about":
			c.about = append(c.about, rest)
		case word == "tags":
			for _, t := range strings.Fields(rest) {
				c.tags[t] = true
			}
		case word == "share":
			c.share = rest
		case word == "<":
			if last == nil {
				return nil, bad(i, "expectation without a step")
			}
			last.expect = append(last.expect, expect{line: l, rest: rest})
		case word == ">":
			if last == nil || !methodRE.MatchString(last.verb) {
				return nil, bad(i, "> belongs under an HTTP request")
			}
			last.sub = append(last.sub, line{i, rest})
		case word == "|":
			if last == nil {
				return nil, bad(i, "block without a step")
			}
			if n := len(last.expect); n > 0 {
				last.expect[n-1].block = append(last.expect[n-1].block, l)
			} else {
				last.block = append(last.block, l)
			}
		case verbs[word]:
			c.steps = append(c.steps, step{line: l, verb: word, rest: rest})
		case methodRE.MatchString(word) && len(word) > 2:
			c.steps = append(c.steps, step{line: l, verb: word, rest: rest})
		default:
			m := ioRE.FindStringSubmatch(text)
			if m == nil {
				return nil, bad(i, "cannot read %q", text)
			}
			verb := map[string]string{">": "send", "<": "expect", "!": "control"}[m[2]]
			c.steps = append(c.steps, step{line: l, verb: verb, who: m[1], rest: m[3]})
		}
	}
	return f, nil
}

// loadCases reads files and directories (every *.case below them).
func loadCases(args []string) ([]*caseFile, error) {
	var paths []string
	for _, a := range args {
		st, err := os.Stat(a)
		if err != nil {
			return nil, err
		}
		if !st.IsDir() {
			paths = append(paths, a)
			continue
		}
		err = filepath.WalkDir(a, func(p string, d os.DirEntry, err error) error {
			if err == nil && !d.IsDir() && strings.HasSuffix(p, ".case") {
				paths = append(paths, p)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	sort.Strings(paths)
	var files []*caseFile
	seen := map[string]string{}
	for _, p := range paths {
		f, err := parseFile(p)
		if err != nil {
			return nil, err
		}
		for _, c := range f.cases {
			if other := seen[c.name]; other != "" {
				return nil, fmt.Errorf("%s:%d: case %s is already in %s", p, c.first.no+1, c.name, other)
			}
			seen[c.name] = p
		}
		files = append(files, f)
	}
	return files, nil
}

// options reads a leading "[a=b c]" group.
func options(s string) (map[string]string, string, error) {
	opts := map[string]string{}
	if !strings.HasPrefix(s, "[") {
		return opts, s, nil
	}
	inner, rest, ok := strings.Cut(s[1:], "]")
	if !ok {
		return nil, "", fmt.Errorf("unclosed [ in %q", s)
	}
	for _, f := range strings.Fields(inner) {
		k, v, _ := strings.Cut(f, "=")
		opts[k] = v
	}
	return opts, strings.TrimPrefix(rest, " "), nil
}

// optionText gives the "[...] " group of a line back unchanged.
func optionText(s string) string {
	if strings.HasPrefix(s, "[") {
		if i := strings.Index(s, "]"); i >= 0 {
			return s[:i+1] + " "
		}
	}
	return ""
}

// words splits at spaces, honouring "double quotes".
func words(s string) []string {
	var out []string
	var cur strings.Builder
	in, quoted := false, false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"':
			quoted, in = !quoted, true
		case c == ' ' && !quoted:
			if in {
				out = append(out, cur.String())
				cur.Reset()
				in = false
			}
		default:
			cur.WriteByte(c)
			in = true
		}
	}
	if in {
		out = append(out, cur.String())
	}
	return out
}
