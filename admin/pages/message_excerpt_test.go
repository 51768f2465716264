package pages

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestAnExcerptSetsTheTaskApart(t *testing.T) {
	for body, want := range map[string]excerpt{
		`{"task":"invoice","args":[7]}`:                     {"invoice", `{"args":[7]}`},
		`{"task": "shop.tasks.greet", "args": []}`:          {"shop.tasks.greet", `{"args": []}`},
		`{"at":"2027-01-05T00:00:00Z","task":"a.b","id":1}`: {"a.b", `{"at":"2027-01-05T00:00:00Z","id":1}`},
		`{"kwargs":{"task":"inner"},"task":"outer"}`:        {"outer", `{"kwargs":{"task":"inner"}}`},
		`{"task":"gr\u00fc\u00dfe\n"}`:                      {`grüße\n`, `{}`},
		`{"task":"a","task":"b"}`:                           {"b", `{"task":"a"}`},
		`{"task":"invoice","args":["cut sh`:                 {"invoice", `{"args":["cut sh`},
		`{"task":"` + strings.Repeat("東", 40) + `"}`:        {strings.Repeat("東", 33) + "…", `{}`},
	} {
		if got := excerptOf([]byte(body)); got != want {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
	for _, body := range []string{``, `task`, `{"task":7}`, `{"task":""}`, `{"task":"inv`, `["task","a"]`, `{"a":{"task":"b"}}`, `{"a":"task","b":"c"}`} {
		if got := excerptOf([]byte(body)); got != (excerpt{Text: body}) {
			t.Errorf("%s is no call, but got %q", body, got)
		}
	}
}

func FuzzAnExcerptNamesTheTaskThatAWorkerRuns(f *testing.F) {
	f.Add(`{"at":1,"task":"a","args":[{"task":"b"}]}`)
	f.Add(`{ "task" : "a" , "task" : null }`)
	f.Fuzz(func(t *testing.T, body string) {
		name, rest := splitTask([]byte(body))
		var call map[string]any
		if name == "" || json.Unmarshal([]byte(body), &call) != nil || strings.Contains(body, `\u`) || !admin.IsText([]byte(body)) {
			return
		}
		if call["task"] != name || !json.Valid(rest) {
			t.Errorf("%q has the task %q, and the rest %q", body, name, rest)
		}
	})
}

func TestListsNameTheTaskToThoseWhoMayReadBodies(t *testing.T) {
	found := lettersWith("refused")
	found.Messages[0].Body = new(`{"task":"<i>invoice","args":["` + strings.Repeat("x", bodyShown) + `"]}`)
	node := singleNode(fakeNode{"GET /messages/find": found})
	for _, path := range []string{"/messages", "/messages?state=" + api.Dead, "/messages?state=dead&order=newest", "/messages?id=0", "/search?q=x"} {
		if _, page := read(t, site(t, node, admin.AdminRole), path); !strings.Contains(page, `<bdi class="task">&lt;i&gt;invoice</bdi>`) {
			t.Errorf("%s does not name the task", path)
		}
		if page := serve(t.Context(), site(t, node, admin.Viewer), "GET", path); strings.Contains(page, "invoice") {
			t.Errorf("%s names the task to a viewer", path)
		}
	}
}
