package main

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// namesInReference has, for each generated page, a pattern whose groups match the names that a line introduces.
var namesInReference = map[string]*regexp.Regexp{
	"options.md":  regexp.MustCompile("^\\| `(--[^`]+)` \\| (?:`([^`]+)`)?"),
	"settings.md": regexp.MustCompile("^\\| `([^`]+)` \\|"),
	"metrics.md":  regexp.MustCompile("^\\| `([^`]+)` \\|"),
	"http.md":     regexp.MustCompile(`^### ([A-Z]+ /\S*)`),
	"commands.md": regexp.MustCompile(`^##+ (nsqmesh.*)|^  (?:-\w, )?(--?[a-z][a-z0-9-]*)(?: <|$)`),
}

// namesOf returns the names on a page of the reference. A flag is preceded by its command.
func namesOf(file, page string) (names []string) {
	command := ""
	for _, line := range strings.Split(page, "\n") {
		for i, name := range namesInReference[file].FindStringSubmatch(line) {
			switch {
			case i == 0 || name == "":
			case strings.HasPrefix(name, "nsqmesh") && file == "commands.md":
				command = name + " "
				names = append(names, name)
			default:
				names = append(names, command+name)
			}
		}
	}
	return names
}

// fieldsOf returns the JSON fields of an OpenAPI description, each with its document and type.
func fieldsOf(t *testing.T, description string) (fields []string) {
	t.Helper()
	var parsed struct {
		Components struct {
			Schemas map[string]struct{ Properties map[string]struct{ Type any } }
		}
	}
	if err := json.Unmarshal([]byte(description), &parsed); err != nil {
		t.Fatal(err)
	}
	for document, schema := range parsed.Components.Schemas {
		for name, field := range schema.Properties {
			fields = append(fields, fmt.Sprint(document, ".", name, " ", field.Type))
		}
	}
	return fields
}

// Other tests keep the reference, the OpenAPI description and the lists in testdata equal to the code, so a name that has
// left them has left the program (docs/stability.md).
func TestNoNameOfTheLastReleaseIsGone(t *testing.T) {
	version, commit := lastRelease(t)
	compare := func(file string, namesIn func(text string) []string) {
		text, err := exec.Command("git", "show", commit+":"+file).Output()
		if err != nil {
			t.Fatalf("%s of %s: %v", file, version, err)
		}
		released, now := namesIn(string(text)), namesIn(readPage(t, "../../"+file))
		if len(released) < 30 {
			t.Errorf("found only %d names in %s of %s", len(released), file, version)
		}
		for _, name := range released {
			if !slices.Contains(now, name) {
				t.Errorf("%s of %s has %q, which is gone", file, version, name)
			}
		}
	}
	for file := range namesInReference {
		compare("docs/reference/"+file, func(page string) []string { return namesOf(file, page) })
	}
	compare("admin/openapi.json", func(description string) []string { return fieldsOf(t, description) })
	lines := func(list string) []string { return strings.Split(list, "\n") }
	compare("cmd/nsqmesh/"+apiFile, lines)
	compare("cmd/nsqmesh/"+jsonFile, lines)
}

// lastRelease returns the last line of .ci/releases, and skips the test without that commit.
func lastRelease(t *testing.T) (version, commit string) {
	releases := strings.Fields(readPage(t, "../../.ci/releases"))
	version, commit = releases[len(releases)-2], releases[len(releases)-1]
	if exec.Command("git", "cat-file", "-e", commit).Run() != nil {
		t.Skip("needs the git history, without which make upgrade fails")
	}
	return version, commit
}
