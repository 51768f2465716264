package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTokenSources(t *testing.T) {
	secret := "nsq_" + strings.Repeat("S", 52)
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--token-file=" + path
	}
	for name, c := range map[string]struct {
		args []string
		want string // printed by the tool, or part of its error
	}{
		"the environment":       {nil, "[from-env]"},
		"the flag":              {[]string{"--token=given"}, "[given]"},
		"a file":                {[]string{file("\ufeffstored\r\n")}, "[stored]"},
		"both":                  {[]string{"--token=given", file("stored")}, "not both"},
		"an empty file":         {[]string{file("\n")}, "one line"},
		"a file of many lines":  {[]string{file("a\n" + secret)}, "one line"},
		"a token as a file":     {[]string{"--token-file=" + secret}, "nsq_***"},
		"a token as a word":     {[]string{secret}, "nsq_***"},
		"a password in a URL":   {[]string{"http://anna:SSSSSS@mq1"}, "http://anna:***@mq1"},
		"an option of go-nsq's": {[]string{"auth-secrt,SSSSSS"}, "auth-secrt,***"},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			RunTool(t.Context(), "x", "usage: nsqmesh x [WORD...]", func(f *Flags) Run {
				var token Token
				token.Add(f, "token", "for the mesh")
				return func(_ context.Context, words []string, std Stdio) error {
					text, err := token.Read(std)
					fmt.Fprintf(std.Out, "[%s]", text)
					if err != nil {
						return err
					}
					return NoWords(words)
				}
			}, c.args, Stdio{Out: &out, Err: &out, Environ: []string{"NSQMESH_TOKEN=from-env"}})
			if !strings.Contains(out.String(), c.want) || strings.Contains(out.String(), "SSS") {
				t.Errorf("printed %q, want %q", out.String(), c.want)
			}
		})
	}
}
