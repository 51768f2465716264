package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestMain(m *testing.M) {
	testkit.DisableResultCache() // the go command lists the program's modules
	m.Run()
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func mustRunGo(t *testing.T, platform string, args ...string) []string {
	t.Helper()
	lines, err := runGo(platform, args...)
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

func TestEveryPlatformHasTheLicencesAndNoticesOfAllItsModules(t *testing.T) {
	for _, platform := range strings.Fields(read(t, "../platforms")) {
		t.Run(platform, func(t *testing.T) {
			toolchain := mustRunGo(t, platform, "env", "GOVERSION", "GOROOT")
			if _, err := os.Stat(filepath.Join(toolchain[1], "LICENSE")); err != nil {
				t.Skip("this Go was packaged without its licence, so it cannot build a release")
			}
			modules, err := linkedModules(platform)
			if err != nil {
				t.Fatal(err)
			}
			text, err := collect(platform, modules)
			if err != nil {
				t.Fatal(err)
			}

			roots := mustRunGo(t, platform, "list", "-buildvcs=false", "-deps", "-f",
				"{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}}\t{{.Dir}}{{end}}{{end}}", program)
			roots = append(roots, strings.Join(toolchain, "\t"))
			slices.Sort(roots)
			for _, line := range slices.Compact(roots) {
				name, root, _ := strings.Cut(line, "\t")
				var files []string
				for _, pattern := range []string{"LICEN?E*", "COPYING*", "NOTICE*"} {
					found, _ := filepath.Glob(filepath.Join(root, pattern))
					files = append(files, found...)
				}
				if len(files) == 0 {
					t.Errorf("%s has no licence", name)
				}
				for _, file := range files {
					if !strings.Contains(string(text), name+": "+filepath.Base(file)+"\n\n"+read(t, file)) {
						t.Errorf("%s of %s is missing", filepath.Base(file), name)
					}
				}
			}
		})
	}
}

// newModule returns a module that links the package a/b, and has files whose text is their path.
func newModule(t *testing.T, files ...string) module {
	t.Helper()
	root := t.TempDir()
	for _, file := range append(files, "a/b/license.go") {
		path := filepath.Join(root, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(file), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return module{root: root, packages: []string{filepath.Join(root, "a", "b")}}
}

func TestLinkedPackagesBringTheirOwnLicences(t *testing.T) {
	files, err := newModule(t, "LICENSE.md", "NOTICE", "README.md", "a/COPYING", "a/b/LICENSE", "unlinked/LICENSE").legalFiles()
	want := []string{"LICENSE.md", "NOTICE", filepath.Join("a", "COPYING"), filepath.Join("a", "b", "LICENSE")}
	if err != nil || !slices.Equal(files, want) {
		t.Errorf("got %q and %v, want %q", files, err, want)
	}
}

func TestAModuleWithoutALicenceStopsTheRelease(t *testing.T) {
	_, err := collect("linux/amd64", map[string]module{"example.com/m@v1.0.0": newModule(t, "NOTICE", "a/b/LICENSE")})
	if err == nil || !strings.Contains(err.Error(), "example.com/m@v1.0.0 has no licence") {
		t.Errorf("got %v", err)
	}
}

func TestArchivesPackagesAndTheImageCarryTheLicences(t *testing.T) {
	for file, lines := range map[string][]string{
		"release":          {`go run ./deploy/licenses "$platform" >"dist/$name/THIRD_PARTY_LICENSES"`},
		"package":          {`go run ./deploy/licenses "linux/$arch" >"$LICENSES"`},
		"debian/nfpm.yaml": {`src: "${LICENSES}", dst: /usr/share/doc/nsqmesh/THIRD_PARTY_LICENSES`},
		"Dockerfile": {
			`go run ./deploy/licenses linux/$TARGETARCH >/out/doc/THIRD_PARTY_LICENSES`,
			`cp LICENSE /out/doc/`,
			`COPY --from=build /out/doc/ /usr/share/doc/nsqmesh/`,
		},
	} {
		for _, line := range lines {
			if !strings.Contains(read(t, "../"+file), line) {
				t.Errorf("deploy/%s lacks %s", file, line)
			}
		}
	}
}
