package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func allPages(t *testing.T) (files []string) {
	for _, folder := range []string{".", "docs", "docs/*", "deploy", "deploy/*", "node", "cmd", "cmd/*", "httpapi/clients/*"} {
		found, _ := filepath.Glob(filepath.Join("../..", folder, "*.md"))
		files = append(files, found...)
	}
	if len(files) < 15 {
		t.Fatalf("only %d pages", len(files))
	}
	return files
}

// Every link of a page to another one, or to a heading, has a target.
func TestLinksInDocs(t *testing.T) {
	// The READMEs of packages are also shown outside the repository, so their links are absolute.
	const repository = "https://" + module + "blob/main/"
	link := regexp.MustCompile(`(?m)(?:\]\(|^\[[^^\]]+\]: )([^)\s]+)`) // [text](target) or [name]: target
	for _, file := range allPages(t) {
		for _, m := range link.FindAllStringSubmatch(readPage(t, file), -1) {
			path, anchor, _ := strings.Cut(m[1], "#")
			target := file
			switch fromRoot, isOurs := strings.CutPrefix(path, repository); {
			case isOurs:
				target = filepath.Join("../..", fromRoot)
			case strings.Contains(path, "://"):
				continue
			case path != "":
				target = filepath.Join(filepath.Dir(file), path)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %s leads nowhere", file, m[1])
			} else if anchor != "" && !anchors(readPage(t, target))[anchor] {
				t.Errorf("%s: %s has no such heading", file, m[1])
			}
		}
	}
}

// Users keep the programs, alert rules, dashboards and charts that they have installed, and those point into the manual.
func TestLinksOfTheLastReleaseWork(t *testing.T) {
	_, commit := lastRelease(t)
	grep := []string{"-C", "../..", "grep", "-IhF", ".md", commit}
	grep = append(grep, "--", "admin", "cmd", "deploy", "gossip", "httpapi", "internal", "node", "raftstore", ":!*.md", ":!*_test.go", ":!internal/testing", ":!cmd/internal/bench")
	lines, err := exec.Command("git", grep...).Output()
	if err != nil {
		t.Fatal(err)
	}
	withoutComments := regexp.MustCompile(`(?m)^\s*//.*`).ReplaceAllString(string(lines), "")
	links := regexp.MustCompile(`docs/[a-z/-]+\.md(#[a-z0-9-]+)?`).FindAllString(withoutComments, -1)
	// Some texts name a heading in words.
	links = append(links, "docs/operations.md#a-node-is-down", "docs/security.md#secure-a-running-mesh")
	slices.Sort(links)
	links = slices.Compact(links)
	if len(links) < 30 {
		t.Fatalf("found only the links %q", links)
	}
	for _, link := range links {
		page, anchor, _ := strings.Cut(link, "#")
		headings := anchors(readPage(t, "../../"+page))
		if anchor != "" && !headings[anchor] {
			t.Errorf("%s has lost the heading %s", page, anchor)
		}
	}
}

func TestTablesInDocsHaveHeaders(t *testing.T) {
	header := regexp.MustCompile(`(?m)^(\|.*)\n\|---`)
	for _, file := range allPages(t) {
		for _, m := range header.FindAllStringSubmatch(readPage(t, file), -1) {
			if strings.Contains(m[1], "| |") {
				t.Errorf("%s: a column of %q has no name", file, m[1])
			}
		}
	}
}

// The README leads to every guide, and its rates are those of docs/performance.md.
func TestReadmeMatchesTheDocs(t *testing.T) {
	readme, figures := readPage(t, "../../README.md"), readPage(t, "../../docs/performance.md")
	files, _ := filepath.Glob("../../docs/*.md")
	for _, file := range files {
		if filepath.Base(file) == "raft.md" {
			continue // a signpost for released alerts
		}
		if page := "docs/" + filepath.Base(file); !strings.Contains(readme, "("+page) {
			t.Errorf("no link to %s", page)
		}
	}
	for _, rate := range regexp.MustCompile(`\d+(,\d{3})+`).FindAllString(readme, -1) {
		if !strings.Contains(figures, " "+rate) {
			t.Errorf("docs/performance.md does not have %s", rate)
		}
	}
}

// Every nsqmesh command in the docs parses, including those that no test runs.
func TestCommandsInDocsParse(t *testing.T) {
	files, _ := filepath.Glob("../../docs/*.md")
	appendix, _ := filepath.Glob("../../docs/appendix/*.md")
	contributors, _ := filepath.Glob("../../docs/contributors/*.md")
	for _, file := range slices.Concat(files, appendix, contributors, []string{"../../README.md", "../../deploy/README.md", "../../deploy/examples/README.md"}) {
		for _, words := range exampleCommands(readPage(t, file)) {
			if _, found := commandTable().Find(words); !found {
				continue // prose in a table
			}
			if err := parseExample(words); err != nil {
				t.Errorf("%s: %v: %v", file, words, err)
			}
		}
	}
}

func readPage(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// anchors returns the headings of a page as links name them.
func anchors(page string) map[string]bool {
	all := map[string]bool{}
	odd := regexp.MustCompile(`[^a-z0-9 _-]`)
	for _, line := range strings.Split(page, "\n") {
		if strings.HasPrefix(line, "#") {
			title := strings.ToLower(strings.TrimSpace(strings.TrimLeft(line, "#")))
			all[strings.ReplaceAll(odd.ReplaceAllString(title, ""), " ", "-")] = true
		}
	}
	return all
}

func TestListOfFormatsNamesEachMigration(t *testing.T) {
	_, list, _ := strings.Cut(readPage(t, "../../docs/appendix/files.md"), "## Formats by release")
	found := 0
	for _, depth := range []string{"*", "*/*", "*/*/*"} {
		files, _ := filepath.Glob("../../" + depth + "/migrate.go")
		for _, file := range files {
			if found++; !strings.Contains(list, "("+filepath.ToSlash(file)+")") {
				t.Errorf("the list lacks %s", file)
			}
		}
	}
	if found == 0 {
		t.Error("found no migration")
	}
}
