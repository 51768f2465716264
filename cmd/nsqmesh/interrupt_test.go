package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestCommandsAndPagesInterruptARunningJob(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("t", "unique=/id")
	o.run("channel", "create", "t/c")
	post := func(target string) []byte {
		resp, err := http.Post("http://"+o.nodes[1].HTTP+target, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		answer, _ := io.ReadAll(resp.Body)
		return answer
	}
	for name, interrupt := range map[string]func(job, id string){
		"cancel": func(job, _ string) { o.says(0, "running", "message", "cancel", "t", job, "--interrupt") },
		"drop":   func(_, id string) { o.run("message", "drop", "t/c", id, "--interrupt") },
		"field": func(job, _ string) {
			o.answers(o.nodes[2].HTTP+"/cancel?topic=t&field=/id&interrupt=true&id="+job, "", 200, "running")
		},
		"page": func(_, id string) {
			o.shows("/actions/cancel-job?topic=t&id="+id, "interrupt it")
			o.submits(0, "cancel-job", id, "is interrupted", "interrupt", "1", "consent", "cancel-job")
		},
	} {
		o.post(0, "/pub?topic=t", fmt.Sprintf(`{"id":%q}`, name))
		var got struct{ Messages []api.ReceivedMessage }
		if answer := post("/receive?topic=t&channel=c&wait=30s"); json.Unmarshal(answer, &got) != nil || len(got.Messages) != 1 {
			t.Fatalf("%s: the poll got %s", name, answer)
		}
		job := got.Messages[0]
		isInterrupted := func() bool { return strings.Contains(string(post("/touch?receipt="+job.Receipt)), `"cancelled"`) }
		if isInterrupted() {
			t.Fatalf("%s: the job is interrupted from the start", name)
		}
		interrupt(name, job.ID)
		testkit.Wait(t, "the interruption by "+name, isInterrupted)
		post("/finish?receipt=" + job.Receipt)
	}
	o.says(2, "only for drop", "message", "release", "t/c", "0000000000000001", "--interrupt")
}
