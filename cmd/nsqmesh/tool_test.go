package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func TestToolCommandLines(t *testing.T) {
	for name, c := range map[string]struct {
		args        []string
		status      int
		out, errOut string
	}{
		"help":                             {[]string{"tail", "-h"}, 0, "--channel <channel>", ""},
		"help for it":                      {[]string{"help", "pub"}, 0, "nsqmesh pub orders", ""},
		"version":                          {[]string{"to-file", "--version"}, 0, "nsqmesh v", ""},
		"a misspelt flag":                  {[]string{"tail", "--max_in_fligth=3", "t"}, 2, "", "did you mean --max-in-flight?"},
		"a flag like no other":             {[]string{"tail", "--colour"}, 2, "", "flag provided but not defined: -colour (nsqmesh tail -h explains)"},
		"a bad value":                      {[]string{"stat", "--interval=5"}, 2, "", "must be a duration with its unit"},
		"a bad word":                       {[]string{"node", "list", "--output=yaml"}, 2, "", "must be text or json"},
		"a bad option of go-nsq":           {[]string{"tail", "--consumer-opt=no_such,1", "t"}, 2, "", "no_such"},
		"a word too much":                  {[]string{"node", "list", "all"}, 2, "", "unknown arguments: [all]"},
		"tail of a channel":                {[]string{"tail", "--channel=c", "--yes", "--create", "t"}, 2, "", "add --consume"},
		"tail of nothing":                  {[]string{"tail"}, 2, "", "--topic required"},
		"tail of no topic":                 {[]string{"tail", "a b"}, 2, "", "--topic is invalid"},
		"tail of a bad channel":            {[]string{"tail", "--channel=a b", "t"}, 2, "", "--channel is invalid"},
		"tail from both sides":             {[]string{"tail", "--nsqd-tcp-address=a:1", "--lookupd-http-address=b:1", "t"}, 2, "", "not both"},
		"tail of a bad address":            {[]string{"tail", "--lookupd-http-address=localhost:port", "t"}, 2, "", "invalid port"},
		"tail of less than nothing":        {[]string{"tail", "-n", "-1", "t"}, 2, "", "-n should not be negative"},
		"pub to nothing":                   {[]string{"pub"}, 2, "", "nsqmesh pub TOPIC"},
		"pub to a topic named as a file":   {[]string{"pub", "tool_test.go", "/no/such/file"}, 1, "", "tool_test.go is taken as the topic"},
		"pub a missing file by its name":   {[]string{"pub", "t", "/no/such/file"}, 1, "", "no such file"},
		"pub to no topic":                  {[]string{"pub", "--topic=*"}, 2, "", "--topic is invalid"},
		"pub a folder":                     {[]string{"pub", "--topic=t", "."}, 2, "", "is a directory"},
		"pub what is not there":            {[]string{"pub", "--topic=t", "/no/such/file"}, 1, "", "no such file"},
		"pub with a long delimiter":        {[]string{"pub", "--topic=t", "--delimiter=ab"}, 2, "", "--delimiter must be a single byte"},
		"pub to all of none":               {[]string{"pub", "--topic=t", "--all"}, 2, "", "--all needs"},
		"pub with odd options":             {[]string{"pub", "--topic=t", "--producer-opt=heartbeat_interval,1h"}, 2, "", "HeartbeatInterval"},
		"pub where nobody is":              {[]string{"pub", "--topic=t", "--lookupd-http-address=127.0.0.1:1"}, 1, "", "find the nodes"},
		"to-file of nothing":               {[]string{"to-file"}, 2, "", "--topic or --topic-pattern required"},
		"to-file of a bad pattern":         {[]string{"to-file", "--topic-pattern=("}, 2, "", "--topic-pattern"},
		"to-file with a bad level":         {[]string{"to-file", "--topic=t", "--gzip-level=10"}, 2, "", "invalid --gzip-level value (10), should be 1-9"},
		"to-file without a revision":       {[]string{"to-file", "--topic=t", "--gzip", "--filename-format=<TOPIC>"}, 2, "", "missing <REV>"},
		"to-file of a pattern of one":      {[]string{"to-file", "--topic-pattern=t", "--nsqd-tcp-address=a:1"}, 2, "", "--lookupd-http-address must be specified"},
		"to-http of nothing":               {[]string{"to-http"}, 2, "", "--topic is required"},
		"to-http to nowhere":               {[]string{"to-http", "--topic=t"}, 2, "", "--get or --post required"},
		"to-http in both ways":             {[]string{"to-http", "--topic=t", "--get=http://a/%s", "--post=http://a/"}, 2, "", "use --get or --post not both"},
		"to-http without a place":          {[]string{"to-http", "--topic=t", "--get=http://a/"}, 2, "", "invalid GET address"},
		"to-http to no URL":                {[]string{"to-http", "--topic=t", "--post=a:80"}, 2, "", "is not an http:// or https:// address"},
		"to-http of a bad sample":          {[]string{"to-http", "--topic=t", "--post=http://a/", "--sample=1.5"}, 2, "", "--sample must be between 0.0 and 1.0"},
		"to-http of no sample":             {[]string{"to-http", "--topic=t", "--post=http://a/", "--sample=nan"}, 2, "", "--sample must be between 0.0 and 1.0"},
		"to-http with a bad header":        {[]string{"to-http", "--topic=t", "--post=http://a/", "--header=x"}, 2, "", "the format is 'name: value'"},
		"to-http with a type and GET":      {[]string{"to-http", "--topic=t", "--get=http://a/%s", "--content-type=x"}, 2, "", "--content-type only used with --post"},
		"mirror to nowhere":                {[]string{"mirror", "--topic=t"}, 2, "", "--destination-nsqd-tcp-address or --destination-address required"},
		"mirror of nothing":                {[]string{"mirror"}, 2, "", "--topic is required"},
		"mirror to no topic":               {[]string{"mirror", "--topic=t", "--destination-topic=*", "--destination-nsqd-tcp-address=a:1"}, 2, "", "--destination-topic is invalid"},
		"mirror of a value without field":  {[]string{"mirror", "--topic=t", "--destination-nsqd-tcp-address=a:1", "--require-json-value=1"}, 2, "", "needs --require-json-field"},
		"mirror in an unknown mode":        {[]string{"mirror", "--topic=t", "--mode=random"}, 2, "", "must be hostpool, round-robin or epsilon-greedy"},
		"stat of a channel without topic":  {[]string{"stat", "--channel=c"}, 2, "", "--channel needs --topic"},
		"stat of no time":                  {[]string{"stat", "--interval=0s"}, 2, "", "--interval should be positive"},
		"stat of no times":                 {[]string{"stat", "--count=0"}, 2, "", "--count should be positive"},
		"topic without a verb":             {[]string{"topic"}, 2, "", "create, delete, pause, unpause, empty"},
		"topic with a misspelt verb":       {[]string{"topic", "crate", "t"}, 2, "", "did you mean create?"},
		"topic without a name":             {[]string{"topic", "create"}, 2, "", "usage: nsqmesh topic create TOPIC..."},
		"a channel without a name":         {[]string{"channel", "pause", "t"}, 2, "", "nsqmesh channel pause TOPIC CHANNEL..."},
		"a topic that cannot be":           {[]string{"topic", "create", "a b"}, 2, "", `no topic can have the name "a b"`},
		"a channel with an empty name":     {[]string{"channel", "delete", "t", ""}, 2, "", `no channel can have the name ""`},
		"a command of stock NSQ":           {[]string{"nsq_to_file"}, 2, "", "did you mean to-file?"},
		"/nsq_to_file":                     {[]string{"/nsq_to_file", "--topic=t"}, 2, "", "nsqmesh to-file"},
		"/nsq_to_http":                     {[]string{"/nsq_to_http", "--topic=t"}, 2, "", "nsqmesh to-http"},
		"/usr/local/bin/nsq_tail":          {[]string{"/usr/local/bin/nsq_tail", "--topic=t"}, 2, "", "nsqmesh tail"},
		"./nsq_stat":                       {[]string{"./nsq_stat", "--topic=t"}, 2, "", "nsqmesh stat"},
		"nsq_to_nsq.exe":                   {[]string{"nsq_to_nsq.exe", "--topic=t"}, 2, "", "nsqmesh mirror"},
		"/to_nsq":                          {[]string{"/to_nsq", "--topic=t"}, 2, "", "nsqmesh pub"},
		"channels of nothing":              {[]string{"channel", "list", ""}, 2, "", "which topic?"},
		"channels of two":                  {[]string{"channel", "list", "a", "b"}, 2, "", "usage: nsqmesh channel list"},
		"topics of a bad pattern":          {[]string{"topic", "list", "["}, 2, "", "pattern ["},
		"timeouts of nothing":              {[]string{"node", "list", "--http-client-connect-timeout=0s"}, 2, "", "--http-client-connect-timeout should be positive"},
		"an authority that is not there":   {[]string{"node", "list", "--http-client-tls-root-ca-file=/no/such"}, 1, "", "--http-client-tls-root-ca-file"},
		"a mesh that is not there":         {[]string{"mesh", "--lookupd-http-address=127.0.0.1:1"}, 1, "", "connection refused"},
		"completion of nothing":            {[]string{"completion"}, 2, "", "completion bash|zsh|fish"},
		"completion of a shell of its own": {[]string{"completion", "csh"}, 2, "", "completion bash|zsh|fish"},
		"help for completion":              {[]string{"completion", "-h"}, 0, "completion bash|zsh|fish", ""},
	} {
		t.Run(name, func(t *testing.T) {
			status, out, errOut := nsqmesh(c.args...)
			if status != c.status || !strings.Contains(out, c.out) || !strings.Contains(errOut, c.errOut) {
				t.Errorf("got status %d, output %q, errors %q, want %d, %q, %q", status, out, errOut, c.status, c.out, c.errOut)
			}
			if (c.out == "") != (out == "") || (c.errOut == "") != (errOut == "") {
				t.Errorf("wrong stream: output %q, errors %q", out, errOut)
			}
		})
	}
}

// Help fits a terminal, and every command has --json.
func TestHelpFitsATerminal(t *testing.T) {
	for _, c := range commandTable().Commands() {
		_, help, _ := nsqmesh(strings.Fields(c.Name + " -h")...)
		for _, line := range strings.Split(help, "\n") {
			if len(line) > 80 {
				t.Errorf("%s -h has %d letters in a line: %s", c.Name, len(line), line)
			}
		}
		if c.Runs.Flags != nil && c.Name != "serve" && c.Flags().Lookup("json") == nil {
			t.Errorf("%s has no --json", c.Name)
		}
	}
}

// Every example in help names a command, and uses only options that exist.
func TestExamplesInHelp(t *testing.T) {
	for _, c := range commandTable().Commands() {
		if c.Runs.Flags == nil {
			continue
		}
		_, help, _ := nsqmesh(strings.Fields(c.Name + " -h")...)
		help, _, _ = strings.Cut(help, "\nOptions:")
		examples := exampleCommands(help)
		if len(examples) < 2 {
			t.Errorf("%s -h has no examples", c.Name)
		}
		for _, words := range examples {
			if err := parseExample(words); err != nil {
				t.Errorf("%s -h: %v: %v", c.Name, words, err)
			}
		}
	}
}

func parseExample(words []string) error {
	if strings.Contains(strings.Join(words, " "), "$(") {
		return nil // it needs shell expansion
	}
	m, found := commandTable().Find(words)
	if !found {
		return errors.New("no such command")
	}
	f := &cli.Flags{FlagSet: m.Flags()}
	_, err := f.ParseWords(words)
	return err
}

// exampleCommands finds the nsqmesh commands in a text and splits them into words as a shell would.
func exampleCommands(text string) (all [][]string) {
	text = strings.ReplaceAll(text, "\\\n", " ")
	for _, line := range strings.Split(text, "\n") {
		_, line, found := strings.Cut(line, "nsqmesh ")
		if !found || (!strings.Contains(text, "    nsqmesh "+line) && !strings.Contains(text, "| nsqmesh "+line)) {
			continue
		}
		line, _, _ = strings.Cut(line, " |")
		all = append(all, shellWords(line))
	}
	return all
}

func shellWords(line string) (words []string) {
	var word strings.Builder
	quote, begun := rune(0), false
	for _, r := range line + " " {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote, begun = r, true
		case quote == 0 && r == ' ':
			if begun {
				words = append(words, word.String())
			}
			word.Reset()
			begun = false
		default:
			word.WriteRune(r)
			begun = true
		}
	}
	return words
}

func TestInterruptEndsTheWaitForInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, keyboard := io.Pipe()
		defer keyboard.Close()
		std := cli.Stdio{In: in, Out: io.Discard, Err: io.Discard}
		for _, line := range [][]string{{"apply", "-"}, {"keyring", "add", "--file=keys"}, {"backup", "verify", "-"}} {
			m, _ := commandTable().Find(line)
			ctx, interrupt := context.WithCancel(t.Context())
			status := make(chan int, 1)
			go func() { status <- cli.RunTool(ctx, m.Runs.Name, m.Runs.Manual, m.Runs.Tool, line[1:], std) }()
			synctest.Wait()
			interrupt()
			synctest.Wait()
			if len(status) == 0 || <-status != cli.ExitFault {
				t.Errorf("%s has not failed", line)
			}
		}
	})
}
