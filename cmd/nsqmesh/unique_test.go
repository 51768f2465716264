package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestSkipsOfUniqueAreShownAndNothingSpeaksOfReplace(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("t", "unique=/id key=/k")
	o.run("channel", "create", "t/a")
	o.post(0, "/pub?topic=t", `{"id":"scan","v":1}`)
	for _, node := range o.nodes { // one is the home, and the others forward
		resp, err := http.Post("http://"+node.HTTP+"/pub?topic=t", "", strings.NewReader(`{"id":"scan","v":2}`))
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.Header.Get("X-Nsqmesh-Duplicates") != "1" || resp.Header.Get("X-Nsqmesh-Other-Bodies") != "" {
			t.Errorf("got %s with %v, want one duplicate", resp.Status, resp.Header)
		}
		o.answers(node.HTTP+"/find?topic=t&id=scan", "", 200, `\"v\":1`)
	}
	o.await(0, `1 id in memory; [1-9] left out by unique, 0 cancelled`, "topic", "info", "t")
	o.shows("/topics/t", `Duplicates.*left out by unique`)
	o.shows("/messages?id=scan", `>Cancel</a>`)
	if page := o.serves(o.nodes[0].AdminHTTP+"/messages?id=scan", "scan"); strings.Contains(page, "Reschedule") {
		t.Error("the page offers to reschedule the job")
	}
	o.submits(0, "reschedule-job", o.job("scan").ID, "with unique cannot be rescheduled", "due", "1h")

	o.answers(o.nodes[0].HTTP+"/cancel?topic=t&id=scan&producer_epoch=a.1", "", 200, "cancelled")
	o.answers(o.nodes[1].HTTP+"/pub?topic=t&producer_epoch=a.0", `{"id":"scan"}`, 409, "GIVEN_UP")
	o.await(0, `1 cancelled`, "topic", "info", "t")
	if info := o.run("topic", "info", "t"); strings.Contains(info, "replace") {
		t.Errorf("topic info speaks of replace:\n%s", info)
	}
}
