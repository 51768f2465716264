package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// nsqmesh runs a command line in this process.
func nsqmesh(args ...string) (status int, out, errOut string) {
	var o, e bytes.Buffer
	status = run(args, cli.Stdio{In: strings.NewReader(""), Out: &o, Err: &e})
	return status, o.String(), e.String()
}

func TestCommandLines(t *testing.T) {
	good := tempFile(t, "sync_every = 5\nsnappy = false\n")
	bad := tempFile(t, "sync_every = 0\nmax_deflate_level = 0\ncolour = 1\n")
	typo := tempFile(t, "sync_evry = 5\nsnappy = 1\ncolour = 1\n")
	lost := tempFile(t, "tls_root_ca_file = \"/does/not/exist\"\ngossip_key_file = \"/nor/does/this\"\n")
	for name, c := range map[string]struct {
		args        []string
		status      int
		out, errOut string
	}{
		"nothing at all":            {nil, 2, "", "Commands:"},
		"help":                      {[]string{"help"}, 0, "nsqmesh serve --data-path", ""},
		"help as a flag":            {[]string{"-h"}, 0, "Commands:", ""},
		"help for a command":        {[]string{"help", "serve"}, 0, "--gossip-seed <seed>", ""},
		"help for config":           {[]string{"config", "--help"}, 0, "config check", ""},
		"help for config check":     {[]string{"config", "check", "-h"}, 0, "config check", ""},
		"version":                   {[]string{"version"}, 0, "(nsqd v1.3.0 compatible, built w/go", ""},
		"version as a flag":         {[]string{"--version"}, 0, "nsqmesh v", ""},
		"version of serve":          {[]string{"serve", "--version"}, 0, "nsqmesh v", ""},
		"a misspelt command":        {[]string{"serv"}, 2, "", "did you mean serve?"},
		"a command like no other":   {[]string{"zzzzzzzz"}, 2, "", `unknown command "zzzzzzzz"` + "\n"},
		"no command":                {[]string{"--tcp-address=:1"}, 2, "", "nsqmesh serve --tcp-address=:1"},
		"config alone":              {[]string{"config"}, 2, "", "what to do? show, check, docs"},
		"a good file":               {[]string{"config", "check", good}, 0, "2 options, all fine", ""},
		"keys of an old nsqd":       {[]string{"config", "check", tempFile(t, "verbose = false\nmax_message_size = 1\n")}, 0, "use log_level", ""},
		"a file with bad values":    {[]string{"config", "check", bad}, 1, "", bad + ": --max-deflate-level must be [1,9]\n"},
		"the other value of it":     {[]string{"config", "check", bad}, 1, "", "--sync-every must be greater than 0"},
		"and the strange key of it": {[]string{"config", "check", bad}, 1, "", "unknown key colour"},
		"a file with typing errors": {[]string{"config", "check", typo}, 1, "", "did you mean sync_every?"},
		"the type error of it":      {[]string{"config", "check", typo}, 1, "", "failed parsing snappy 1"},
		"the strange key, too":      {[]string{"config", "check", typo}, 1, "", "unknown key colour"},
		"files that the file names": {[]string{"config", "check", lost}, 0, "failed to build client TLS config", ""},
		"and the other one":         {[]string{"config", "check", lost}, 0, "apart from 2 warnings", ""},
		"a missing data directory":  {[]string{"config", "check", tempFile(t, "data_path = '/does/not/exist'")}, 0, "--data-path cannot be used", ""},
		"another host's address":    {[]string{"config", "check", tempFile(t, "tcp_address = '192.0.2.1:4150'\ntrusted_networks = ['private']")}, 0, "on this host would fail", ""},
		"a misspelt port":           {[]string{"config", "check", tempFile(t, "tcp_address = '127.0.0.1:415o'")}, 1, "", "415o"},
		"broken beside missing":     {[]string{"config", "check", tempFile(t, "data_path = '/no/dir'\nauth_file = '"+good+"'")}, 1, "", "read users from"},
		"broken without its key":    {[]string{"config", "check", tempFile(t, "tls_key = '/no/key'\ntls_cert = '"+good+"'")}, 1, "", "not in PEM format"},
		"a file that is not there":  {[]string{"config", "check", "/does/not/exist"}, 1, "", "no such file"},
		"a bad option for serve":    {[]string{"serve", "--no-such-flag"}, 2, "", "flag provided but not defined"},
		"a bad file for serve":      {[]string{"serve", "--config=" + typo}, 1, "", "FATAL: failed to load config file"},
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

func TestHelpNamesEveryOption(t *testing.T) {
	_, help, _ := nsqmesh("serve", "-h")
	help = strings.Join(strings.Fields(help), " ")
	for _, o := range defaults().table() {
		if !strings.Contains(help, " --"+o.name+" ") || !strings.Contains(help, o.help) {
			t.Errorf("--%s is missing", o.name)
		}
	}
}
