package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// checklistStep is a command of docs/production.md, and the hosts that its comment names.
type checklistStep struct {
	command string
	hosts   []string
}

var checklistPlaces = map[string][]string{
	"# on each host": {"mq1", "mq2", "mq3"}, "# on mq1": {"mq1"}, "# on a spare host": {"spare"},
}

// checklistSteps returns the commands in a part of the page.
func checklistSteps(t *testing.T, part string) (steps []checklistStep) {
	t.Helper()
	var hosts []string
	for _, line := range shellLines(part) {
		switch line = strings.TrimSpace(line); {
		case line == "":
		case checklistPlaces[line] != nil:
			hosts = checklistPlaces[line]
		case hosts == nil || strings.HasPrefix(line, "#"):
			t.Fatalf("the page does not say where to run %q", line)
		default:
			steps = append(steps, checklistStep{line, hosts})
		}
	}
	return steps
}

func TestProductionTakesTenCommandsAndFiveSettings(t *testing.T) {
	t.Parallel()
	setup, _, _ := strings.Cut(readManual(t, "production.md"), "## Rehearse")
	steps, entered := checklistSteps(t, setup), 0
	settings := 2 // the program's role, and the place of the backups
	for _, step := range steps {
		entered += len(step.hosts)
		settings += strings.Count(step.command, " = ")
		if regexp.MustCompile(`&&|; *nsqmesh|policy change`).MatchString(step.command) {
			t.Errorf("%q hides a command or a setting from the count", step.command)
		}
	}
	if len(steps) != 10 || entered != 16 || settings != 5 {
		t.Errorf("got %d commands, entered %d times, and %d settings; the page says ten, sixteen and five", len(steps), entered, settings)
	}
}

// The commands of docs/production.md run as they stand, on hosts with their own names, files and default ports. Only apt-get, ssh,
// systemd and cron are imitated.
func TestProductionChecklistSecuresReplicatesAndBacksUp(t *testing.T) {
	long(t)
	needPrograms(t, "unshare", "nsenter", "setpriv", "mount", "hostname", "tar", "curl")
	if !inHub(t, len(siteHosts)) {
		return
	}
	s := newSite(t)
	setup, rest, _ := strings.Cut(readManual(t, "production.md"), "## Rehearse")
	restore, rest, _ := strings.Cut(rest, "**Switch off")
	failover, cleanUp, _ := strings.Cut(rest, "Start the machine again")
	s.follow(setup)

	const publish = `curl -sS --cacert /etc/nsqmesh/ca.pem -d 'an order' 'https://mq2:4152/pub?topic=orders' -w ' %{http_code}'`
	wantWords(t, s.must("mq1", publish), " 401")
	s.await("mq1", publish+` -H "Authorization: Bearer $(cat app.token)"`, "OK 200")
	if out, err := s.run("spare", `curl -sSf -d 'an order' 'http://mq1:4151/pub?topic=orders'`); err == nil || !strings.Contains(out, "403") {
		t.Errorf("a publish without TLS ended with %v: %s", err, out)
	}
	s.await("mq3", "nsqmesh --context=prod topic list", "3 of 3")
	s.await("mq2", "nsqmesh status", "use a --context")

	job, isDaily := strings.CutPrefix(s.must("mq1", "cat /etc/cron.d/nsqmesh"), "@daily root ")
	if !isDaily || strings.Count(job, "%") != strings.Count(job, `\%`) { // cron ends a command at a bare %
		t.Fatalf("cron would not run %q", job)
	}
	for range 2 { // a week later the file exists
		s.must("mq1", strings.ReplaceAll(job, `\%`, "%"))
	}
	wantWords(t, s.must("spare", "set -- /mnt/backups/???.backup; nsqmesh backup verify $1"), "intact: 1 message")

	s.install("spare")
	wantWords(t, s.follow(restore), "still here")
	s.nodes["mq3"].Kill()
	wantWords(t, s.follow(failover), "still here")
	s.startService("mq3")
	s.follow(cleanUp)
}

var siteHosts = []string{"mq1", "mq2", "mq3", "spare"}

// site is a set of hosts in the hub's network. Each has its own name, /etc, /var/lib and /usr/local/bin, and all share /mnt.
type site struct {
	t     *testing.T
	pids  map[string]string // of a process that keeps each host's namespaces
	nodes map[string]*testkit.Process
}

// bootHost runs in a host's folder. It covers /mnt last, and uses relative paths, because that folder may be beneath a mount point.
const bootHost = `hostname "$1"
mkdir -p etc lib/home bin
touch bin/nsqmesh
cp ../ssh bin/
cp "$3" lib/nsqmesh.toml
printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$1" > etc/hosts # as Debian's installer writes it
grep -vw "$1" ../hosts >> etc/hosts
printf 'root:x:0:0::/var/lib/home:\nnsqmesh:x:999:999:::\n' > etc/passwd
printf 'root:x:0:\nnsqmesh:x:999:\n' > etc/group
mount -nc --bind "$2" bin/nsqmesh
mount -nc --rbind bin /usr/local/bin
mount -nc --bind lib /var/lib
mount -nc --bind etc /etc
mount -nc --bind ../mnt /mnt
echo booted
exec sleep infinity`

// sshBetweenHosts is the hosts' ssh, which finds the others by the files in their common folder.
const sshBetweenHosts = `#!/bin/sh
pid=$(cat "/mnt/$1.pid") && shift && exec nsenter -t "$pid" -m -u -n sh -c "$*"
`

func newSite(t *testing.T) *site {
	s, dir := &site{t: t, pids: map[string]string{}, nodes: map[string]*testkit.Process{}}, t.TempDir()
	write := func(name, content string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	var names strings.Builder
	for i, host := range siteHosts {
		fmt.Fprintln(&names, hostAddress(i+1), host)
		must(t, "mkdir", "-p", filepath.Join(dir, host), filepath.Join(dir, "mnt/backups"))
	}
	write("hosts", names.String())
	write("ssh", sshBetweenHosts)
	must(t, "install", "-m", "755", program, dir) // the nodes' user must be able to run it
	config, _ := filepath.Abs("../../../deploy/debian/nsqmesh.toml")
	for i, host := range siteHosts {
		cmd := exec.Command("ip", "netns", "exec", fmt.Sprint(os.Getenv(hubVariable), i+1), "unshare", "-m", "-u",
			"sh", "-ec", "umask 022\n"+bootHost, "boot", host, filepath.Join(dir, filepath.Base(program)), config)
		cmd.Dir = filepath.Join(dir, host)
		var keeper testkit.Process
		keeper.Launch(t, cmd)
		t.Cleanup(keeper.Kill)
		testkit.Wait(t, "the start of "+host, func() bool { return strings.Contains(keeper.Log.String(), "booted") || !keeper.Running() })
		if !keeper.Running() {
			t.Skipf("no hosts with files of their own here: %s", keeper.Log.String())
		}
		s.pids[host] = fmt.Sprint(cmd.Process.Pid)
		write("mnt/"+host+".pid", s.pids[host])
	}
	return s
}

// command prepares a shell command for root on a host, with as few variables as cron gives.
func (s *site) command(ctx context.Context, host, command string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", "-t", s.pids[host], "-m", "-u", "-n", "bash", "-e", "-o", "pipefail", "-c", "cd; umask 022\n"+command)
	cmd.Env, cmd.WaitDelay = []string{"HOME=/var/lib/home", "PATH=/usr/local/bin:/usr/bin:/bin"}, patience
	return cmd
}

func (s *site) run(host, command string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*patience)
	defer cancel()
	out, err := s.command(ctx, host, command).CombinedOutput()
	return string(out), err
}

func (s *site) must(host, command string) string {
	s.t.Helper()
	out, err := s.run(host, command)
	if err != nil {
		s.t.Fatalf("%s on %s: %v: %s", command, host, err, out)
	}
	return out
}

// await repeats a command until it prints a text.
func (s *site) await(host, command, want string) {
	s.t.Helper()
	testkit.Retry(s.t, func() error {
		if out, _ := s.run(host, command); !strings.Contains(out, want) {
			return fmt.Errorf("%s on %s does not print %q: %s", command, host, want, out)
		}
		return nil
	})
}

// follow runs the commands in a part of the page, and returns the output of the last.
func (s *site) follow(part string) (out string) {
	s.t.Helper()
	for _, step := range checklistSteps(s.t, part) {
		for _, host := range step.hosts {
			switch {
			case strings.HasPrefix(step.command, "apt-get install "):
				s.install(host)
			case strings.HasPrefix(step.command, "systemctl "):
				s.startService(host)
			default:
				out = s.must(host, step.command)
			}
		}
	}
	return out
}

// install leaves the folders and the config file that the package and its service do.
func (s *site) install(host string) {
	s.must(host, `install -d -o nsqmesh -g nsqmesh -m 750 /etc/nsqmesh /var/lib/nsqmesh
install -m 644 /var/lib/nsqmesh.toml /etc/nsqmesh/
mkdir /etc/cron.d`)
}

// startService runs the command of the package's service as its user, and returns as systemctl does, when the node serves clients.
func (s *site) startService(host string) {
	s.t.Helper()
	_, unit, _ := strings.Cut(readManual(s.t, "../deploy/debian/nsqmesh.service"), "\nExecStart=/usr/bin/")
	start, _, _ := strings.Cut(unit, "\n")
	node := new(testkit.Process)
	node.Launch(s.t, s.command(context.Background(), host,
		"cd /var/lib/nsqmesh; exec setpriv --reuid=nsqmesh --regid=nsqmesh --clear-groups --pdeathsig=keep "+start))
	s.t.Cleanup(node.End)
	s.nodes[host] = node
	testkit.Wait(s.t, "the node on "+host, func() bool { return strings.Contains(node.Log.String(), "INFO: ready ") || !node.Running() })
}
