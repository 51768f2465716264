package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

var writeReference = flag.Bool("write", false, "write the pages of docs/reference")

// TestDocsAreCurrent compares the reference with the code, or writes it. Package metrics does so for its own page.
func TestDocsAreCurrent(t *testing.T) {
	_, options, _ := nsqmesh("config", "docs")
	const reference = "../../docs/reference/"
	for file, page := range map[string]string{
		reference + "options.md":  options,
		reference + "commands.md": commandsPage(),
		reference + "settings.md": settingsPage(),
		reference + "http.md":     httpPage(t),
		schemaFile:                chartSchema(t),
	} {
		if *writeReference {
			if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if readPage(t, file) != page {
			t.Errorf("%s differs from the code: run make docs", file)
		}
	}
}

func newPage(title, purpose string) *strings.Builder {
	page := new(strings.Builder)
	fmt.Fprintf(page, "# %s\n\n<!-- Written by \"make docs\" from the code. -->\n\n%s\n", title, purpose)
	return page
}

func commandsPage() string {
	page := newPage("Commands", "This is what `nsqmesh help` prints. `serve` has [its own page](options.md).")
	topics := []string{"", "options"}
	for _, c := range commandTable().Commands() {
		topics = append(topics, c.Noun(), c.Name)
	}
	shown := map[string]bool{} // verbs may share a help
	for _, topic := range topics {
		_, help, _ := nsqmesh(strings.Fields("help " + topic)...)
		if !shown[help] && topic != "serve" && topic != "version" {
			shown[help] = true
			fmt.Fprintf(page, "\n## %s\n\n```text\n%s```\n", strings.TrimSpace("nsqmesh "+topic), help)
		}
	}
	return page.String()
}

var inCell = strings.NewReplacer("|", `\|`, "*", `\*`, "<", "&lt;").Replace

// settingsAsInHelp returns the settings in the order of policy -h, followed by those that it leaves out.
func settingsAsInHelp() []policy.Setting {
	_, help, _ := nsqmesh("policy", "-h")
	place := func(s policy.Setting) int {
		before, _, _ := strings.Cut(help, " "+s.Name+"=<")
		return len(before)
	}
	all := policy.Settings()
	slices.SortStableFunc(all, func(a, b policy.Setting) int { return place(a) - place(b) })
	return all
}

func settingsPage() string {
	page := newPage("Settings", "A [policy](../policies.md) may have these settings. Each is off until you set it, unless its row says otherwise.\n"+
		"[Values](values.md) says how to type sizes and durations.")
	fmt.Fprint(page, "\n| setting | value | for | meaning |\n|---|---|---|---|\n")
	for _, s := range settingsAsInHelp() {
		scope := "topics"
		if s.ForChannels() {
			scope = "topics, channels"
		}
		fmt.Fprintf(page, "| `%s` | %s | %s | %s |\n", s.Name, inCell(s.Form), scope, inCell(s.Help))
	}
	return page.String()
}

// explained is any part of the OpenAPI document that has a description.
type explained struct {
	Name, Description string
	Required          bool
	Schema            struct{ Enum []string }
	Headers           map[string]explained
}

type referenceRoute struct {
	Summary, Description string
	Tags                 []string
	Servers, Parameters  []explained
	Responses            map[string]explained
	Rights               string `json:"x-rights"`
	Stock                bool   `json:"x-stock"`
}

func httpPage(t *testing.T) string {
	var document struct {
		Info  explained
		Tags  []explained
		Paths map[string]map[string]referenceRoute
	}
	if err := json.Unmarshal([]byte(readPage(t, "../../admin/openapi.json")), &document); err != nil {
		t.Fatal(err)
	}
	page := newPage("HTTP", "This page follows [the OpenAPI description](../../admin/openapi.json), which also has the fields of all answers.\n"+
		"Nodes serve that at `/api/v1/openapi.json`. The ports are 4151 (nsqd), 4161 (lookup) and 4171 (admin).\n\n"+document.Info.Description)
	for _, tag := range document.Tags {
		fmt.Fprintf(page, "\n## %s\n", tag.Name)
		for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
			for _, method := range slices.Sorted(maps.Keys(document.Paths[path])) {
				if route := document.Paths[path][method]; slices.Contains(route.Tags, tag.Name) {
					fmt.Fprintf(page, "\n### %s %s\n\n", strings.ToUpper(method), path)
					route.print(page)
				}
			}
		}
	}
	return page.String()
}

func (r referenceRoute) print(w io.Writer) {
	var ports []string
	for _, s := range r.Servers {
		ports = append(ports, s.Description)
	}
	fmt.Fprintf(w, "%s\n\nPorts: %s.", strings.TrimSpace(r.Summary+". "+r.Description), strings.Join(ports, ", "))
	if r.Stock {
		fmt.Fprint(w, " NSQ has it too.")
	}
	if r.Rights != "" {
		fmt.Fprintf(w, " Needs %s.", r.Rights)
	}
	fmt.Fprintln(w)
	if items := r.items(); len(items) > 0 {
		fmt.Fprintf(w, "\n- %s\n", strings.Join(items, "\n- "))
	}
}

// items returns a line for each argument, error and header of the answer.
func (r referenceRoute) items() (all []string) {
	for _, p := range r.Parameters {
		name := "`" + strings.TrimSuffix(p.Name+"="+strings.Join(p.Schema.Enum, "|"), "=") + "`"
		if p.Required {
			name += " (required)"
		}
		all = append(all, strings.TrimSuffix(name+": "+p.Description, ": "))
	}
	for _, status := range slices.Sorted(maps.Keys(r.Responses)) {
		answer := r.Responses[status]
		if answer.Description != "" && answer.Description != "OK" {
			all = append(all, status+": "+answer.Description)
		}
		for _, name := range slices.Sorted(maps.Keys(answer.Headers)) {
			all = append(all, "header `"+name+"` of the answer: "+answer.Headers[name].Description)
		}
	}
	return all
}
