package letters

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

func TestAGroupFindsItsTracesWhereverItsErrorWasCut(t *testing.T) {
	long := func(id, cause string) string {
		return errtext.BriefError("order " + id + strings.Repeat(" in", 20) + cause + strings.Repeat(" step7", 50))
	}
	traces := NewTraces([]api.Trace{
		{Error: long("12345", " refused"), Text: "refused"}, {Error: long("1", " invalid"), Text: "invalid"}, {Error: "order 1", Text: "short"},
	})
	want := map[string]string{"order 22": "short"}
	for digits := range 20 {
		want[long(strings.Repeat("7", digits+1), " refused")] = "refused"
	}
	for text, trace := range want {
		if got := traces.Of(&Group{Error: text}); len(got) != 1 || got[0].Text != trace {
			t.Errorf("got %+v for %q", got, text)
		}
	}
}

func TestAGroupFindsTheTraceOfItsBugHoweverItsHandlerWasCalled(t *testing.T) {
	stack := func(message string, frames ...string) string {
		return errtext.BriefError(message + "\n    at " + strings.Join(frames, "\n    at "))
	}
	const bill, afterPoll, afterTimer = "bill (/app/bill.js:3:9)", "async #handle (consumer.js:9:1)", "runNextTicks (node:internal:60:5)"
	traces := NewTraces([]api.Trace{{Error: stack("no order 17", bill, afterPoll)}})
	for text, want := range map[string]int{
		stack("no order 18", bill, afterTimer):                       1,
		stack("no customer 18", bill, afterTimer):                    0,
		stack("no order 18", "bill (/app/bill.js:55:9)", afterTimer): 0,
		"no order 18": 0,
	} {
		if got := traces.Of(&Group{Error: text}); len(got) != want {
			t.Errorf("got %+v for %q", got, text)
		}
	}
}
