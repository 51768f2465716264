package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

// atStake is a node with messages that a slip in a script could drop: waiting ones in orders/mail, and
// dead letters of orders/billing in the topic dead.
type atStake struct {
	operator
	ids []string // of those in orders/mail
}

func startAtStake(t *testing.T) atStake {
	if testing.Short() {
		t.Skip("it runs many commands")
	}
	var dir string
	n := servertest.Start(t, func(o *server.Options) { o.NodeName, dir = "node1", o.DataPath })
	o := atStake{operator: operator{t, []*servertest.Node{n}, []string{dir}}}
	o.run("policy", "change", "orders", "max-attempts=1", "dead-letter-topic=dead", "retain=1h")
	o.run("channel", "create", "orders", "mail", "billing")
	o.kill(0, "orders", 3)
	for _, m := range o.found("message", "list", "orders/mail") {
		o.ids = append(o.ids, m.ID)
	}
	return o
}

func (o atStake) wantAllKept() {
	o.Helper()
	if waiting, dead := o.found("message", "list", "orders/mail"), o.found("dead-letter", "list"); len(waiting) != 3 || len(dead) != 3 {
		o.Fatalf("%d messages and %d dead letters are left, want 3 of each", len(waiting), len(dead))
	}
}

// send posts a form, and returns the status with the body.
func (o atStake) send(address, target, body string) string {
	o.Helper()
	resp, err := http.Post("http://"+address+target, "application/x-www-form-urlencoded", strings.NewReader(body))
	if err != nil {
		o.Fatal(err)
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(answer))
}

// withEachEmpty returns a copy of the arguments for each $ in them, without the value that it precedes.
func withEachEmpty(line string) (all [][]string) {
	for i, c := range line {
		if c == '$' {
			end := i + strings.IndexAny(line[i:]+" ", " /:&")
			all = append(all, strings.Split(strings.ReplaceAll(line[:i]+line[end:], "$", ""), " "))
		}
	}
	return all
}

func TestDestructiveCommandsRefuseEachEmptyArgument(t *testing.T) {
	t.Parallel()
	o := startAtStake(t)
	lines := []string{
		"topic delete $orders $dead", "topic empty $orders $dead", "message cancel $orders $job", "message cancel --topic=$orders $job",
		"apply $FILE --prune", "backup restore $FILE --start-over", "backup restore BACKUP --topic=$orders --as=$copy",
		"node drain $node1 --grace=$1s --timeout=$1m", "mesh forget $node1", "raft remove $node1", "user delete $ann",
	}
	for _, queue := range []string{"$orders $mail", "$orders/$mail", "$orders:$mail", "--topic=$orders --channel=$mail"} {
		for _, line := range []string{
			"channel delete %s", "channel empty %s", "channel retry %s", "channel replay %s --from=$end",
			"message drop %s $ID", "message release %s $ID", "message move %s $aside $ID",
			"policy change %s message-ttl=1ms", "policy set %s message-ttl=1ms", "policy unset %s $max-attempts", "policy delete %s",
		} {
			lines = append(lines, fmt.Sprintf(line, queue))
		}
		for _, choice := range []string{"--all -n=$1", "--text=$order --from=$1h --until=$1s", "--id=$ID"} {
			rest := strings.Replace(queue, "mail", "billing", 1) + " " + choice
			lines = append(lines, "dead-letter drop "+rest, "dead-letter send-back "+rest)
		}
	}
	backup := filepath.Join(t.TempDir(), "backup")
	o.run("backup", "create", backup)
	wantRefused := func(lines ...string) {
		values := strings.NewReplacer("ID", o.ids[0], "BACKUP", backup, "DIR", o.dirs[0])
		for _, line := range lines {
			for _, args := range withEachEmpty(line) {
				for i := range args {
					args[i] = values.Replace(args[i])
				}
				if status, out, errOut := o.try(args...); status == 0 || strings.Contains(errOut, "not defined") {
					t.Errorf("%q ended with %d: %s%s", args, status, out, errOut)
				}
			}
		}
	}
	wantRefused(lines...)
	o.wantAllKept()

	o.nodes[0].Stop()
	wantRefused("journal discard --data-path=$DIR $own", "journal recover --data-path=$DIR $own", "mesh leave --data-path=$DIR",
		"raft discard --data-path=$DIR $catalog", "raft recover --data-path=$DIR")
	o.nodes[0].Restart()
	o.wantAllKept()
	o.await(0, "^dropped 3 dead letters", "dead-letter", "drop", "ord*", "--all")
}

func TestIDsMayComeFromLinesThatEndInCRLF(t *testing.T) {
	t.Parallel()
	o := startAtStake(t)
	o.run("policy", "change", "jobs", "replace=/id")
	o.post(0, "/pub?topic=jobs", `{"id":"cart"}`)
	o.run("message", "cancel", "jobs", "cart\r")
	o.run("message", "find", "orders", "--id="+o.ids[0]+"\r")
	o.await(2, "usage|message drop", "message", "drop", "orders/mail", "\r")
	o.await(2, "--id is empty", "dead-letter", "drop", "orders", "--id=\r")
	o.run("message", "drop", "orders/mail", o.ids[0]+"\r", o.ids[1]+"\r", "\r")
	o.run("dead-letter", "drop", "orders", "--id="+o.ids[0]+"\r")
	if waiting, dead := o.found("message", "list", "orders/mail"), o.found("dead-letter", "list"); len(waiting) != 1 || len(dead) != 2 {
		t.Errorf("%d messages and %d dead letters are left, want 1 and 2", len(waiting), len(dead))
	}
}

func TestDestructiveRoutesRefuseEachEmptyArgument(t *testing.T) {
	t.Parallel()
	o := startAtStake(t)
	const topic, channel = "?topic=$dead", "?topic=$orders&channel=$mail"
	id := "&id=$" + o.ids[0]
	chosen := id + "&origin=$orders"
	for address, targets := range map[string][]string{
		o.nodes[0].HTTP: {
			"/topic/delete" + topic, "/topic/empty" + topic, "/channel/delete" + channel, "/channel/empty" + channel,
			"/channel/replay" + channel + "&scope=$local&from=$end", "/channel/retry" + channel,
			"/topic/waiting/drop" + topic + chosen, "/topic/waiting/return" + topic + chosen, "/topic/waiting/move" + topic + chosen + "&to=$aside",
			"/channel/waiting/drop" + channel + chosen, "/channel/waiting/return" + channel + chosen,
			"/channel/waiting/move" + channel + chosen + "&to=$aside", "/channel/move" + channel + chosen + "&to=$aside&client=$worker",
			"/channel/requeue" + channel + id + "&client=$worker", "/channel/release" + channel + id,
			"/cancel" + topic + id, "/reschedule" + topic + id + "&defer=$1", "/client/disconnect?address=$worker", "/drain?wait=$1s&timeout=$1m",
		},
		o.nodes[0].LookupHTTP: {
			"/channel/delete" + channel, "/mesh/forget?node=$node1", "/raft/remove?server=$node1",
			"/policy/delete?pattern=$orders:$mail", "/policy/set?pattern=$orders:$mail", "/policy/change?pattern=$orders:$mail",
		},
		o.nodes[0].AdminHTTP: {"/actions/drop-waiting?topic=$orders&channel=mail&node=$node1" + id, "/actions/empty-channel" + channel + "&node=$node1"},
	} {
		for _, target := range targets {
			for _, slipped := range withEachEmpty(target) {
				if got := o.send(address, slipped[0], ""); got[0] != '4' && !strings.Contains(got, "Not done: ") {
					t.Errorf("%s answered %.200s", slipped[0], got)
				}
			}
		}
	}
	o.send(o.nodes[0].LookupHTTP, "/topic/delete?topic=", "") // an nsqlookupd accepts any name
	o.wantAllKept()
}

func TestChoiceThatWouldBeIgnoredIsRefused(t *testing.T) {
	t.Parallel()
	o := startAtStake(t)
	wantRefused := func(target, body string) {
		target, body = strings.ReplaceAll(target, "HEX", o.ids[0]), strings.ReplaceAll(body, "HEX", o.ids[0])
		if got := o.send(o.nodes[0].HTTP, target, body); !strings.HasPrefix(got, "400 ") {
			t.Errorf("%s with the body %q answered %s", target, body, got)
		}
	}
	const drop = `{"kind":"drop-waiting","topic":"orders","channel":"mail"`
	filters := []string{"max=1", "state=deferred", "text=a", "error=a", "from=1h", "until=1h", "node=other", "next=a", "channel=other"}
	inURL := []string{"ids=HEX", "id[]=HEX", "ids%5B0%5D=HEX", "ID=HEX", "id=HEX;HEX", "id=HEX,HEX", "id=HEX&ids=HEX"}
	for _, path := range []string{"/channel/waiting/drop", "/topic/waiting/drop", "/channel/waiting/move", "/topic/waiting/return", "/channel/move", "/channel/requeue"} {
		target := path + "?topic=orders&to=aside&"
		if strings.HasPrefix(path, "/channel/") {
			target += "channel=mail&"
		}
		for _, query := range slices.Concat(inURL, filters) {
			wantRefused(target+query, "")
		}
		for _, body := range []string{"id=HEX", "a=b&id%5B%5D=HEX", `{"ids":["HEX"]}`, `["HEX"]`, "HEX\n", "preview=true", "text=a", `{"max":1}`} {
			wantRefused(target, body)
		}
	}
	for _, query := range slices.Concat(inURL, filters, []string{"id=HEX", "origin=a"}) {
		wantRefused("/api/v1/actions?"+query, drop+"}")
	}
	for _, field := range []string{`"id":"HEX"`, `"ids":[]`, `"ids":[""]`, `"nodes":[""]`, `"preview":true`, `"kind":"requeue","client":""`} {
		wantRefused("/api/v1/actions", drop+","+field+"}")
	}
	for _, field := range []string{`"max":1`, `"state":["waiting","dead"]`, `"text":"a"`, `"from":"1h"`, `"node":"other"`, `"origin":"a"`} {
		wantRefused("/api/v1/actions", drop+","+field+"}")
	}
	o.wantAllKept()

	const unknown = "request_id=0123456789abcdef&idle=1&preview=false&timeout=5s&text="
	if got := o.send(o.nodes[0].HTTP, "/topic/waiting/drop?topic=dead&"+unknown, "reason=invalid+ids"); got != `200 {"messages":3}` {
		t.Errorf("a drop with other unknown arguments answered %s", got)
	}
	if got := o.send(o.nodes[0].HTTP, "/api/v1/actions?"+unknown, drop+`,"ids":null,"from":"","max":null,"state":"waiting","reason":"old"}`); !strings.Contains(got, "deleted 3") {
		t.Errorf("an action with other unknown arguments answered %s", got)
	}
}

func TestPreviewChangesNothingAtAnyOfOurOwnRoutes(t *testing.T) {
	t.Parallel()
	o := startAtStake(t)
	var description struct {
		Paths map[string]map[string]struct {
			Stock bool `json:"x-stock"`
		}
	}
	text, _ := os.ReadFile("../../admin/openapi.json")
	if err := json.Unmarshal(text, &description); err != nil {
		t.Fatal(err)
	}
	paths := []string{"/api/v1/via/nsqd/self/channel/waiting/drop", "/actions/drop-waiting", "/users"}
	for path, methods := range description.Paths {
		if op, isPost := methods["post"]; isPost && !op.Stock && !strings.Contains(path, "{") {
			paths = append(paths, path)
		}
	}
	previews := []string{
		"/channel/replay", "/channel/retry", "/policy/set", "/policy/change", "/policy/delete", "/policy/preview",
		"/definition/compare", "/api/v1/definition/plan", "/api/v1/actions/preview",
	}
	for _, path := range paths {
		refused := false
		for _, address := range []string{o.nodes[0].HTTP, o.nodes[0].LookupHTTP, o.nodes[0].AdminHTTP} {
			if address == o.nodes[0].AdminHTTP && slices.Contains(previews, path) {
				continue
			}
			got := o.send(address, path+"?topic=orders&channel=mail&to=aside&from=end&pattern=orders&wait=0s&preview=true", "")
			refused = refused || strings.Contains(got, "NO_PREVIEW")
			if got[0] == '2' && !slices.Contains(previews, path) {
				t.Errorf("%s answered %.200s", path, got)
			}
		}
		if refused == slices.Contains(previews, path) {
			t.Errorf("%s refuses a preview: %v", path, refused)
		}
	}
	o.wantAllKept()
	if got := o.send(o.nodes[0].HTTP, "/pub?topic=orders&preview=true", "x"); got != "200 OK" {
		t.Errorf("a route of stock NSQ answered %s", got)
	}
}
