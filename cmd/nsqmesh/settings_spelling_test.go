package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeysThatNsqdIgnoresAreNamed(t *testing.T) {
	const keys = "max-msg-size = 5\nMSG_TIMEOUT = '5s'\nID = 3\nsync_every = 5\nmax-topics = 5\n"
	file := tempFile(t, keys)
	status, checked, _ := nsqmesh("config", "check", file)
	if status != 0 {
		t.Errorf("the check ends with %d", status)
	}
	_, inJSON, _ := nsqmesh("config", "check", "--json", file)
	_, besideAnError, _ := nsqmesh("config", "check", tempFile(t, keys+"max_deflate_level = 0\n"))
	var log strings.Builder
	if _, err := parseServe([]string{"--config=" + file}, nil, &log); err != nil {
		t.Fatal(err)
	}
	for _, said := range []string{checked, inJSON, besideAnError, log.String()} {
		for key, wants := range map[string]bool{"max-msg-size": true, "MSG_TIMEOUT": true, "ID": true, "sync_every": false, "max-topics": false} {
			if strings.Contains(said, "key "+key+" ") != wants {
				t.Errorf("%s should be named: %v, in %s", key, wants, said)
			}
		}
	}
}

func TestKeyThatNsqdIgnoredLeavesNoDataBehind(t *testing.T) {
	for name, c := range map[string]struct {
		key, named     string
		files          []string
		flags, environ []string
		refuses        bool
	}{
		"a hyphen":                  {key: "data-path", files: []string{"nsqd.dat"}, refuses: true},
		"capitals":                  {key: "DATA_PATH", files: []string{"nsqd.dat"}, refuses: true},
		"nsqd has used both":        {key: "data-path", files: []string{"nsqd.dat", "named/nsqd.dat"}, refuses: true},
		"nsqd's spelling":           {key: "data_path", files: []string{"nsqd.dat"}},
		"nsqd never ran here":       {key: "data-path"},
		"a node has used the named": {key: "data-path", files: []string{"nsqd.dat", "named/nsqd.dat", "named/nsqmesh.id"}},
		"both are one":              {key: "data-path", named: "named/..", files: []string{"nsqd.dat"}},
		"a flag overrides it":       {key: "data-path", files: []string{"nsqd.dat"}, flags: []string{"--data-path=named"}},
		"a variable overrides it":   {key: "data-path", files: []string{"nsqd.dat"}, environ: []string{"NSQMESH_DATA_PATH=named"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			os.Mkdir("named", 0o700)
			for _, file := range c.files {
				os.WriteFile(filepath.FromSlash(file), nil, 0o600)
			}
			file := tempFile(t, fmt.Sprintf("trusted_networks = ['none']\n%s = %q\n", c.key, cmp.Or(c.named, "named")))
			_, err := parseServe(append(c.flags, "--config="+file), c.environ, io.Discard)
			if (err != nil) != c.refuses || (err != nil && !strings.Contains(err.Error(), c.key)) {
				t.Errorf("the start returns %v", err)
			}
			if status, _, errOut := nsqmesh("config", "check", file); len(c.flags)+len(c.environ) == 0 && (status != 0) != c.refuses {
				t.Errorf("the check ends with %d: %s", status, errOut)
			}
		})
	}
}
