package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// browser is a headless Chromium that runs for one test.
type browser struct {
	t   testing.TB
	ctx context.Context
}

// startBrowser skips a test where there is no Chromium; where NSQMESH_BROWSER is set there must be one.
func startBrowser(t testing.TB, options ...chromedp.ExecAllocatorOption) *browser {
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
	options = slices.Concat(chromedp.DefaultExecAllocatorOptions[:], options)
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(options, chromedp.ExecPath(found),
		chromedp.NoSandbox, chromedp.DisableGPU, chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
		chromedp.Env("TZ=UTC"), chromedp.WSURLReadTimeout(patience))...)
	t.Cleanup(stop)
	ctx, end := chromedp.NewContext(ctx)
	t.Cleanup(end)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("start %s: %v", found, err)
	}
	return &browser{t, ctx}
}

// tab is a browser tab. It records the page's errors and warnings, and its requests to other origins.
type tab struct {
	t    testing.TB
	ctx  context.Context
	base string // of the node that serves it

	mu       sync.Mutex
	problems []string
	foreign  []string
	requests int
}

// open opens a tab of the given size for the admin pages of a node.
func (b *browser) open(base string, width, height int64) *tab {
	b.t.Helper()
	ctx, end := chromedp.NewContext(b.ctx)
	b.t.Cleanup(end)
	page := &tab{t: b.t, ctx: ctx, base: base}
	if err := chromedp.Do(ctx); err != nil {
		b.t.Fatalf("open a tab: %v", err)
	}
	if err := chromedp.Listen(ctx, page.recordEvent); err != nil {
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
	page.resize(width, height)
	return page
}

// resize sets the size of the window. Below a width of 600 it emulates a phone.
func (p *tab) resize(width, height int64) {
	p.t.Helper()
	if width < 600 {
		p.run(chromedp.EmulateViewport(width, height, chromedp.EmulateMobile, chromedp.EmulatePortrait))
		return
	}
	p.run(chromedp.EmulateViewport(width, height))
}

func (p *tab) recordEvent(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		p.problems = append(p.problems, e.ExceptionDetails.Text)
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeWarning {
			var words []string
			for _, arg := range e.Args {
				words = append(words, string(arg.Value))
			}
			p.problems = append(p.problems, strings.Join(words, " "))
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning {
			p.problems = append(p.problems, e.Entry.Text+" "+e.Entry.URL)
		}
	case *network.EventRequestWillBeSent:
		p.requests++
		if !strings.HasPrefix(e.Request.URL, p.base+"/") && !strings.HasPrefix(e.Request.URL, "about:") {
			p.foreign = append(p.foreign, e.Request.URL)
		}
	}
}

// checkNoErrors fails the test if the page logged an error or a warning, or sent a request to another origin.
func (p *tab) checkNoErrors() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, complaint := range p.problems {
		p.t.Errorf("the browser complains: %s", complaint)
	}
	for _, address := range p.foreign {
		p.t.Errorf("the page asked another origin: %s", address)
	}
	p.problems, p.foreign = nil, nil
}

func (p *tab) run(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatalf("browser at %s: %v", p.location(), err)
	}
}

// location is for error messages. It is empty unless the tab answers at once.
func (p *tab) location() string {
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
		p.t.Fatalf("a script at %s: %v", p.location(), err)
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
		p.t.Fatalf("click %s at %s: %v", selector, p.location(), err)
	}
	p.run(chromedp.WaitReady(chromedp.CSS("main h1")))
}

// press clicks the link or button with the given text and waits for the next page. It finds and clicks in one step, because a refresh in
// between would replace the element.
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
		p.t.Fatalf("press %q at %s: %v:\n%s", words, p.location(), err, p.text("main"))
	}
	p.run(chromedp.WaitReady(chromedp.CSS("main h1")))
}

// awaitOffer reloads a page until it has a link or button with the given text. A page may show a state that is some seconds old.
func (p *tab) awaitOffer(path, words string) {
	p.t.Helper()
	quoted, _ := json.Marshal(words)
	testkit.Wait(p.t, words+" on "+path, func() bool {
		p.visit(path)
		return p.value(`[...document.querySelectorAll("main a, main button")].some(e => e.textContent.trim() === `+string(quoted)+`)`) == "true"
	})
}

// installAxe returns the source of the accessibility checker. It skips the test if npm cannot install it.
func installAxe(t testing.TB) string {
	folder := t.TempDir()
	if err := os.CopyFS(folder, os.DirFS(filepath.Join("testdata", "axe"))); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	npm := exec.CommandContext(ctx, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = folder
	if out, err := npm.CombinedOutput(); err != nil {
		t.Skipf("npm cannot install axe-core: %v:\n%s", err, out)
	}
	source, err := os.ReadFile(filepath.Join(folder, "node_modules", "axe-core", "axe.min.js"))
	if err != nil {
		t.Fatal(err)
	}
	return string(source)
}

// checkAccessibility fails the test if ownChecks finds a problem.
func (p *tab) checkAccessibility() {
	p.t.Helper()
	if found := p.value(ownChecks); found != "" {
		p.t.Errorf("%s: %s", p.location(), found)
	}
}

// checkWithAxe fails the test for everything that axe finds. It repeats the rules for links and scrolling tables on a
// dark phone, where they find more.
func (p *tab) checkWithAxe(axe string) {
	p.t.Helper()
	p.evaluate(`document.getElementById("live-pause")?.click(); ''`) // updates would replace the elements that axe looks at
	p.evaluate(axe + ";''")
	p.runAxe("undefined")
	p.resize(375, 700)
	p.value(`document.documentElement.dataset.theme = "dark"`)
	p.runAxe(`["link-in-text-block", "scrollable-region-focusable"]`)
	p.resize(1280, 900)
}

// runAxe takes a list of rules in JavaScript, or "undefined" for the default ones.
func (p *tab) runAxe(rules string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, 10*patience) // axe computes for seconds, which a busy machine stretches
	defer cancel()
	found, err := chromedp.Run(ctx, chromedp.Evaluate[string](fmt.Sprintf(axeRun, rules), chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("axe at %s: %v", p.location(), err)
	}
	if found != "" {
		p.t.Errorf("%s is not accessible:\n%s", p.location(), found)
	}
}

// axeRun leaves out what is hidden from readers, of which a graph has hundreds.
const axeRun = `axe.run({exclude: [[".readouts"]]}, {resultTypes: ["violations"], runOnly: %s}).then(r => r.violations.map(v =>
	v.id + ": " + v.help + "\n  " + v.nodes.slice(0, 4).map(n => n.html.slice(0, 160) + " " + (n.any[0]?.message ?? "")).join("\n  ")).join("\n"))`

// ownChecks finds the worst obstacles for users of a screen reader or a keyboard.
const ownChecks = `(() => { const wrong = [];
	if (document.querySelectorAll("h1").length !== 1) wrong.push("there is not one heading of the first level");
	for (const e of document.querySelectorAll("input:not([type=hidden]), select, textarea"))
		if (!e.labels?.length && !e.getAttribute("aria-label")) wrong.push("no label: " + e.outerHTML);
	for (const e of document.querySelectorAll("a, button")) if (!e.textContent.trim() && !e.getAttribute("aria-label")) wrong.push("no name: " + e.outerHTML);
	for (const e of document.querySelectorAll("table")) if (!e.caption) wrong.push("a table without caption");
	if (document.documentElement.scrollWidth > innerWidth) wrong.push("wider than the window: " + document.documentElement.scrollWidth + " > " + innerWidth);
	for (const e of document.querySelectorAll("thead th"))
		if (e.textContent.trim() === "Depth" && e.getBoundingClientRect().right > innerWidth) wrong.push("a depth is off the screen");
	return wrong.join("; ") })()`

// path is where the tab is, without the host.
func (p *tab) path() string {
	p.t.Helper()
	return p.value("location.pathname + location.search")
}
