package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestMessageCommandsTakeMoreIDsThanARequestHolds(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.run("channel", "create", "t/c")
	var unknown []string
	for i := range 4298 {
		unknown = append(unknown, fmt.Sprintf("%016x", i+1))
	}
	for command, done := range map[string]string{"drop t/c": "dropped", "move t/c aside": "moved", "release t/c": "released"} {
		o.post(1, "/pub?topic=t&defer=600000", done)
		o.post(2, "/pub?topic=t&defer=600000", done)
		o.await(0, "(?s)deferred in c.*deferred in c", "message", "find", "t", done)
		jobs := o.found("message", "find", "t", done)
		args := slices.Concat(strings.Fields("message "+command), []string{jobs[0].ID}, unknown, []string{jobs[1].ID})

		if status, _, errOut := o.try(append(args, "typo")...); status != 1 || !strings.Contains(errOut, `"typo" is not the id`) {
			t.Errorf("%s with a mistyped id: got status %d and %s, want 1 and that id", command, status, errOut)
		}
		if _, out, _ := o.try(append(args, "--preview")...); done == "dropped" && !strings.Contains(out, "4,300") {
			t.Errorf("the preview is %q, want one total of 4,300", out)
		}
		if _, out, errOut := o.try(args...); out != done+" 2 messages\n" || !strings.Contains(errOut, "298 messages") {
			t.Errorf("%s: got %s%s, want 2 messages and the number of the others", command, out, errOut)
		}
	}
}
