package main

import (
	"go/build"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	errorNumber = regexp.MustCompile(`syscall\.(E[A-Z0-9]+|Errno)\b`)
	comparison  = regexp.MustCompile(`\.(Contains|Has|Cut|Index|Equal|MustCompile)\w*\(|[=!]= "|case "`)
	errorWords  = []string{"connection refused", "connection reset", "reset by peer", "broken pipe", "already in use", "no route to host", "no space left"}
)

// knowErrorNumbers are the paths of package syserr, and of the rigs that produce such errors or run only on Linux.
var knowErrorNumbers = []string{"internal/syserr/", "internal/testing/"}

// checkSystemErrors keeps Unix's numbers and words for errors out of the files that are compiled for Windows.
func checkSystemErrors(t *testing.T, file, rel string, source []byte) {
	windows := build.Default
	windows.GOOS = "windows"
	compiled, err := windows.MatchFile(filepath.Split(file))
	if err != nil {
		t.Fatal(err)
	}
	if !compiled || slices.ContainsFunc(knowErrorNumbers, func(path string) bool { return strings.HasPrefix(rel, path) }) {
		return
	}
	for i, line := range strings.Split(string(source), "\n") {
		hasWords := slices.ContainsFunc(errorWords, func(words string) bool { return strings.Contains(line, words) })
		if errorNumber.MatchString(line) || (hasWords && comparison.MatchString(line)) {
			t.Errorf("%s:%d: Windows has another number and text for this error; use package syserr", rel, i+1)
		}
	}
}
