package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestJobsAreCancelledByAFieldOnAnyTopic(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("memory", "durability=memory")
	o.setPolicy("replicated", "replicas=3")
	cancels := func(topic, id string, status int, want string) {
		t.Helper()
		o.answers(o.nodes[1].HTTP+"/cancel?field=/id&topic="+topic+"&id="+id, "", status, want)
	}
	finds := func(topic, id, want string) {
		t.Helper()
		o.answers(o.nodes[2].HTTP+"/find?field=/id&topic="+topic+"&id="+id, "", 200, want)
	}
	for _, topic := range []string{"plain", "memory", "replicated"} {
		o.run("channel", "create", topic+"/billing")
		o.run("channel", "create", topic+"/audit")
		o.post(0, "/pub?topic="+topic, `{"id":"runs"}`)
		worker, _ := o.takeJob(0, topic, "w", 60_000)
		var backlog []string
		for i := range 20 { // more than fit into memory
			backlog = append(backlog, fmt.Sprintf(`{"id":%d,"args":{"id":"inner"}}`, i))
		}
		o.post(0, "/mpub?topic="+topic, strings.Join(backlog, "\n"))
		o.post(2, "/pub?topic="+topic, `{"id":"17"}`)
		o.post(2, "/pub?defer=600000&topic="+topic, `{"id":"later"}`)

		finds(topic, "3", `"body":"{\"id\":3,`)
		for _, id := range []string{"3", "17", "later"} {
			cancels(topic, id, 200, `{"result":"cancelled","field":"/id"}`)
			cancels(topic, id, 200, `"unknown"`)
			finds(topic, id, `{"job":null,"field":"/id"}`)
		}
		cancels(topic, "inner", 200, `"unknown"`)
		cancels(topic, "runs", 200, `"running"`)
		if left := o.found("message", "list", topic+"/audit", "-n=0"); len(left) != 18 {
			t.Errorf("%s has %d messages left, want 18", topic, len(left))
		}
		worker.Close()
	}

	o.post(0, "/pub?topic=nochannel", `{"id":1}`)
	cancels("nochannel", "1", 200, `"cancelled"`)
	cancels("missing", "1", 200, `"unknown"`)
	o.says(1, "", "topic", "info", "missing")
	for _, field := range []string{"", "id", "topic", "body", "/a,/b"} {
		o.answers(o.nodes[0].HTTP+"/cancel?topic=plain&id=1&field="+field, "", 400, "INVALID_FIELD")
	}

	o.nodes[0].Crash()
	cancels("plain", "4", 503, "INCOMPLETE")
	o.answers(o.nodes[1].HTTP+"/find?field=/id&topic=plain&id=4", "", 503, "INCOMPLETE")
}
