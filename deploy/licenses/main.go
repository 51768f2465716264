// Licenses prints the licences and notices of Go and of every module that nsqmesh links on one platform.
// Archives, packages and the image carry its output as THIRD_PARTY_LICENSES.
//
//	go run ./deploy/licenses linux/amd64
package main

import (
	"bytes"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const program = "github.com/nsqmesh/nsqmesh/cmd/nsqmesh"

const preface = `nsqmesh for %s contains Go's runtime and standard library, and the modules that are named below.
Their licences and notices follow. To get the source code of a module, run: go mod download MODULE@VERSION
`

var (
	// legalName matches the names of files that may hold a licence or a notice.
	legalName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|copyright|notice|patents)\b`)
	// licenceName matches those of which every module needs one.
	licenceName = regexp.MustCompile(`(?i)^(licen[cs]e|copying)\b`)
)

// module is a module in the program, or Go itself.
type module struct {
	// root is the directory of its source.
	root string
	// packages has the directories of its linked packages.
	packages []string
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: licenses OS/ARCH")
	}
	modules, err := linkedModules(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	text, err := collect(os.Args[1], modules)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := os.Stdout.Write(text); err != nil {
		log.Fatal(err)
	}
}

// linkedModules returns Go and the other modules that the program links on a platform, by their name and version.
func linkedModules(platform string) (map[string]module, error) {
	toolchain, err := runGo(platform, "env", "GOVERSION", "GOROOT")
	if err != nil {
		return nil, err
	}
	const format = "{{if and .Module (not .Module.Main)}}{{.Module.Path}}@{{.Module.Version}}\t{{.Module.Dir}}\t{{.Dir}}{{end}}"
	packages, err := runGo(platform, "list", "-buildvcs=false", "-deps", "-f", format, program)
	if err != nil {
		return nil, err
	}
	modules := map[string]module{toolchain[0]: {root: toolchain[1]}}
	for _, line := range packages {
		fields := strings.Split(line, "\t")
		name := fields[0]
		modules[name] = module{root: fields[1], packages: append(modules[name].packages, fields[2])}
	}
	return modules, nil
}

// runGo runs the go command with the settings of a release, and returns the lines that it prints.
func runGo(platform string, args ...string) ([]string, error) {
	goos, goarch, _ := strings.Cut(platform, "/")
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s for %s: %w", args[0], platform, err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
}

// collect joins the legal files of the modules, in a fixed order. It fails if a module has no licence.
func collect(platform string, modules map[string]module) ([]byte, error) {
	var out bytes.Buffer
	fmt.Fprintf(&out, preface, platform)
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		files, err := modules[name].legalFiles()
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(files, licenceName.MatchString) {
			return nil, fmt.Errorf("%s has no licence in %s", name, modules[name].root)
		}
		for _, file := range files {
			text, err := os.ReadFile(filepath.Join(modules[name].root, file))
			if err != nil {
				return nil, err
			}
			fmt.Fprintf(&out, "\n======== %s: %s\n\n%s\n", name, filepath.ToSlash(file), text)
		}
	}
	return out.Bytes(), nil
}

// legalFiles returns the sorted paths of the module's licences and notices, relative to its root. A package that was copied from
// another project keeps its own licence, so all directories from the root to each linked package count.
func (m module) legalFiles() ([]string, error) {
	dirs := map[string]bool{".": true}
	for _, pkg := range m.packages {
		dir, err := filepath.Rel(m.root, pkg)
		if err != nil {
			return nil, err
		}
		for ; !dirs[dir]; dir = filepath.Dir(dir) {
			dirs[dir] = true
		}
	}
	var files []string
	for dir := range dirs {
		entries, err := os.ReadDir(filepath.Join(m.root, dir))
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			if name := entry.Name(); !entry.IsDir() && legalName.MatchString(name) && filepath.Ext(name) != ".go" {
				files = append(files, filepath.Join(dir, name))
			}
		}
	}
	slices.Sort(files)
	return files, nil
}
