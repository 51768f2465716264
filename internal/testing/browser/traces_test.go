package browser

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Each of these workers fails two jobs with the same error in different functions, and prints the traces.
const (
	pythonWorker = `import json, sys, traceback
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

def call(route, data="", **query):
    return json.load(build_opener(ProxyHandler({})).open(f"{sys.argv[1]}/{route}?{urlencode(query)}", data.encode()))

def charge_card(order):
    return order["<b>locale</b>"]

def send_receipt(order):
    return order["<b>locale</b>"]

for step in charge_card, send_receipt:
    job, = call("receive", topic="jobs", channel="workers", wait="1m", client_id="python")["messages"]
    try:
        step({})
    except KeyError as error:
        print(traceback.format_exc(), end="\0")
        call("fail", traceback.format_exc(), receipt=job["receipt"], body="trace", error=repr(error))
`
	nodeWorker = `const call = async (route, query, body) =>
  (await fetch(process.argv[2] + route + "?" + new URLSearchParams(query), { method: "POST", body })).json();
const chargeCard = (order) => order.customer.locale;
const sendReceipt = (order) => order.customer.locale;

for (const step of [chargeCard, sendReceipt]) {
  const { messages: [job] } = await call("/receive", { topic: "jobs", channel: "workers", wait: "1m", client_id: step.name });
  try {
    step({});
  } catch (error) {
    process.stdout.write(error.stack + "\0");
    await call("/reject", { receipt: job.receipt, body: "trace", error }, error.stack);
  }
}
`
)

// failWith runs one of those workers, and returns its traces.
func failWith(t *testing.T, node *process, program, name, source string) []string {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(err)
	}
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	post(t, node.nsqd("/mpub?topic=jobs"), "a\nb")
	worker := exec.CommandContext(t.Context(), program, file, node.nsqd(""))
	worker.Stderr = t.Output()
	out, err := worker.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(string(out), "\x00")[:2]
}

// rowWith returns an expression for the row of errors that has a text.
func rowWith(text string) string {
	return fmt.Sprintf(`[...document.querySelectorAll(".errors tbody tr")].find((r) => r.textContent.includes(%q))`, text)
}

// opensTraces checks that a row of errors takes two lines, and shows its whole traces after a click.
func (p *tab) opensTraces(text string, traces []string) {
	p.t.Helper()
	details := rowWith(text) + `.querySelector("details")`
	if p.value(details+`.offsetHeight < 2.5 * parseFloat(getComputedStyle(document.body).lineHeight)`) != "true" {
		p.t.Errorf("%s: the row of %s takes over two lines", p.path(), text)
	}
	p.value(details + `.querySelector("summary").click() ?? ""`)
	shown := p.value(details + ".innerText")
	for _, trace := range traces {
		if !strings.Contains(shown, strings.TrimSpace(trace)) || strings.Count(shown, ", attempt 1, ") != len(traces) {
			p.t.Errorf("%s shows\n%s\nwant %d traces with\n%s", p.path(), shown, len(traces), trace)
		}
	}
}

func TestRowsOfErrorsOpenTheTracesOfPythonNodeAndGo(t *testing.T) {
	t.Parallel()
	const channel = "/topics/jobs/workers"
	b, node := startBrowser(t), startNode(t)
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	page.visit("/actions/change-policy")
	page.fill("pattern", "jobs", "set.max-attempts", "1", "set.dead-letter-topic", "dead")
	page.press("Set the policy")
	traces := map[string][]string{
		"KeyError":  failWith(t, node, "python3", "worker.py", pythonWorker),
		"TypeError": failWith(t, node, "node", "worker.mjs", nodeWorker),
	}
	sent := make(chan error, 1)
	clients := node.channel("jobs", "workers").ClientCount
	stop := startWorker(t, node, func(*nsq.Message) error {
		err := fmt.Errorf("the printer is jammed\n%s", debug.Stack())
		sent <- err
		return err
	})
	post(t, node.nsqd("/pub?topic=jobs"), "c")
	page.says("/dead-letters", "5 dead letters")
	traces["jammed"] = []string{(<-sent).Error()}
	stop()
	testkit.Wait(t, "the Go worker to leave", func() bool { return node.channel("jobs", "workers").ClientCount <= clients })

	for _, width := range []int64{360, 1280} {
		page.resize(width, 900)
		for _, path := range []string{"/dead-letters", channel} {
			page.says(path, "1 trace", "2 traces")
			for text, all := range traces {
				page.opensTraces(text, all)
			}
			if page.value(`[...document.querySelectorAll(".errors :is(a, pre)")].some((e) => e.getBoundingClientRect().right > innerWidth)`) != "false" {
				t.Errorf("%s: a button or trace is beyond a width of %d", path, width)
			}
			page.checkAccessibility()
		}
	}

	reading := rowWith("KeyError") + ".rowIndex + " + rowWith("KeyError") + `.querySelector("details").innerText`
	before := page.value(reading)
	failWith(t, node, "python3", "worker.py", pythonWorker)
	testkit.Wait(t, "the new count", func() bool { return page.value(rowWith("KeyError")+".cells[2].innerText") == "4" })
	if after := page.value(reading); after != before {
		t.Errorf("an update has turned the opened row %s\ninto %s", before, after)
	}

	page.visit("/dead-letters")
	page.press("Send back")
	page.press("View the traces")
	if shown := page.value(`document.querySelector("main").innerText`); !strings.Contains(shown, "in send_receipt") {
		t.Errorf("the link leads to %s", shown)
	}
	page.checkNoErrors()
}

func TestTheCountOfDeadLettersLeadsToOneJobAndItsTrace(t *testing.T) {
	t.Parallel()
	b, node := startBrowser(t), startNode(t)
	post(t, node.nsqd("/policy/change?pattern=jobs"), `{"max-attempts": 1, "dead-letter-topic": "dead"}`)
	traces := failWith(t, node, "python3", "worker.py", pythonWorker)
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	for _, width := range []int64{360, 1280} {
		page.resize(width, 900)
		page.says("/topics/jobs/workers", "Dead-lettered 2")
		page.checkAccessibility()
		for _, link := range []string{".minor a", ".errors .act a", ".why a"} {
			page.visit(page.value(fmt.Sprintf(`document.querySelector(%q).getAttribute("href")`, link)))
		}
		if shown := page.value(`document.querySelector("main").innerText`); strings.Count(shown, "<b>locale</b>") != 1 {
			t.Errorf("the error must stand once in %s", shown)
		}
		page.value(`document.querySelector(".why summary").click() ?? ""`)
		shown := page.value(`document.querySelector(".why").innerText`)
		if strings.Contains(shown, strings.TrimSpace(traces[0])) == strings.Contains(shown, strings.TrimSpace(traces[1])) {
			t.Errorf("the job must have one of the two traces: %s", shown)
		}
		if page.value(`document.documentElement.scrollWidth > innerWidth`) != "false" {
			t.Errorf("the page is wider than %d", width)
		}
		page.checkAccessibility()
	}
	page.checkNoErrors()
}
