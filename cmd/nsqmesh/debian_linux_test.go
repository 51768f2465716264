package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// debianHost is a folder in which the package's scripts run as if it were the root. Its nsqmesh refuses a config until
// it has the variable for trusted networks.
type debianHost struct {
	t    *testing.T
	root string
}

const debianConfig = "etc/nsqmesh/nsqmesh.toml"

func newDebianHost(t *testing.T) debianHost {
	h := debianHost{t, t.TempDir()}
	if err := os.MkdirAll(filepath.Join(h.root, "etc/nsqmesh"), 0o750); err != nil {
		t.Fatal(err)
	}
	h.write("usr/share/nsqmesh/nsqmesh.toml", "ours")
	h.write("usr/bin/nsqmesh", "#!/bin/sh\n"+`[ -n "$NSQMESH_TRUSTED_NETWORK" ] || { echo "refused by $1 $2" >&2; exit 1; }`)
	h.write("usr/bin/runuser", "#!/bin/sh\n"+`shift 3; exec "$@"`)
	h.write("usr/bin/getent", "#!/bin/sh\n")
	h.write("usr/bin/chown", "#!/bin/sh\n")
	return h
}

// write lets another process write the file, because one that this process has open cannot be run by a child that is forked meanwhile.
func (h debianHost) write(file, text string) {
	h.t.Helper()
	cmd := exec.Command("sh", "-ec", `mkdir -p "${0%/*}"; printf %s "$1" >"$0"; chmod +x "$0"`, filepath.Join(h.root, file), text)
	if out, err := cmd.CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
}

// read returns "" for a missing file.
func (h debianHost) read(file string) string {
	h.t.Helper()
	text, err := os.ReadFile(filepath.Join(h.root, file))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		h.t.Fatal(err)
	}
	return string(text)
}

// run runs a script of the package, which must succeed, and returns its output.
func (h debianHost) run(script, action string) string {
	h.t.Helper()
	inRoot := strings.NewReplacer("/etc/", "$ROOT/etc/", "/usr/", "$ROOT/usr/", "/run/", "$ROOT/run/")
	cmd := exec.Command("sh", "-c", inRoot.Replace(readDeployFile(h.t, "debian/"+script)), script, action)
	cmd.Env = []string{"ROOT=" + h.root, "PATH=" + h.root + "/usr/bin:" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s %s: %v: %s", script, action, err, out)
	}
	return string(out)
}

func TestPackageReportsARefusedConfigWithoutFailing(t *testing.T) {
	h := newDebianHost(t)
	if out := h.run("postinst", "configure"); !strings.Contains(out, "refused by config check") {
		t.Errorf("the installation hides the refusal: %q", out)
	}
	h.write("etc/default/nsqmesh", "NSQMESH_TRUSTED_NETWORK=private\n")
	if out := h.run("postinst", "configure"); out != "" {
		t.Errorf("the check lacks the variables of the service: %s", out)
	}
}

func TestPackageSaysWhenOtherHostsAreShutOut(t *testing.T) {
	_, report, _ := nsqmesh("config", "check", tempFile(t, ""))
	_, note, _ := strings.Cut(report, ": ")
	note, _, _ = strings.Cut(note, "\n")
	h := newDebianHost(t)
	h.write("usr/bin/nsqmesh", "#!/bin/sh\n"+`echo "$3: `+note+`"; echo "$3: all fine"`)
	if out := h.run("postinst", "configure"); !strings.Contains(out, "serve only this host") || strings.Contains(out, "all fine") {
		t.Errorf("the installation prints %q, want only the note", out)
	}
}

// If dpkg owned a config file that both we and the user have changed, it would ask which to keep, and apt-get -y would fail.
func TestPackageCreatesItsConfigFileOnceAndRemovesItAtAPurge(t *testing.T) {
	if strings.Contains(readDeployFile(t, "debian/nfpm.yaml"), "dst: /"+debianConfig) {
		t.Error("dpkg owns the config file")
	}
	h := newDebianHost(t)
	if h.run("postinst", "configure"); h.read(debianConfig) != "ours" {
		t.Errorf("a new installation has the config %q", h.read(debianConfig))
	}
	h.write(debianConfig, "edited")
	h.write("etc/nsqmesh/gossip.keys", "a key")
	for _, step := range [][2]string{{"postrm", "upgrade"}, {"postinst", "configure"}, {"postrm", "remove"}} {
		if h.run(step[0], step[1]); h.read(debianConfig) != "edited" {
			t.Errorf("%s has not kept the user's config", step)
		}
	}
	if h.run("postrm", "purge"); h.read(debianConfig) != "" || h.read("etc/nsqmesh/gossip.keys") == "" {
		t.Error("a purge must remove the config, and keep the keys")
	}
}
