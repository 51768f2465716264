package main

import (
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestNextTickIsShown(t *testing.T) {
	o := startOperator(t)
	o.run("policy", "change", "t", "schedule=CRON_TZ=Asia/Kolkata 30 2 * * *")
	o.await(0, `next tick +\S+T02:30:00\+05:30, in `, "topic", "info", "t")
	o.shows("/topics/t", `Next tick</dt><dd>in .* 21:00(:00)? UTC`)
	o.shows("/api/v1/topics/t", `"next_tick": ?"\S+T02:30:00\+05:30"`)
	o.serves(o.nodes[1].HTTP+"/metrics", `nsqmesh_topic_tick_late_seconds{topic="t"} 0\n`)
	o.says(0, "the schedule of t stays", "topic", "delete", "t")
}

// switchesEntry sends the form that switches an entry of the topic t, and checks the page that follows.
func (o operator) switchesEntry(entry, to, pattern string) {
	o.Helper()
	o.submits(0, "change-policy", "", pattern, "topic", "", "pattern", "t", "entry", entry, "switch", to, "back", "/topics/t")
}

func TestOwnerSeesAndSteersTheEntriesOfASchedule(t *testing.T) {
	const often, rare = `@every 1s {"job":"a;b"}`, `0 0 29 2 * {"job":"<i>"}`
	o := startOperator(t)
	o.says(1, "line 2: `@daily {` has a body that is no JSON object", "policy", "change", "t", "schedule=@hourly\n@daily {")
	o.says(0, "for `"+rare+"`, the next ticks are ", "policy", "change", "t", "replace=/job", "schedule="+often+"\n"+rare)
	o.await(0, `@every 1s +20\S+Z +20\S+Z +\{"job":"a;b"\}\n0 0 29 2 \* +\d+-02-29T00:00:00Z +none recorded +\{"job":"<i>"\}`, "topic", "info", "t")
	o.await(0, "no channel gets the scheduled ticks of the topic t", "status")
	o.says(0, "schedule = '''\n"+often+"\n"+rare+"\n'''\n", "export")
	o.shows(o.runNowLink(), `>\n\{&#34;at&#34;:&#34;20[^&]*Z&#34;,&#34;job&#34;:&#34;a;b&#34;\}</textarea>`)
	o.shows("/topics/t", `<code>\{&#34;job&#34;:&#34;&lt;i&gt;&#34;\}</code>`)

	o.run("channel", "create", "t/c")
	o.says(0, "note: the schedule of t goes on", "topic", "pause", "t")
	o.says(0, "note: the schedule of t goes on", "channel", "pause", "t/c")
	o.shows("/actions/pause-topic?topic=t", "the schedule of t goes on")

	confirmation := o.nodes[0].AdminHTTP + "/actions/change-policy?pattern=t&switch=off&entry=" + url.QueryEscape(often)
	if page := o.serves(confirmation, "Switch off"); strings.Contains(page, "Note: <") {
		t.Errorf("the confirmation has an empty note:\n%s", page)
	}
	o.switchesEntry(often, "off", "The entry is switched off")
	o.await(0, `@every 1s +off +20\S+Z +\{"job":"a;b"\}\n0 0 29 2 \* +20`, "topic", "info", "t")
	o.shows("/topics/t", ">Switch on<")
	o.shows("/actions/change-policy?pattern=t&switch=off&entry=@daily", "no longer has this entry")
}

func TestRunNowHasTheZoneOfAnEntryThatIsOff(t *testing.T) {
	o := startOperator(t)
	o.run("topic", "create", "t")
	o.run("policy", "change", "t", "schedule=off CRON_TZ=Asia/Kolkata 30 2 * * *")
	o.shows(o.runNowLink(), `&#43;05:30&#34;\}</textarea>`)
}

// runNowLink returns the address behind the first "Run now" of the topic t, and checks that it has no time.
func (o operator) runNowLink() string {
	o.Helper()
	page := o.serves(o.nodes[0].AdminHTTP+"/topics/t", ">Run now")
	link := html.UnescapeString(regexp.MustCompile(`href="([^"]*)"[^>]*>Run now`).FindStringSubmatch(page)[1])
	if strings.Contains(link, "%22at%22") {
		o.Errorf("each update of the page would replace the link %s", link)
	}
	return link
}

// A policy of the mesh would hide all later edits of the file.
func TestPageDoesNotSwitchAnEntryOfAConfigFile(t *testing.T) {
	nodes := servertest.StartMesh(t, 1, func(o *server.Options) {
		o.Policies = []policy.Rule{{Pattern: "t", Policy: policy.Policy{"schedule": "@daily; @hourly"}, Source: policy.File}}
	})
	o := operator{T: t, nodes: nodes}
	o.shows("/topics/t", ">Switch off<")
	o.switchesEntry("@daily", "off", `config files, so write &#34;off&#34; in front`)
	if listed := o.run("policy", "list"); strings.Contains(listed, "mesh") {
		t.Errorf("the policies are:\n%s", listed)
	}
	o.says(0, "this hides the schedule in the config file", "policy", "change", "t", "schedule=off @daily; @hourly")
}
