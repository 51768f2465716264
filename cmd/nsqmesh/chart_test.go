package main

import (
	"encoding/base64"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

const chartFolder, allValues = deployFolder + "/helm/nsqmesh", "--values=" + deployFolder + "/helm/all-values.yaml"

// logins is the least that the chart renders with.
const logins = "--set=login.clients=true"

func helm(t *testing.T, args ...string) (out, errOut string, err error) {
	t.Helper()
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip("helm is missing: make needs installs it")
	}
	var stderr strings.Builder
	cmd := exec.Command("helm", args...)
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	return string(stdout), stderr.String(), err
}

// renderedData returns the data of the chart's ConfigMap or Secret, with all values set.
func renderedData(t *testing.T, template string) map[string]string {
	t.Helper()
	out, errOut, err := helm(t, "template", chartFolder, allValues, "--show-only=templates/"+template)
	var object struct{ Data map[string]string }
	if err != nil || yaml.Unmarshal([]byte(out), &object) != nil {
		t.Fatalf("%v: %s%s", err, out, errOut)
	}
	return object.Data
}

func TestChartPassesLint(t *testing.T) {
	for _, values := range []string{logins, "--set=config.trusted_networks={private}", allValues} {
		if out, errOut, err := helm(t, "lint", "--strict", chartFolder, values); err != nil {
			t.Errorf("%s: %v: %s%s", values, err, out, errOut)
		}
	}
}

func TestChartWritesFilesThatANodeReads(t *testing.T) {
	o, err := parseServe([]string{"--config", tempFile(t, renderedData(t, "configmap.yaml")["nsqmesh.toml"])}, nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if o.MaxMsgSize != 4194304 || o.Snappy || !o.AuthClients || len(o.Policies) != 2 || o.ReadPolicies == nil {
		t.Errorf("the values did not all arrive: %+v", o.Options)
	}
	users, _ := base64.StdEncoding.DecodeString(renderedData(t, "secret.yaml")["users"])
	_, out, errOut := nsqmesh("user", "list", "--file="+tempFile(t, string(users)))
	for _, want := range []string{"admin", "anna.b", "prometheus", "backup", "orders*:billing"} {
		if !strings.Contains(out, want) {
			t.Errorf("the users lack %s: %s%s", want, out, errOut)
		}
	}
}

// secretFiles renders the chart's Secret, and returns a function that writes one of its keys into a file.
func secretFiles(t *testing.T, values string) func(key string) string {
	t.Helper()
	out, errOut, err := helm(t, "template", chartFolder, values, "--show-only=templates/secret.yaml")
	var secret struct{ Data map[string]string }
	if err != nil || yaml.Unmarshal([]byte(out), &secret) != nil {
		t.Fatalf("%v: %s%s", err, out, errOut)
	}
	return func(key string) string {
		text, _ := base64.StdEncoding.DecodeString(secret.Data[key])
		return tempFile(t, string(text))
	}
}

func TestChartWithNetworksHasTokensForCommandsAndBackups(t *testing.T) {
	file := secretFiles(t, "--set=config.trusted_networks={private}")
	node := servertest.Start(t, func(o *server.Options) { o.AuthFile = file("users") })
	for _, token := range []string{"token-kubectl", "token-backup"} {
		backup := filepath.Join(t.TempDir(), "backup")
		if status, out, errOut := nsqmesh("backup", backup, "--lookupd-http-address="+node.LookupHTTP, "--token-file="+file(token)); status != 0 {
			t.Errorf("a backup with %s: %s%s", token, out, errOut)
		}
	}
}

func TestChartRendersOnlyOnceItsValuesChooseLoginsOrNetworks(t *testing.T) {
	for values, hasChosen := range map[string]bool{
		"{}":                             false,
		"existingSecret: mine":           false,
		"login: {enabled: false}":        false,
		"config: {trusted_networks: []}": false,
		"networkPolicy: {clients: [{podSelector: {}}]}":                                      false,
		"{login: {clients: true}, config: {auth_clients: false}}":                            false,
		`{login: {clients: true}, extraEnv: [{name: NSQMESH_AUTH_CLIENTS, value: "false"}]}`: false,

		"login: {clients: true}":                                      true,
		"{login: {clients: true}, existingSecret: mine}":              true,
		"config: {auth_clients: true}":                                true,
		`extraEnv: [{name: NSQMESH_AUTH_CLIENTS, value: "true"}]`:     true,
		"config: {trusted_networks: [10.0.0.0/8]}":                    true,
		"config: {trusted-networks: [all]}":                           true,
		"extraEnv: [{name: NSQMESH_TRUSTED_NETWORK, value: private}]": true,
	} {
		for _, upgrade := range []string{"--is-upgrade=false", "--is-upgrade=true"} {
			_, errOut, err := helm(t, "template", chartFolder, upgrade, "--values="+tempFile(t, values))
			namesBoth := strings.Contains(errOut, "login.clients=true") && strings.Contains(errOut, "config.trusted_networks=")
			if hasChosen && err != nil || !hasChosen && !namesBoth {
				t.Errorf("%s with %s: got %v: %s", values, upgrade, err, errOut)
			}
		}
	}
}

func TestChartsTokenForProgramsHandlesMessagesButIsNoAdmin(t *testing.T) {
	file := secretFiles(t, logins)
	node := servertest.Start(t, func(o *server.Options) { o.AuthFile, o.AuthClients = file("users"), true })
	as := func(token string, args ...string) (status int, said string) {
		status, out, errOut := nsqmesh(append(args, "--lookupd-http-address="+node.LookupHTTP, "--token-file="+file(token))...)
		return status, out + errOut
	}
	for _, args := range [][]string{{"pub", "orders", "--message=an order"}, {"tail", "-n", "1", "orders/billing", "--consume"}} {
		if status, said := as("token-programs", args...); status != 0 {
			t.Fatalf("%q: %s", args, said)
		}
	}
	change := []string{"policy", "change", "orders", "max-depth=5", "--yes"}
	if status, said := as("token-programs", change...); status == 0 {
		t.Errorf("a program has changed a policy: %s", said)
	}
	if status, said := as("token-kubectl", change...); status != 0 {
		t.Errorf("the admin cannot change a policy: %s", said)
	}
}

func TestChartAddsNoRightsToAnAccountNamedPrograms(t *testing.T) {
	for _, kind := range []string{"tokens", "users"} {
		users := secretFiles(t, logins+",login."+kind+".programs.grants={publish=orders}")("users")
		_, out, errOut := nsqmesh("user", "list", "--file="+users)
		if strings.Count(out, "programs") != 1 || strings.Contains(out, "operator") {
			t.Errorf("with login.%s.programs: %s%s", kind, out, errOut)
		}
	}
}

func TestChartRestartsNodesOnlyForWhatTheyDoNotReload(t *testing.T) {
	pods := func(set string) string {
		out, errOut, err := helm(t, "template", chartFolder, logins, "--set="+set, "--show-only=templates/statefulset.yaml")
		if err != nil {
			t.Fatal(errOut)
		}
		return out
	}
	const retains, off = "policies.orders.retain=1h", "config.policy_reload_interval=0"
	plain, withoutReloads := pods("nodes=3"), pods(off)
	if plain != pods(retains) {
		t.Error("a policy restarts the nodes")
	}
	if withoutReloads == plain || withoutReloads == pods(off+","+retains) {
		t.Error("the nodes would not get an option, or a policy that they do not reload")
	}
}

func TestChartAddsTheStopGraceToThePodsTime(t *testing.T) {
	const timing, others = "timing: {stopDelaySeconds: 10, drainSeconds: 30, stopSeconds: 50}", 100
	for config, seconds := range map[string]int{
		"": 5, "stop_grace: 0": 0, "stop_grace: 1h30m": 5400, "stop_grace: 1.5 Minutes": 90,
		"stop_grace: PT10M": 600, "stop-grace: 1500ms": 2, "stop_grace: 3600000": 3600,
	} {
		values := tempFile(t, timing+"\nconfig: {"+config+"}")
		out, errOut, _ := helm(t, "template", chartFolder, logins, "--values="+values, "--show-only=templates/statefulset.yaml")
		if !strings.Contains(out, fmt.Sprintf("terminationGracePeriodSeconds: %d\n", others+seconds)) {
			t.Errorf("%q does not add %d seconds: %s%s", config, seconds, out, errOut)
		}
	}
}

func TestChartTakesAServiceTypeAndSecurityContexts(t *testing.T) {
	plain, _, _ := helm(t, "template", chartFolder, allValues)
	own, errOut, err := helm(t, "template", chartFolder, allValues,
		"--set=service.type=NodePort,podSecurityContext.runAsUser=7,securityContext.privileged=false")
	if err != nil {
		t.Fatal(errOut)
	}
	for before, after := range map[string]string{"ClusterIP": "NodePort", "65532": `{"runAsUser":7}`, "readOnlyRoot": `{"privileged":false}`} {
		if !strings.Contains(plain, before) || strings.Contains(own, before) || !strings.Contains(own, after) {
			t.Errorf("%s has not replaced %s", after, before)
		}
	}
}

func TestAReleasedChartUsesTheImageThatIsPublished(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the scripts of a release need GNU's tools and bash 4")
	}
	helm(t, "version")
	scripts, _ := filepath.Abs(deployFolder)
	for version, isLatest := range map[string]bool{"1.2.3": true, "1.2.3-rc.1": false} {
		steps := exec.Command("bash", "-ec", `
			export REGISTRY=registry.example/team
			printf '## 1.2.3 - 2026-01-02\nnews\n## 1.2.2\nhistory\n' >CHANGELOG.md
			"$0/chart" "v$1"
			(cd dist && sha256sum *.tgz >SHA256SUMS)
			"$0/publish" "v$1" --preview
			helm template "dist/nsqmesh-$1.tgz" $(grep -o -- '--set .*' dist/notes.md) | grep image:
			cat dist/notes.md
			! "$0/publish" v1.2.4 --preview`, scripts, version)
		steps.Dir = t.TempDir()
		out, err := steps.CombinedOutput()
		image := "registry.example/team/nsqmesh:" + version
		for text, want := range map[string]bool{
			`image: "` + image: true, "--tag " + image: true, "news\n### Image": true, "has no section 1.2.4": true,
			"nsqmesh:latest": isLatest, "--latest": isLatest, "--prerelease": !isLatest,
		} {
			if err != nil || strings.Contains(string(out), text) != want {
				t.Fatalf("%s: got %v, want the presence of %q to be %v in:\n%s", version, err, text, want, out)
			}
		}
	}
}

func TestChartRefusesValuesThatCannotWork(t *testing.T) {
	for set, want := range map[string]string{
		"replicaCount=5":                          "replicaCount",
		"policies.orders.replicas=3,nodes=2":      "has 3 replicas, but nodes is 2",
		"backup.schedules.daily=@daily":           "needs backup.existingClaim",
		"backup.schedules.a=@daily,backup.pipe=x": "needs a backup.image",
		"policies.orders.max-attempt=5":           "max-attempt",
		"policies.orders.durability=fsnyc":        "durability",
		"policies.orders.message-ttl=1 dai":       "message-ttl",
		"policies.orders.message-ttl=60":          "message-ttl",
		"policies.orders.max-bytes=5 gigs":        "max-bytes",
		"policies.orders.retain=forever":          "retain",
		"policies.orders.replicas=2":              "replicas",
		"tls.required=true":                       "needs tls.existingSecret",
		"login.clients=true,login.enabled=false":  "needs login.enabled",
		"login.users.admin.password=short":        "password",
		"config.drain_timeout=1h":                 "timing.drainSeconds",
	} {
		if _, errOut, err := helm(t, "template", chartFolder, logins, "--set="+set); err == nil || !strings.Contains(errOut, want) {
			t.Errorf("%s: got %v: %s", set, err, errOut)
		}
	}
}

// Each command gets as far as the files that only its pod has.
func TestChartBacksUpAndRestoresWithValidArguments(t *testing.T) {
	node := servertest.Start(t)
	for set, jobs := range map[string]int{"nodes=5": 4, "backup.pipe=cat > /backup/$SCHEDULE,backup.image=tools": 2} {
		out, errOut, err := helm(t, "template", chartFolder, allValues, "--set="+set, "--show-only=templates/backup.yaml")
		if err != nil || strings.Count(out, "kind: CronJob") != jobs {
			t.Fatalf("%v: %s%s", err, out, errOut)
		}
		missing := t.TempDir()
		out = strings.NewReplacer("/etc/nsqmesh", missing, " /backup/", " "+missing+"/").Replace(out)
		for _, job := range strings.Split(out, "kind: CronJob")[1:] {
			_, container, _ := strings.Cut(job, "containers:\n")
			container, _, _ = strings.Cut(container, "volumes:")
			var containers []struct{ Args []string }
			if err := yaml.Unmarshal([]byte(container), &containers); err != nil || len(containers) != 1 {
				t.Fatalf("%v: %s", err, job)
			}
			args := containers[0].Args
			if (args[1] == "restore") != strings.Contains(job, "suspend: true") {
				t.Errorf("backups must run by themselves, and restores must not: %s", job)
			}
			for i := range args {
				if strings.HasPrefix(args[i], "--lookupd-http-address=") {
					args[i] = "--lookupd-http-address=" + node.LookupHTTP
				}
			}
			if _, _, errOut := nsqmesh(args...); !strings.Contains(errOut, missing) {
				t.Errorf("%q: %s", args, errOut)
			}
		}
	}
}
