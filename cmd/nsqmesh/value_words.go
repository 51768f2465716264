package main

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// LogLevel is a log level. It starts at 1, the numbering that /config shows.
type LogLevel int

const (
	LogDebug LogLevel = iota + 1
	LogInfo
	LogWarn
	LogError
	LogFatal
)

var logWords = []string{"debug", "info", "warn", "error", "fatal"}

func (l *LogLevel) String() string { return wordAt(logWords, int(*l)-1) }
func (l *LogLevel) Get() any       { return int(*l) }
func (l *LogLevel) Kind() string   { return "level" }

func (l *LogLevel) Set(s string) error {
	i := slices.Index(logWords, strings.ToLower(s))
	if i < 0 {
		return fmt.Errorf("invalid log level '%s' (%s)", s, strings.Join(logWords, ", "))
	}
	*l = LogLevel(i + 1)
	return nil
}

// slogLevel converts l to a slog.Level; fatal is one step above error.
func (l LogLevel) slogLevel() slog.Level { return slog.Level(4 * (l - LogInfo)) }

// tlsRequired is the flag value for a server.TLSRequired.
type tlsRequired server.TLSRequired

var tlsRequiredWords = []string{"false", "tcp-https", "true"}

func (t *tlsRequired) String() string   { return wordAt(tlsRequiredWords, int(*t)) }
func (t *tlsRequired) Get() any         { return int(*t) }
func (t *tlsRequired) IsBoolFlag() bool { return true }
func (t *tlsRequired) Kind() string     { return "true|false|tcp-https" }

func (t *tlsRequired) Set(s string) error {
	if typed.Name(s) == "tcp-https" {
		*t = tlsRequired(server.TLSRequiredTCP)
		return nil
	}
	required, err := typed.Switch(s)
	if err != nil {
		return cli.MustBe("true, false or tcp-https")
	}
	*t = tlsRequired(server.TLSNotRequired)
	if required {
		*t = tlsRequired(server.TLSRequiredEverywhere)
	}
	return nil
}

// tlsVersion is the flag value for a version number of crypto/tls.
type tlsVersion uint16

var tlsVersionWords = []string{"tls1.0", "tls1.1", "tls1.2", "tls1.3"}

func (t *tlsVersion) String() string { return wordAt(tlsVersionWords, int(*t)-tls.VersionTLS10) }
func (t *tlsVersion) Get() any       { return int(*t) }
func (t *tlsVersion) Kind() string   { return "version" }

// Set parses a version such as tls1.2. An empty string selects the default.
func (t *tlsVersion) Set(s string) error {
	i := slices.Index(tlsVersionWords, typed.Name(cmp.Or(s, tlsVersionWords[0])))
	if i < 0 {
		return cli.MustBe("one of " + strings.Join(tlsVersionWords, ", "))
	}
	*t = tlsVersion(tls.VersionTLS10 + i)
	return nil
}

func wordAt(words []string, i int) string {
	if i < 0 || i >= len(words) {
		return ""
	}
	return words[i]
}

// Package flag finds this method by type assertion.
var _ interface{ IsBoolFlag() bool } = (*tlsRequired)(nil)
