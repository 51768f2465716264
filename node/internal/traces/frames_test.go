package traces

import (
	"strings"
	"testing"
)

func pythonFrame(path, function string) string {
	return `  File "` + path + `", line 7, in ` + function + "\n    code of " + function + "\n    ~~~^^^\n"
}

func traceback(frames ...string) string {
	return "Traceback (most recent call last):\n" + strings.Join(frames, "") + "KeyError: 'locale'"
}

func inGroup(trace string) string {
	return "  +-+------ 1 ------\n    | " + strings.ReplaceAll(trace, "\n", "\n    | ")
}

func stack(frames ...string) string {
	return "Error: boom\n    at " + strings.Join(frames, "\n    at ")
}

func countTraces(texts ...string) int {
	s := NewStore(0)
	for _, text := range texts {
		s.Add(jobs, example("e", text))
	}
	return len(s.Of(jobs))
}

const (
	inPython = "/venv/site-packages/nsqmesh/"
	inNode   = "/app/node_modules/nsqmesh/lib/"

	jsHandler = "bill (/app/bill.js:3:9)"
	jsCaller  = "#handle (" + inNode + "consumer.js:199:34)"
)

func TestOneBugIsOneTraceHoweverItsHandlerWasCalled(t *testing.T) {
	bill, thread, child := pythonFrame("/app/bill.py", "bill"), pythonFrame(inPython+"_handlers.py", "_handle"), pythonFrame(inPython+"_child.py", "_run")
	for name, texts := range map[string][]string{
		"Python": {
			traceback(bill),
			traceback(thread, bill),
			traceback(child, bill),
			traceback(thread, pythonFrame(inPython+"django/_attempt.py", "run"), bill),
			traceback(thread, pythonFrame(inPython+"_tasks/_attempt.py", "run"), bill),
			traceback(child, bill) + "\nThe job was task 'shop.tasks.bill' with the id 17.",
			traceback(thread, pythonFrame("/usr/lib/python3.13/concurrent/futures/_base.py", "result"), bill),
			traceback(pythonFrame(`C:\venv\Lib\site-packages\nsqmesh\django\_attempt.py`, "run"), bill),
			traceback(thread, bill, pythonFrame(inPython+"_client.py", "publish")),
		},
		"a group of exceptions": {inGroup(traceback(thread, bill)), inGroup(traceback(child, bill))},
		"Node.js": {
			stack(jsHandler),
			stack(jsHandler, "async "+jsCaller),
			stack(jsHandler, "runNextTicks (node:internal/process/task_queues:60:5)", "node:internal/timers:516:9", "async "+jsCaller),
			stack(jsHandler, jsCaller, "Array.forEach (<anonymous>)", "async Promise.all (index 0)", "async main (/app/main.js:9:3)"),
			stack(jsHandler, "new Promise (<anonymous>)", "async Promise.all (index 2)"),
			stack(jsHandler, inNode+"tasks/attempt.js:9:1", "async withinHook ("+inNode+"tasks/hooks.js:5:1)", "async "+jsCaller),
			stack(jsHandler, "/clone/httpapi/clients/nodejs/lib/time-limit.js:38:55"),
			stack(jsHandler, `#handle (C:\app\node_modules\nsqmesh\lib\consumer.js:200:34)`),
			stack("Client.publish ("+inNode+"client.js:5:1)", jsHandler, jsCaller),
		},
	} {
		for _, text := range texts[1:] {
			if countTraces(texts[0], text) != 1 {
				t.Errorf("%s: this is a trace of its own:\n%s", name, text)
			}
			if got := WithoutPlumbing(text); got != WithoutPlumbing(texts[0]) {
				t.Errorf("%s: without plumbing it is\n%s", name, got)
			}
		}
	}
}

func TestTwoBugsAreTwoTracesAmongOurFrames(t *testing.T) {
	thread, publish := pythonFrame(inPython+"_handlers.py", "_handle"), "Client.publish ("+inNode+"client.js:5:1)"
	for _, pattern := range []string{
		traceback(thread, pythonFrame("/app/bill.py", "%")),
		traceback(thread, pythonFrame("/app/bill.py", "%"), pythonFrame(inPython+"_client.py", "publish")),
		traceback(pythonFrame("/home/ann/nsqmesh/worker.py", "%")),
		traceback(pythonFrame("/home/ann/nsqmesh/__main__.py", "%")),
		traceback(pythonFrame("/home/ann/my-nsqmesh/_jobs.py", "%")),
		traceback(thread) + "\n    %",
		traceback(thread) + "\nThe job was task 'shop.tasks.%' with the id 17.",
		inGroup(traceback(thread) + " %"),
		stack("% (/app/bill.js:3:9)", jsCaller),
		stack(jsHandler, "async % (/app/main.js:3:9)", "async "+jsCaller),
		stack(publish, "async % (/app/bill.js:3:9)", "async "+jsCaller),
		stack(jsHandler, jsCaller) + "\nCaused by: " + stack("% (/app/db.js:3:9)"),
		stack("% (node:net:1611:16)", jsCaller),
		stack("% (/home/ann/nsqmesh/lib/bill.js:3:9)"),
		stack(jsHandler, "<anonymous> (/app/%.ts:3:9)"),
		"invalid order:\n  at items (index 0): name is empty\n  at items (index 3): % is missing",
	} {
		if countTraces(strings.ReplaceAll(pattern, "%", "charge"), strings.ReplaceAll(pattern, "%", "refund")) != 2 {
			t.Errorf("two bugs share the trace\n%s", pattern)
		}
	}
}

func TestATraceKeepsAllItsFrames(t *testing.T) {
	if text := stack(jsHandler, jsCaller); example("e", text).Text != text {
		t.Errorf("it lacks a part of %s", text)
	}
}
