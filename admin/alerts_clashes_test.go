package admin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ruleOf reads "PATTERN SETTING=VALUE". It returns no rule for "".
func ruleOf(source, text string) policy.Rules {
	pattern, setting, found := strings.Cut(text, " ")
	if !found {
		return nil
	}
	name, value, _ := strings.Cut(setting, "=")
	return policy.Rules{{Pattern: pattern, Source: source, Policy: policy.Policy{name: value}}}
}

func TestConfigFileThatTurnsJobsOffIsAProblem(t *testing.T) {
	const replace, schedule = "jobs replace=/id", "jobs schedule=@daily"
	for name, c := range map[string]struct {
		mesh, file, fileOfThird string
		thirdIsSidecar          bool
		alert, note             string
	}{
		"key in all files":         {mesh: replace, file: "* key=/k", fileOfThird: "* key=/k", alert: "for jobs, jobs cannot be rescheduled"},
		"key in one file":          {mesh: replace, fileOfThird: "* key=/k", alert: "for jobs on n3, jobs cannot be rescheduled"},
		"key for others":           {mesh: replace, fileOfThird: "orders* key=/k"},
		"no home":                  {mesh: schedule, fileOfThird: "* home=off", alert: "no ticks come"},
		"one lacks schedule":       {file: schedule, alert: "of n3 differ from those of n1 and n2 in the schedule of jobs"},
		"another schedule":         {file: schedule, fileOfThird: "jobs schedule=@hourly", alert: "in the schedule of jobs"},
		"mesh overrides the files": {mesh: schedule, fileOfThird: "jobs schedule=@hourly"},
		"sidecar lacks schedule":   {file: schedule, thirdIsSidecar: true},
		"sidecar lacks replace":    {file: replace, thirdIsSidecar: true, alert: "in replace for jobs"},
		"dedupe of the body":       {mesh: replace, file: "* dedupe=body", fileOfThird: "* dedupe=body", note: "for jobs, dedupe=body skips"},
	} {
		t.Run(name, func(t *testing.T) {
			s := &MeshState{durability: &Safeties{rulesKnown: true, rules: ruleOf(policy.Mesh, c.mesh)}}
			for i, file := range []string{c.file, c.file, c.fileOfThird} { // the mesh's policy has yet to reach them
				m := &member{NodeRow: NodeRow{Name: fmt.Sprint("n", i+1), Sidecar: i == 2 && c.thirdIsSidecar}}
				s.durability.policies = append(s.durability.policies, reply[policyAnswer]{member: m, value: &policyAnswer{Rules: ruleOf(policy.File, file)}})
			}
			alerts, notes := problemsByKind["clash"].find(s), s.fieldNotes()
			if len(alerts) != oneIf(c.alert != "") || len(notes) != oneIf(c.note != "") || !strings.Contains(fmt.Sprint(alerts, notes), c.alert+c.note) {
				t.Fatalf("got the alerts %v and the notes %q", alerts, notes)
			}
			if c.alert != "" && (!alerts[0].Grave || alerts[0].failsCheck()) {
				t.Error("it must fail status, and not the check between two restarts")
			}
			if s.Limited = true; len(hasClashes(s))+len(s.fieldNotes()) > 0 {
				t.Error("a user who sees only some topics learns of others")
			}
		})
	}
}

func TestMissingFieldIsAWarningOnlyForReplace(t *testing.T) {
	for setting, warns := range map[string]bool{"replace": true, "key": false, "dedupe": false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(2, encodeTopics(api.Topic{Name: "jobs", MissingFields: map[string]string{setting: "/id"}}))
			o := laterState(t, f.admin()).Overview()
			if len(o.Alerts) != oneIf(warns) || len(o.Notes) != oneIf(!warns) || !strings.Contains(fmt.Sprint(o.Alerts, o.Notes), setting) {
				t.Fatalf("%s: got the alerts %v and the notes %q", setting, o.Alerts, o.Notes)
			}
			if _, err := o.Check(); err != nil || (warns && o.Alerts[0].Grave) {
				t.Errorf("%s: got %#v, and the check returns %v", setting, o.Alerts, err)
			}
		})
	}
}

func TestJobsWithoutIDsAreOnlyANoteWhileTheTopicStoresIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, encodeTopics(api.Topic{Name: "jobs", MissingFields: map[string]string{"replace": "/id"}}))
		f.nodes[1].stats = encodeTopics(api.Topic{Name: "jobs", JobIDs: 5}) // the home
		o := laterState(t, f.admin()).Overview()
		if len(o.Alerts) > 0 || len(o.Notes) != 1 || !strings.Contains(o.Notes[0], "jobs has an id for replace=/id") {
			t.Errorf("got the alerts %v and the notes %q", o.Alerts, o.Notes)
		}
	})
}

func TestAlertOnJobsWithoutIDsNamesUnique(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, encodeTopics(api.Topic{Name: "jobs", MissingFields: map[string]string{"unique": "/id"}}))
		alerts := laterState(t, f.admin()).Overview().Alerts
		if len(alerts) != 1 || !strings.Contains(alerts[0].Text, "unique=/id") || strings.Contains(alerts[0].Text+alerts[0].Next, "replace") {
			t.Errorf("got %+v, want one alert that speaks only of unique", alerts)
		}
	})
}
