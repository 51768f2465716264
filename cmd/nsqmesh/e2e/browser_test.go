package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// browser is a headless Chromium that runs for one test.
type browser struct {
	t   testing.TB
	ctx context.Context
}

// startBrowser skips a test where there is no Chromium; where NSQMESH_BROWSER is set there must be one.
func startBrowser(t testing.TB) *browser {
	t.Helper()
	var found string
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome", "chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			found = path
			break
		}
	}
	if found == "" {
		if os.Getenv("NSQMESH_BROWSER") != "" {
			t.Fatal("no Chromium, but NSQMESH_BROWSER says that there is one")
		}
		t.Skip("no Chromium to look at the admin pages with: install the package chromium")
	}
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(found),
		chromedp.NoSandbox, chromedp.DisableGPU, chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
		chromedp.WSURLReadTimeout(patience))...)
	t.Cleanup(stop)
	ctx, end := chromedp.NewContext(ctx)
	t.Cleanup(end)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("start %s: %v", found, err)
	}
	return &browser{t, ctx}
}

// tab is one page that somebody looks at. It keeps what the page complained of and where it went for what it needs.
type tab struct {
	t    testing.TB
	ctx  context.Context
	base string // of the node that serves it

	mu         sync.Mutex
	complaints []string
	foreign    []string
	requests   int
}

// open makes a tab for the admin pages of a node, as wide as told.
func (b *browser) open(base string, width, height int64) *tab {
	b.t.Helper()
	ctx, end := chromedp.NewContext(b.ctx)
	b.t.Cleanup(end)
	page := &tab{t: b.t, ctx: ctx, base: base}
	if err := chromedp.Do(ctx); err != nil {
		b.t.Fatalf("open a tab: %v", err)
	}
	if err := chromedp.Listen(ctx, page.heard); err != nil {
		b.t.Fatalf("listen to a tab: %v", err)
	}
	for _, domain := range []cdp.Command[cdp.Empty, cdp.Empty]{runtime.Enable, log.Enable} {
		if _, err := chromedp.Call(ctx, domain, cdp.Empty{}); err != nil {
			b.t.Fatalf("watch a tab: %v", err)
		}
	}
	if _, err := chromedp.Call(ctx, network.Enable, network.EnableParams{}); err != nil {
		b.t.Fatalf("watch the requests of a tab: %v", err)
	}
	page.wide(width, height)
	return page
}

// wide makes the window as large as told; a narrow one is a phone.
func (p *tab) wide(width, height int64) {
	p.t.Helper()
	if width < 600 {
		p.run(chromedp.EmulateViewport(width, height, chromedp.EmulateMobile, chromedp.EmulatePortrait))
		return
	}
	p.run(chromedp.EmulateViewport(width, height))
}

func (p *tab) heard(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		p.complaints = append(p.complaints, e.ExceptionDetails.Text)
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeWarning {
			var words []string
			for _, arg := range e.Args {
				words = append(words, string(arg.Value))
			}
			p.complaints = append(p.complaints, strings.Join(words, " "))
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning {
			p.complaints = append(p.complaints, e.Entry.Text+" "+e.Entry.URL)
		}
	case *network.EventRequestWillBeSent:
		p.requests++
		if !strings.HasPrefix(e.Request.URL, p.base+"/") && !strings.HasPrefix(e.Request.URL, "about:") {
			p.foreign = append(p.foreign, e.Request.URL)
		}
	}
}

// quiet fails the test if the page complained or asked another origin.
func (p *tab) quiet() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, complaint := range p.complaints {
		p.t.Errorf("the browser complains: %s", complaint)
	}
	for _, address := range p.foreign {
		p.t.Errorf("the page asked another origin: %s", address)
	}
	p.complaints, p.foreign = nil, nil
}

func (p *tab) run(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatalf("browser at %s: %v", p.where(), err)
	}
}

func (p *tab) where() string {
	ctx, cancel := context.WithTimeout(p.ctx, time.Second)
	defer cancel()
	address, _ := chromedp.Run(ctx, chromedp.Location())
	return address
}

// visit goes to a path and waits until the page is there.
func (p *tab) visit(path string) {
	p.t.Helper()
	p.run(chromedp.Navigate(p.base+path), chromedp.WaitReady(chromedp.CSS("main h1")))
}

// value evaluates a JavaScript expression in the page and returns the result as a string.
func (p *tab) value(expression string) string {
	p.t.Helper()
	return p.evaluate("String(" + expression + ")")
}

func (p *tab) evaluate(script string, options ...chromedp.EvaluateOption) string {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	result, err := chromedp.Run(ctx, chromedp.Evaluate[string](script, options...))
	if err != nil {
		p.t.Fatalf("a script at %s: %v", p.where(), err)
	}
	return result
}

// text returns the text of the first element that matches selector, or "" if there is none.
func (p *tab) text(selector string) string {
	p.t.Helper()
	quoted, _ := json.Marshal(selector)
	return p.value("document.querySelector(" + string(quoted) + ")?.textContent.trim() ?? ''")
}

// click follows a link or presses a button and waits for the page that comes.
func (p *tab) click(selector string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	if _, err := chromedp.RunResponse(ctx, chromedp.Click(chromedp.CSS(selector), chromedp.NodeVisible)); err != nil {
		p.t.Fatalf("click %s at %s: %v", selector, p.where(), err)
	}
	p.run(chromedp.WaitReady(chromedp.CSS("main h1")))
}

// press clicks the link or button that reads so, and waits for the page that comes. It finds and clicks in one step, because a page that
// is up to date again has lost what a test marked.
func (p *tab) press(words string) {
	p.t.Helper()
	quoted, _ := json.Marshal(words)
	script := `(() => { for (const e of document.querySelectorAll("main a, main button")) if (e.textContent.trim() === ` + string(quoted) + `) { e.click(); return "" } return "none" })()`
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	_, err := chromedp.RunResponse(ctx, func(ctx context.Context, target *chromedp.Target) (none chromedp.Void, err error) {
		missing, err := chromedp.Evaluate[string](script)(ctx, target)
		if missing != "" {
			err = errors.New("it is not there")
		}
		return none, err
	})
	if err != nil {
		p.t.Fatalf("press %q at %s: %v:\n%s", words, p.where(), err, p.text("main"))
	}
	p.run(chromedp.WaitReady(chromedp.CSS("main h1")))
}

// axe is the source of the accessibility checker. It skips a test where npm cannot bring it.
func axe(t testing.TB) string {
	folder := t.TempDir()
	if err := os.CopyFS(folder, os.DirFS(filepath.Join("testdata", "axe"))); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	npm := exec.CommandContext(ctx, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = folder
	if out, err := npm.CombinedOutput(); err != nil {
		t.Skipf("npm cannot bring axe-core: %v:\n%s", err, out)
	}
	source, err := os.ReadFile(filepath.Join(folder, "node_modules", "axe-core", "axe.min.js"))
	if err != nil {
		t.Fatal(err)
	}
	return string(source)
}

// accessible fails the test for what our own checks find.
func (p *tab) accessible() {
	p.t.Helper()
	if found := p.value(ownChecks); found != "" {
		p.t.Errorf("%s: %s", p.where(), found)
	}
}

// passes fails the test for everything that axe finds.
func (p *tab) passes(axe string) {
	p.t.Helper()
	p.evaluate(axe + ";''")
	if found := p.evaluate(axeRun, chromedp.EvalAwaitPromise); found != "" {
		p.t.Errorf("%s is not accessible:\n%s", p.where(), found)
	}
}

// axeRun leaves out what is hidden from readers, of which a graph has hundreds.
const axeRun = `axe.run({exclude: [[".readouts"]]}, {resultTypes: ["violations"]}).then(r => r.violations.map(v =>
	v.id + ": " + v.help + "\n  " + v.nodes.slice(0, 4).map(n => n.html.slice(0, 160) + " " + (n.any[0]?.message ?? "")).join("\n  ")).join("\n"))`

// ownChecks find what everybody who cannot see the page, or has no mouse, would miss first.
const ownChecks = `(() => { const wrong = [];
	if (document.querySelectorAll("h1").length !== 1) wrong.push("there is not one heading of the first level");
	for (const e of document.querySelectorAll("input:not([type=hidden]), select, textarea"))
		if (!e.labels?.length && !e.getAttribute("aria-label")) wrong.push("no label: " + e.outerHTML);
	for (const e of document.querySelectorAll("a, button")) if (!e.textContent.trim() && !e.getAttribute("aria-label")) wrong.push("no name: " + e.outerHTML);
	for (const e of document.querySelectorAll("table")) if (!e.caption) wrong.push("a table without caption");
	if (document.documentElement.scrollWidth > innerWidth) wrong.push("wider than the window: " + document.documentElement.scrollWidth + " > " + innerWidth);
	return wrong.join("; ") })()`

// path is where the tab is, without the host.
func (p *tab) path() string {
	u, err := url.Parse(p.where())
	if err != nil {
		p.t.Fatal(err)
	}
	return u.RequestURI()
}
