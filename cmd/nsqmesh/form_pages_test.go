package main

import (
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// webPage is a page in a browser that runs no scripts.
type webPage struct {
	t      *testing.T
	client *http.Client
	base   string
	markup string
}

func startPages(t *testing.T, change ...func(*server.Options)) (operator, webPage) {
	node := servertest.Start(t, change...)
	jar, _ := cookiejar.New(nil)
	client := &http.Client{Jar: jar, Timeout: testkit.Patience}
	t.Cleanup(client.CloseIdleConnections)
	return operator{T: t, nodes: []*servertest.Node{node}}, webPage{t: t, client: client, base: "http://" + node.AdminHTTP}
}

func (p webPage) request(method, path string, form url.Values) webPage {
	p.t.Helper()
	req, _ := http.NewRequest(method, p.base+path, strings.NewReader(form.Encode()))
	req.Header = http.Header{"Accept": {"text/html"}, "Origin": {p.base}, "Content-Type": {"application/x-www-form-urlencoded"}}
	resp, err := p.client.Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	markup, _ := io.ReadAll(resp.Body)
	p.markup = string(markup)
	return p
}

// open waits until a page has a form that acts. A page may show a state that is a second old.
func (p webPage) open(path string) webPage {
	p.t.Helper()
	testkit.Wait(p.t, "a form at "+path, func() bool {
		p = p.request(http.MethodGet, path, nil)
		return mainForm.MatchString(p.markup)
	})
	return p
}

var (
	mainForm    = regexp.MustCompile(`(?s)<form class="fields" method="post" action="([^"]*)">(.*?)</form>`)
	logoutForm  = regexp.MustCompile(`(?s)<form method="post" action="(/logout)">(.*?)</form>`)
	inputField  = regexp.MustCompile(`<input type="\w+" name="([^"]*)"(?: value="([^"]*)")?`)
	areaField   = regexp.MustCompile(`(?s)<textarea name="([^"]*)"[^>]*>\n?(.*?)</textarea>`)
	selectField = regexp.MustCompile(`(?s)<select name="([^"]*)">(.*?)</select>`)
	optionTag   = regexp.MustCompile(`<option(?: value="([^"]*)")?( selected)?>([^<]*)`)
	notice      = regexp.MustCompile(`(?s)class="notice ?(\w*)" role="\w+">(.*?)</div>`)
	errorCode   = regexp.MustCompile(`[A-Z]+_[A-Z]+|answered \d`)
)

// form returns the address and the fields of a form, as a browser would send them.
func (p webPage) form(which *regexp.Regexp) (path string, fields url.Values) {
	p.t.Helper()
	form := which.FindStringSubmatch(p.markup)
	if form == nil {
		p.t.Fatalf("the page has no form: %s", p.markup)
	}
	fields = url.Values{}
	for _, f := range slices.Concat(inputField.FindAllStringSubmatch(form[2], -1), areaField.FindAllStringSubmatch(form[2], -1)) {
		fields.Add(f[1], html.UnescapeString(f[2]))
	}
	for _, f := range selectField.FindAllStringSubmatch(form[2], -1) {
		all := optionTag.FindAllStringSubmatch(f[2], -1)
		chosen := all[max(slices.IndexFunc(all, func(o []string) bool { return o[2] != "" }), 0)]
		if fields.Set(f[1], chosen[1]); !strings.Contains(chosen[0], "value=") {
			fields.Set(f[1], chosen[3])
		}
	}
	return html.UnescapeString(form[1]), fields
}

// submit types pairs of a field's name and a value, and sends the form.
func (p webPage) submit(typed ...string) webPage {
	p.t.Helper()
	path, fields := p.form(mainForm)
	for pair := range slices.Chunk(typed, 2) {
		if !fields.Has(pair[0]) {
			p.t.Fatalf("the form has no field %s: %s", pair[0], p.markup)
		}
		fields.Set(pair[0], pair[1])
	}
	return p.request(http.MethodPost, path, fields)
}

// says checks that a notice matches a pattern, and that none has a code. Each begins with its class, as in "good: Publish".
func (p webPage) says(pattern string) webPage {
	p.t.Helper()
	var all string
	for _, n := range notice.FindAllStringSubmatch(p.markup, -1) {
		all += n[1] + ": " + strings.TrimSpace(html.UnescapeString(n[2])) + "\n"
	}
	if !regexp.MustCompile(pattern).MatchString(all) || errorCode.MatchString(all) {
		p.t.Fatalf("want a notice with %s and no code, got:\n%s\non the page:\n%s", pattern, all, p.markup)
	}
	return p
}

// refuses sends the form, and checks that it comes back with a cause and all that was typed.
func (p webPage) refuses(cause string, typed ...string) webPage {
	p.t.Helper()
	return p.submit(typed...).says("bad: .*" + cause).has(typed...)
}

func (p webPage) has(pairs ...string) webPage {
	p.t.Helper()
	_, fields := p.form(mainForm)
	for pair := range slices.Chunk(pairs, 2) {
		if !fields.Has(pair[0]) || fields.Get(pair[0]) != pair[1] {
			p.t.Fatalf("the field %s has %q, want %q", pair[0], fields[pair[0]], pair[1])
		}
	}
	return p
}

func (o operator) wantMessages(topic string, want int) {
	o.Helper()
	if all := o.found("message", "find", topic); len(all) != want {
		o.Fatalf("%s has %d messages, want %d", topic, len(all), want)
	}
}

func TestNoticeSaysWhatHasHappened(t *testing.T) {
	t.Parallel()
	o, tab := startPages(t)
	for _, setting := range []string{"unique", "dedupe"} {
		o.setPolicy(setting, setting+"=/id")
		publish := "/actions/publish?topic=" + setting
		tab.open(publish).submit("body", `{"id":1}`).says("good: .*published")
		tab.open(publish).submit("body", `{"id":1}`).says("warn: .*left out as a duplicate")
		o.wantMessages(setting, 1)
	}
	o.shows("/events", "left out as a duplicate")

	const create = "/actions/create-topic"
	for _, channel := range []string{"", "c"} {
		tab.open(create).submit("topic", "t", "channel", channel).says("good: .*created")
		tab.open(create).submit("topic", "t", "channel", channel).says("warn: .*existed already")
	}

	const change = "/actions/change-policy?pattern="
	tab.open(change + "unique").submit().says("warn: You have changed no setting")
	tab.open(change+"new").refuses("at least one setting", "pattern", "new")
	saved := tab.open(change+"ticks").submit("set.schedule", `0 0 29 2 * {"job":"leap"}`).says("good: .*changed for the whole mesh")
	if text := notice.FindString(saved.markup); strings.Count(text, "leap") > 1 {
		t.Errorf("the notice repeats the schedule: %s", text)
	}

	question := tab.open("/actions/empty-channel?topic=t&channel=c")
	o.post(0, "/mpub?topic=t", "a\nb")
	question.submit().says("bad: .*drops 2 messages").submit().says("good: .*dropped 2 messages")
}

func TestFormThatIsSentTwiceActsOnce(t *testing.T) {
	t.Parallel()
	o, tab := startPages(t)
	o.run("channel", "create", "t/c")
	twice := func(form webPage, want string, typed ...string) {
		t.Helper()
		form.submit(typed...).says(want + `\.\n`)
		form.submit(typed...).says(want + `\. The form was sent again`)
	}
	const publish = "/actions/publish?topic=t"
	twice(tab.open(publish), `good: .*published on \S+`, "body", "a")
	o.wantMessages("t", 1)

	drop := "/actions/drop-waiting?topic=t&channel=c&id=" + o.found("message", "find", "t")[0].ID
	otherTab := tab.open(drop)
	twice(tab.open(drop), `good: .*deleted 1 message on \S+`)
	otherTab.submit().says("warn: .*not found 1 of those that you chose")

	tab.open(publish).submit("body", "b")
	empty := tab.open("/actions/empty-channel?topic=t&channel=c")
	empty.submit().says("good: .*dropped 1 message")
	tab.open(publish).submit("body", "b")
	empty.submit().says("good: .*dropped 1 message")
	o.wantMessages("t", 1)

	pause := tab.open("/actions/pause-channel?topic=t&channel=c")
	twice(tab.open("/actions/change-policy?pattern=t"), "good: .*max-depth=5.*", "set.max-depth", "5")
	twice(tab.open("/actions/delete-topic?topic=t"), "good: .*dropped 1 message")
	if page := pause.submit().markup; !strings.Contains(page, "This form is out of date") {
		t.Errorf("the form of a channel that is gone ends on %s", page)
	}
}

func TestRefusedFormComesBackWithItsCause(t *testing.T) {
	t.Parallel()
	o, tab := startPages(t, func(o *server.Options) { o.MaxMsgSize = 100 })
	o.setPolicy("t", "max-defer=1h")
	o.post(0, "/pub?topic=t", "a")
	publish := tab.open("/actions/publish?topic=t")
	publish.refuses("must be a duration", "body", "text", "defer", "1 huor").refuses("must be a duration")
	publish.refuses("larger than the node allows", "body", strings.Repeat("x", 101), "defer", "90s")
	publish.refuses("max-defer", "body", "one\ntwo", "defer", "2h").submit("defer", "").says("good: .*published")
	o.wantMessages("t", 2)

	create, long := tab.open("/actions/create-topic"), strings.Repeat("x", 60)+"#ephemeral"
	create.refuses("name of a topic has 1 to 64", "topic", long, "channel", "c")
	create.refuses("name of a channel has 1 to 64", "topic", "new", "channel", long).submit("channel", "").says("good: Create topic new")
	tab.open("/actions/move-waiting?topic=t").refuses("in that topic already", "to", "t")

	change := tab.open("/actions/change-policy")
	change.refuses("retry-delay", "pattern", "t:c", "set.retry-delay", "10s...5m")
	change.refuses("max-depth|replicas", "pattern", "t:c", "set.replicas", "3", "set.max-depth", "7", "set.max-attempts", "4").
		refuses("max-depth|replicas").submit("set.replicas", "", "set.max-depth", "").says("good: .*max-attempts=4")

	zone := tab.request(http.MethodPost, "/zone", url.Values{"zone": {"Europe/Pari"}, "back": {"/nodes"}})
	zone.says("bad: There is no zone").has("zone", "Europe/Pari", "back", "/nodes")
}

func TestFormOfAPolicyDoesNotUndoALaterChange(t *testing.T) {
	t.Parallel()
	o, tab := startPages(t)
	const change = "/actions/change-policy?pattern=t"
	first := tab.open(change)
	o.run("policy", "change", "t", "schedule=@yearly", "max-depth=9")
	first.refuses("out of date.* changed max-depth since", "set.max-depth", "8")

	form, removal := tab.open(change), tab.open("/actions/delete-policy?pattern=t")
	o.run("policy", "change", "t", "schedule=off @yearly")
	removal.refuses("out of date.* changed schedule since")
	form.submit("set.max-depth", "7").says("good: ")
	again := form.refuses("out of date.* changed schedule since", "set.schedule", "@yearly\n@monthly")
	o.says(0, "off @yearly", "policy", "list")
	again.submit().says("good: ")
	o.says(0, "@monthly", "policy", "list")
}

func startPagesWithUsers(t *testing.T) (tab webPage, logIn, logOut func()) {
	const password = "secret of anna"
	file := filepath.Join(t.TempDir(), "users")
	if err := access.AddUser(file, "anna", access.Admin, password); err != nil {
		t.Fatal(err)
	}
	_, tab = startPages(t, func(o *server.Options) { o.AuthFile = file })
	logIn = func() { tab.open("/login").submit("user", "anna", "password", password) }
	logOut = func() {
		path, fields := tab.request(http.MethodGet, "/", nil).form(logoutForm)
		tab.request(http.MethodPost, path, fields)
	}
	return tab, logIn, logOut
}

func TestFormOfAnEarlierLoginKeepsWhatWasTyped(t *testing.T) {
	t.Parallel()
	tab, logIn, logOut := startPagesWithUsers(t)
	tab.open("/login").submit("user", "anna b;", "password", "wrong").says("Wrong name or password").has("user", "anna b;", "password", "")
	logIn()
	publish, create := tab.open("/actions/publish?topic=t"), tab.open("/users?verb=create")
	logOut()
	held := publish.refuses("you were logged out", "body", "one\ntwo", "defer", "1m")
	if page := create.submit("name", "bert", "password", "secret of bert").says("you were logged out"); strings.Contains(page.markup, "secret of") {
		t.Error("the page has the password")
	}
	logIn()
	back := held.refuses("out of date").has("body", "one\ntwo", "defer", "1m")
	create.refuses("out of date", "name", "bert", "role", "viewer").submit().says("Created bert")
	if page := tab.request(http.MethodGet, "/api/v1/topics", nil).markup; strings.Contains(page, `"t"`) {
		t.Errorf("a form that is out of date has acted: %s", page)
	}
	back.submit().says("good: .*published")

	path, fields := publish.form(logoutForm)
	tab.request(http.MethodPost, path, fields)
	tab.request(http.MethodGet, "/", nil).has("user", "")
}

func TestFormsOfUsers(t *testing.T) {
	t.Parallel()
	tab, logIn, logOut := startPagesWithUsers(t)
	logIn()
	create, token := tab.open("/users?verb=create"), regexp.MustCompile(`nsq_[\w-]+`)
	first, second := create.submit("name", "ci", "role", "operator"), create.submit("name", "ci", "role", "operator").says("Created ci.* sent again")
	if got := token.FindString(second.markup); got == "" || got != token.FindString(first.markup) {
		t.Errorf("the second click shows the token %q, which is not that of the first", got)
	}
	create.submit("name", "bert", "grants", "manage=bert*", "password", "short").says("bad: Not done").
		has("name", "bert", "grants", "manage=bert*\n", "login", "password", "password", "")
	create.submit("name", "bert", "grants", "manage=bert*", "password", "secret of bert").says("Created bert")

	const set = "/users?verb=set&name=ci"
	old := tab.open(set)
	tab.open(set).submit("role", "viewer").says("Set ci")
	old.refuses("out of date.* viewer", "grants", "view=t\n").submit().says("Set ci")
	const replace = "/users?verb=replace&name=ci"
	otherTab := tab.open(replace)
	tab.open(replace).submit().says("Copy the token")
	otherTab.refuses("out of date")
	tab.open("/users?verb=delete&name=ci").submit().says("Deleted ci")
	old.submit().says("out of date.* no longer exists")

	logOut()
	tab.open("/login").submit("user", "bert", "password", "secret of bert")
	tab.open("/actions/create-topic").refuses("Not allowed.*manage", "topic", "other", "channel", "c")
}
