package metrics

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestMain(m *testing.M) {
	testkit.DisableResultCache() // promtool reads the rules
	m.Run()
}

func readProjectFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("../../..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestEachAlertHasARuleTestAndARunbookSection(t *testing.T) {
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(readProjectFile(t, "deploy/prometheus/nsqmesh.rules.yml")), &rules); err != nil || len(rules.Groups) == 0 {
		t.Fatalf("no rules: %v", err)
	}
	sections := map[string]string{} // by anchor
	for _, section := range strings.Split(readProjectFile(t, "docs/runbook.md"), "## ") {
		title, text, _ := strings.Cut(section, "\n")
		sections[strings.ReplaceAll(strings.ToLower(title), " ", "-")] = text
	}
	tests := readProjectFile(t, "deploy/prometheus/nsqmesh.rules_test.yml") + readProjectFile(t, "deploy/prometheus/nsqmesh.rules_days_test.yml")
	for _, group := range rules.Groups {
		for _, rule := range group.Rules {
			_, anchor, _ := strings.Cut(rule.Annotations["runbook_url"], "/docs/runbook.md#")
			if !strings.Contains(sections[anchor], "`"+rule.Alert+"`") {
				t.Errorf("the runbook has no section %q that names %s", anchor, rule.Alert)
			}
			if !strings.Contains(tests, `alertname="`+rule.Alert+`"`) {
				t.Errorf("%s fires in no rule test", rule.Alert)
			}
		}
	}
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is missing: make needs installs it")
	}
	if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestAlertsPassTheirRuleTests(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	promtool(t, "test", "rules", "../../../deploy/prometheus/nsqmesh.rules_test.yml", "../../../deploy/prometheus/nsqmesh.rules_days_test.yml")
}

func TestQueriesOfTheDashboardAndOfKEDAParse(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(readProjectFile(t, "deploy/grafana/nsqmesh.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	var keda struct {
		Spec struct {
			Triggers []struct{ Metadata map[string]string }
		}
	}
	if err := yaml.Unmarshal([]byte(readProjectFile(t, "deploy/keda/scaledobject.yaml")), &keda); err != nil {
		t.Fatal(err)
	}
	queries := []string{keda.Spec.Triggers[0].Metadata["query"]}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, strings.ReplaceAll(target.Expr, "$__rate_interval", "1m"))
		}
	}
	rules := "groups:\n- name: queries\n  rules:\n"
	for i, query := range queries {
		rules += fmt.Sprintf("  - {record: query%d, expr: %q}\n", i, query)
	}
	file := filepath.Join(t.TempDir(), "rules.yml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "check", "rules", file)
}
