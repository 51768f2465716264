package pages

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/chart"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Pages serves the admin UI.
type Pages struct {
	admin.Options
	Admin *admin.Admin

	// templates returns the template of each page, by its file's name without ".html".
	templates func() map[string]*template.Template

	forms sentForms
}

// New returns the pages. Their templates are parsed for the first visitor: at a start that would keep publishers waiting.
func New(a *admin.Admin) *Pages {
	p := &Pages{Options: a.Options, Admin: a}
	p.templates = sync.OnceValue(p.parseTemplates)
	return p
}

// parseTemplates parses each page with its own copy of the shared templates, so that pages can use
// the same names for their parts.
func (p *Pages) parseTemplates() map[string]*template.Template {
	all := map[string]*template.Template{}
	base := template.Must(template.New("").Funcs(p.functions()).ParseFS(templateFiles, "templates/shared/*.html"))
	files, _ := fs.Glob(templateFiles, "templates/*.html") // the pattern is valid
	for _, file := range files {
		name := strings.TrimSuffix(path.Base(file), ".html")
		all[name] = template.Must(template.Must(base.Clone()).ParseFS(templateFiles, file))
	}
	return all
}

// contentPolicy allows a page to load resources from this node only, and forbids framing.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// visit holds one request for a page and the data for its template.
type visit struct {
	Title string

	// Here is the path of the navigation's entry to highlight, without Base.
	Here string

	// Base is the URL prefix of all pages, and may be empty.
	Base string

	// Back is where this page's forms return to: the page itself or, after a POST, the overview.
	Back string

	Cluster, Node, Version string

	// Theme is "dark", "light", or empty for the system's colours.
	Theme string

	// NextTheme is the one that the switch in the header chooses.
	NextTheme string

	// Token is the CSRF token for forms.
	Token string

	User admin.User

	// NoLogin is set if the node has no users, so that everyone is anonymous.
	NoLogin bool

	ReadOnly bool

	// LacksRights is set unless the user has all rights.
	LacksRights bool

	// HasNode is set if the pages run in a node, and not in a standalone nsqadmin.
	HasNode bool

	// JSON is the API path of the page's data. Only a page that has one updates itself.
	JSON string

	Nav []tab

	// Zone is the reader's time zone.
	Zone *time.Location

	admin.Coverage

	// Took is the time that fetching the page's data took, formatted for the footer.
	Took string

	// Done is the result of the action that redirected here, or nil.
	Done *outcome

	// Body holds the data of the particular page.
	Body any

	req *http.Request

	// refused makes the page answer with the status 403, because it shows a form that was not allowed.
	refused bool

	// withoutHistory names the nodes that the page's graphs lack. A name may repeat.
	withoutHistory []string

	// mesh is the state that the user may see. It is set only for a pageFunc.
	mesh *admin.MeshState
}

// May reports whether the user may perform an action on some topic, or on a node. Pages offer only permitted actions.
func (v *visit) May(k admin.Kind) bool { return v.MayOn(k, "", "") }

// MayOn is May for a topic or a channel.
func (v *visit) MayOn(k admin.Kind, topic, channel string) bool {
	return v.User.May(k.Need(topic, channel))
}

// SeesOnlySome reports whether topics may be hidden from the user, so that an empty list does not mean that there are none.
func (v *visit) SeesOnlySome() bool { return v.mesh != nil && v.mesh.Limited }

// link points to a page or to the confirmation of an action.
type link struct {
	Label, Path string

	// Of names the row's subject for screen readers.
	Of string

	// Danger marks an action that destroys something.
	Danger bool
}

// route is a page, with the rights that it needs and the function that fetches its data.
type route struct {
	path, template string

	// here is the path of the navigation's entry to highlight, or empty.
	here string

	need admin.Need
	draw pageFunc
}

// routes returns all pages. The navigation uses their rights too, to hide those that would refuse
// the user.
func (p *Pages) routes() []route {
	all := []route{
		{"/{$}", "overview", "/", admin.ViewsSome, p.overview},
		{"/channels", "channels", "/channels", admin.ViewsSome, p.channels},
		{"/topics", "topics", "/topics", admin.ViewsSome, p.topics},
		{"/topics/{topic}", "topic", "/topics", admin.ViewsSome, p.topic},
		{"/topics/{topic}/{channel}", "channel", "/topics", admin.ViewsSome, p.channel},
		{"/nodes", "nodes_page", "/nodes", admin.ViewsSome, p.nodes},
		{"/nodes/{node}", "node", "/nodes", admin.ViewsSome, p.node},
		{"/nodes/{node}/drain", "drain", "/nodes", admin.ViewsAll, p.drain},
		{"/risk", "risk", "/risk", admin.ViewsSome, p.risk},
		{"/consumers", "consumers", "/consumers", admin.ViewsSome, p.consumers},
		{"/users", "users", "/users", admin.ManagesUsers, p.users},
		{"/lookup", "lookup", "/lookup", admin.ViewsSome, p.lookup},
		{"/counter", "counter", "/counter", admin.ViewsSome, p.counter},
		{"/messages", "messages", "/messages", readsMessages, p.messages},
		{letterErrorsPath, "letters", letterErrorsPath, readsMessages, p.letterErrors},
		{letterErrorsPath + "/{kind}", "letters_action", "", readsMessages, p.actOnGroup},
		{"/replay", "replay", "/topics", admin.ViewsSome, p.chooseReplay},
		{"/search", "search", "", admin.ViewsSome, p.search},
		{"/actions/{kind}", "confirm", "", admin.ViewsSome, p.showConfirmation},
	}
	if !p.InNode() { // an nsqadmin has no node that would know the rest
		return all
	}
	return append(all, []route{
		{"/disk", "disk", "/disk", admin.ViewsSome, p.disk},
		{"/policies", "policies", "/policies", admin.ViewsAll, p.policies},
		{"/mesh", "mesh", "/mesh", admin.ViewsAll, p.mesh},
		{"/events", "audit", "/events", admin.ViewsSome, p.audit},
		{"/audit", "audit", "/events", admin.ViewsSome, p.audit},
	}...)
}

// Handler serves the pages. Package admin has already identified the user.
func (p *Pages) Handler() http.Handler {
	mux := http.NewServeMux()
	for _, page := range p.routes() {
		mux.HandleFunc("GET "+p.BasePath+page.path, p.guarded(page.need, p.page(page.template, page.here, page.draw)))
	}
	mux.HandleFunc("GET "+p.BasePath+"/messages/body", p.guarded(readsMessages, p.download))
	mux.HandleFunc("GET "+p.BasePath+"/login", p.login)
	mux.HandleFunc("POST "+p.BasePath+"/actions/{kind}", p.guarded(admin.ViewsSome, p.do))
	mux.HandleFunc("POST "+p.BasePath+letterErrorsPath+"/{kind}", p.guarded(readsMessages, p.page("letters_action", "", p.doOnGroup)))
	mux.HandleFunc("POST "+p.BasePath+"/users", p.guarded(admin.ManagesUsers, p.changeUser))
	mux.HandleFunc("POST "+p.BasePath+"/theme", p.setTheme)
	mux.HandleFunc("POST "+p.BasePath+"/zone", p.setZone)
	mux.HandleFunc("GET "+p.BasePath+"/assets/{name}", serveAsset)
	mux.HandleFunc(p.BasePath+"/", p.notFound)
	return mux
}

// guarded returns h behind a check of the user's rights.
func (p *Pages) guarded(need admin.Need, h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if err := p.Admin.Allow(req.Context(), need(req)); err != nil {
			p.fail(w, p.visit(req), err)
			return
		}
		h(w, req)
	}
}

// notFound answers requests for unknown pages. It redirects a path with a trailing slash to the path without it.
func (p *Pages) notFound(w http.ResponseWriter, req *http.Request) {
	if path, slash := strings.CutSuffix(req.URL.Path, "/"); slash && p.Admin.LocalPath(path) == path {
		http.Redirect(w, req, path, http.StatusMovedPermanently)
		return
	}
	p.render(w, p.visit(req), http.StatusNotFound, "error", "Page not found", "There is no page at "+req.URL.Path+".")
}

// pageFunc fills the body of a page.
type pageFunc func(*visit) error

// redirect is an error with which a pageFunc redirects to another page.
type redirect string

func (r redirect) Error() string { return "redirect to " + string(r) }

func (v *visit) ctx() context.Context { return v.req.Context() }

func (v *visit) param(name string) string { return v.req.FormValue(name) }

// addCoverage records which nodes did not answer, so that the page can say that it is incomplete.
func (v *visit) addCoverage(c admin.Coverage) { v.Coverage = v.And(c) }

// addUncounted is like addCoverage for a page that names the missing nodes itself. Empty names mean all queues.
func (v *visit) addUncounted(topic, channel string) {
	v.addCoverage(admin.Coverage{Uncounted: v.mesh.Uncounted.Of(topic, channel)})
}

// list reads a table's filter, order and page from the URL. byDefault is the default sort column.
func (v *visit) list(byDefault string) *list {
	l := readList(v.req.URL, byDefault)
	l.visit = v
	return l
}

// unsorted returns the list of a short table, which stays in its order.
func (v *visit) unsorted() *list { return &list{fixed: true, visit: v} }

// visit returns the data that every page needs: the user, her preferences, the navigation and, with ?done=, the result
// of the action that redirected here.
func (p *Pages) visit(req *http.Request) *visit {
	v := &visit{
		Base: p.BasePath, Back: req.URL.RequestURI(), Cluster: p.Cluster, Node: p.Name, Version: p.Version,
		Theme: themes[preference(req, themeCookie)], Zone: readerZone(req), Token: admin.FormToken(req.Context()),
		User: admin.UserOf(req.Context()), NoLogin: p.Users == nil, ReadOnly: p.ReadOnly, req: req,
		LacksRights: !admin.UserOf(req.Context()).May(access.Need{Rights: access.AllRights}),
	}
	v.Nav, v.HasNode = p.tabsFor(v), p.InNode()
	if v.wasPosted() {
		v.Back = p.BasePath + "/"
	}
	v.NextTheme = map[string]string{"": "dark", "dark": "light", "light": "auto"}[v.Theme]
	v.Done = p.forms.recent(req)
	if admin.OutdatedForm(req.Context()) != "" {
		v.Done, v.refused = outdatedForm, true
	}
	return v
}

// wasPosted reports whether the page answers a form, so that its address does not lead to it again.
func (v *visit) wasPosted() bool {
	return v.req.Method == http.MethodPost || admin.OutdatedForm(v.ctx()) != ""
}

// page returns a handler that calls draw and renders the named template. Browsers request it every two seconds (live.js).
func (p *Pages) page(name, here string, draw pageFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		v, began := p.visit(req), time.Now()
		v.Here = here
		var err error
		if v.mesh, err = p.Admin.State(v.ctx()); err == nil {
			err = draw(v)
		}
		if err != nil {
			p.fail(w, v, err)
			return
		}
		v.Took = fmt.Sprintf("%d ms", time.Since(began).Milliseconds())
		p.render(w, v, http.StatusOK, name, v.Title, v.Body)
	}
}

// fail sends the error page or redirect for err.
func (p *Pages) fail(w http.ResponseWriter, v *visit, err error) {
	status := http.StatusBadGateway
	title := "This page cannot be shown"
	text := admin.Cause(err)
	to, isRedirect := errors.AsType[redirect](err)
	missingText, missing := admin.NotFound(err)
	switch {
	case isRedirect:
		http.Redirect(w, v.req, string(to), http.StatusSeeOther)
		return
	case missing && v.wasPosted():
		status, v.Done = http.StatusNotFound, nil
		title = "This form is out of date"
		text = notDone(admin.Cause(err))
	case missing:
		status = http.StatusNotFound
		title = "Not found"
		text = missingText
	case errors.Is(err, admin.ErrForbidden):
		status = http.StatusForbidden
		title = "Not allowed"
		text = v.explain(err)
	case errors.Is(err, admin.ErrNotRetained):
		status, title = http.StatusConflict, "Nothing to replay"
	case errors.Is(err, context.Canceled):
		return // the client is gone
	default:
		p.Log.Warn("failed to show page", "path", v.req.URL.Path, "err", err)
	}
	p.render(w, v, status, "error", title, text)
}

// render sends a page. It renders into a buffer first, so that an error leaves no half page.
func (p *Pages) render(w http.ResponseWriter, v *visit, status int, name, title string, body any) {
	v.Title, v.Body = title, body
	var page bytes.Buffer
	if err := p.templates()[name].ExecuteTemplate(&page, "layout", v); err != nil {
		p.Log.Error("failed to render page", "page", name, "err", err)
		http.Error(w, "the page cannot be rendered", http.StatusInternalServerError)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Vary", "Accept, Cookie")
	if v.refused && status == http.StatusOK {
		status = http.StatusForbidden
	}
	w.WriteHeader(status)
	_, _ = io.WriteString(w, showInvisible(page.String()))
}

const themeCookie = "nsqmesh-theme"

// themes has the colours that a user can choose. Any other name means those of the system.
var themes = map[string]string{"dark": "dark", "light": "light"}

func (p *Pages) setTheme(w http.ResponseWriter, req *http.Request) {
	p.setPreference(w, req, themeCookie, themes[req.FormValue("theme")])
}

// preference returns the value of a cookie, or "".
func preference(req *http.Request, name string) string {
	if c, err := req.Cookie(name); err == nil {
		return c.Value
	}
	return ""
}

// setPreference stores a cookie, or removes it if value is empty, and returns to the page of the form.
func (p *Pages) setPreference(w http.ResponseWriter, req *http.Request, name, value string) {
	cookie := &http.Cookie{
		Name: name, Value: value, Path: p.BasePath + "/", MaxAge: 365 * 24 * 3600,
		HttpOnly: true, SameSite: http.SameSiteLaxMode,
	}
	if value == "" {
		cookie.MaxAge = -1
	}
	http.SetCookie(w, cookie)
	http.Redirect(w, req, p.Admin.LocalPath(req.FormValue("back")), http.StatusSeeOther)
}

// templateFiles has a file for each page, which defines "content", and in shared the layout and the
// parts that all pages can use. "content" gets a *visit, whose Body holds the data of that page.
//
//go:embed templates
var templateFiles embed.FS

// functions returns the functions that templates can call.
func (p *Pages) functions() template.FuncMap {
	return template.FuncMap{
		"asset":      func(name string) string { return p.BasePath + "/assets/" + name + "?v=" + assetHash() },
		"tokenField": func() string { return admin.TokenField },
		"onceField":  func() string { return onceField }, "random": rand.Text,
		"namePattern": func() string { return `[.a-zA-Z0-9_\-]{1,64}(#ephemeral)?` }, // it fits topics and channels

		"mentionLink": p.mentionLink,
		"topicLink":   p.topicLink, "channelLink": p.channelLink, "nodeLink": p.nodeLink, "patternLink": p.patternLink, "actionLink": p.actionLink,

		"count": formatCount, "plural": plural, "names": joinNames, "policySource": policySource, "settingNote": admin.SettingNote,
		"settingLines": func(name, value string) []string { return strings.Split(admin.SettingLines(name, value), "\n") },
		"rises":        func(v admin.Rate) bool { return v > 0 }, // gt would treat NaN as greater
		"rate":         func(v admin.Rate) string { return chart.Rate.Text(float64(v)) },
		"bytes":        func(n any) string { return chart.Bytes.Text(number(n)) },
		"nanoseconds":  func(n any) string { return chart.Duration.Text(number(n)) },
		"microseconds": func(n any) string { return chart.Duration.Text(number(n) * 1e3) },
		"milliseconds": func(n any) string { return chart.Duration.Text(number(n) * 1e6) },
		"duration":     formatMs, "age": formatAge,
		"since": func(t time.Time) string { return formatMs(time.Since(t).Milliseconds()) },
		"yes":   func(b *bool) bool { return *b },
		"channelNames": func(all []admin.ChannelRow) string {
			return joinNames(mapSlice(all, func(c admin.ChannelRow) string { return c.Name }))
		},
		"capital": capital, "oneLine": admin.OneLine, "errorLines": errorLines,
		"less": func(a, b any) int64 { return int64(number(a) - number(b)) },

		"describePlace": admin.DescribePlace, "nsqlookupds": p.Admin.Nsqlookupds,

		"spark": sparkCount, "sparkRate": sparkRate, "localityBar": localityBar,
		"exposureTiles": exposureTiles, "firstTopics": firstTopics, "withCode": withCode,
		"ageOf":    func(unixNanos int64) string { return formatMs(admin.AgeMs(unixNanos)) },
		"nodeTags": p.nodeTags, "latencies": latencies, "quantile": quantile,
	}
}

// tag is a badge, with its CSS class and its tooltip.
type tag struct{ Label, Class, Title string }

func (p *Pages) topicLink(topic string) string {
	return p.BasePath + "/topics/" + pathPart(topic)
}

// mentionLink returns where the name of a topic leads. All teams meet the default topic for dead letters, whose own page
// is closed to them, so it leads to their letters.
func (p *Pages) mentionLink(topic string) string {
	if topic == policy.DefaultDeadLetters {
		return p.BasePath + letterErrorsPath
	}
	return p.topicLink(topic)
}

func (p *Pages) channelLink(topic, channel string) string {
	return p.topicLink(topic) + "/" + pathPart(channel)
}

func (p *Pages) nodeLink(node string) string { return p.BasePath + "/nodes/" + pathPart(node) }

// pathPart returns a name as a part of a page's path. A browser resolves "." and ".." however they are escaped, so those get
// a tilde before them.
func pathPart(name string) string {
	if isDots(name) {
		name = "~" + name
	}
	return url.PathEscape(name)
}

// pathName returns the name that pathPart has put into the page's path.
func (v *visit) pathName(wildcard string) string {
	name := v.req.PathValue(wildcard)
	if isDots(name) {
		return strings.TrimPrefix(name, "~")
	}
	return name
}

// isDots reports whether a name is "." or "..", after any tildes.
func isDots(name string) bool {
	name = strings.TrimLeft(name, "~")
	return name == "." || name == ".."
}

// jsonOf returns the API path of a member of a list, such as "/api/v1/topics". If a browser cannot ask for that, it
// returns the path of the list.
func jsonOf(list string, parts ...string) string {
	if slices.ContainsFunc(parts, isDots) {
		return list
	}
	return list + "/" + strings.Join(mapSlice(parts, url.PathEscape), "/")
}

// actionLink returns the URL of an action's confirmation page. Parameters come in pairs; empty ones are left out.
func (p *Pages) actionLink(k admin.Kind, parameters ...string) string {
	return p.BasePath + "/actions/" + string(k) + admin.Query(parameters...)
}

//go:embed assets
var assetFiles embed.FS

// assetHash is part of the address of each style, script and icon, so that browsers may keep them forever.
var assetHash = sync.OnceValue(func() string {
	sum := sha256.New()
	files, _ := assetFiles.ReadDir("assets") // reading embedded files cannot fail
	for _, f := range files {
		content, _ := assetFiles.ReadFile("assets/" + f.Name())
		sum.Write(content)
	}
	return hex.EncodeToString(sum.Sum(nil)[:6])
})

// serveAsset serves a style, script or icon. Browsers may keep it forever if its URL has the
// current hash.
func serveAsset(w http.ResponseWriter, req *http.Request) {
	if req.URL.Query().Get("v") == assetHash() {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	http.ServeFileFS(w, req, assetFiles, "assets/"+req.PathValue("name"))
}

// login holds the data of the login form, which package admin processes.
type login struct{ Problem, Name, Next string }

// heldForm is a form that was sent after its user was logged out.
type heldForm struct {
	Path   string
	Fields url.Values
}

// login shows the form, or redirects if no login is required or the user is already logged in.
func (p *Pages) login(w http.ResponseWriter, req *http.Request) {
	v := p.visit(req)
	if p.Users == nil || v.User.Name != "" {
		http.Redirect(w, req, p.Admin.LocalPath(req.FormValue("next")), http.StatusSeeOther)
		return
	}
	v.Nav = nil
	if path := admin.OutdatedForm(v.ctx()); path != "" {
		v.Done = nil
		p.render(w, v, http.StatusForbidden, "logged_out", "Log in again", heldForm{p.Admin.LocalPath(path), sentFields(req)})
		return
	}
	body := login{Next: req.FormValue("next")}
	switch req.FormValue("failed") {
	case "":
	case "later":
		body.Problem = "Too many failed logins. Wait a minute, then try again."
	default:
		body.Problem = "Wrong name or password."
	}
	if body.Problem != "" {
		body.Name = admin.FailedLoginName(req)
	}
	p.render(w, v, http.StatusOK, "login", "Log in", body)
}
