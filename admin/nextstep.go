package admin

import (
	"cmp"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// afterAlert has the next step for each kind of alert. {topic}, {queue} and {node} stand for its subject, and {noun} for topic or channel.
var afterAlert = map[string]string{
	"raft":     "Start the missing voters; `nsqmesh raft status` names them.",
	"isolated": "Ask another node, and check the network of this one.",
	"clock":    "Correct the wrong clock, and check that NTP runs there.",
	"node":     "Start it again on its data directory, or mend its network; `nsqmesh node risk` says what is at stake.",
	"replicas": "Stop no further node; `nsqmesh journal status` says which replicas do not count.",
	"health":   "Free or replace its disk; its log names the file and the error.",
	"drain":    "Remove the cause, and run `nsqmesh node drain {node}` again.",
	"security": "Run `nsqmesh config check` with the options of that node.",
	"disk":     "Consume or empty its largest topics, which `nsqmesh node disk` names, or enlarge the disk.",
	"release":  "Upgrade that node to 0.4.0 or later.",

	Restoring:   "Wait for the restore, or run it again if it has stopped.",
	NoHome:      "Start the nodes that are down; `nsqmesh node risk` says what to do if they cannot return.",
	Refusing:    "`nsqmesh topic info {topic}` shows its state and its policy.",
	Handover:    "Remove what holds it up; `nsqmesh topic info {topic}` shows how far it is.",
	NotReady:    "Look at the logs of its consumers, which `nsqmesh topic info {topic}` names.",
	Unfinished:  "Look at the logs of its consumers, and at `nsqmesh message list {queue}`.",
	BusyKeys:    "`nsqmesh channel lag {topic}` names the messages that hold their keys up.",
	Behind:      "Add consumers, or raise their max-in-flight.",
	Throttled:   "Raise the limit if the consumers can take more; `nsqmesh policy list` shows it.",
	Paused:      "Run `nsqmesh {noun} unpause {queue}` when the pause may end.",
	Losing:      "Add consumers, or change the limit that `nsqmesh topic info {topic}` shows.",
	SharedIDs:   "Make publishers give each message an id of its own, or name another field in dedupe.",
	ShortWindow: "Change its policy, which `nsqmesh topic info {topic}` shows.",
	TimingOut:   "Make consumers touch slow messages, or lower their max-in-flight.",
	DeadLetters: "Read them with `nsqmesh message list {topic}`, mend the cause, and send them back.",
	NoConsumer:  "Start its consumers, or run `nsqmesh channel delete {queue}` if nobody needs it.",
	Deep:        "Add consumers, or raise alert-depth in its policy if that depth is normal.",
}

// afterRefusal is like afterAlert for each reason to refuse a publish.
var afterRefusal = map[api.Reason]string{
	api.RefusedFull:          "Add consumers, or raise the limit; `nsqmesh topic info {topic}` shows both.",
	api.RefusedDiskFull:      "Consume or empty the largest topics, which `nsqmesh node disk` names, or enlarge the disk.",
	api.RefusedDiskFailed:    "Check the disk; the node's log names the file and the error.",
	api.RefusedNoQuorum:      "Start the nodes that are down, or add as many as its replicas need; see `nsqmesh journal status`.",
	api.RefusedNoHome:        "Check the node that `nsqmesh topic info {topic}` names as its home.",
	api.RefusedDraining:      "Add a node that can take the messages, or cancel the drain.",
	api.RefusedUnknownTopic:  "Correct the name in the publisher, or create the topic.",
	api.RefusedTooManyTopics: "Delete topics that nobody needs, or raise max-topics.",
	api.RefusedMissingField:  "Make the publisher send the fields that `nsqmesh topic info {topic}` shows for key and dedupe.",
	api.RefusedInvalid:       "Look at the publisher's log, which has the exact error.",
	api.RefusedDenied:        "Check the publisher's token, its rights and its TLS settings.",
}

// withNextSteps returns a copy of some alerts in which each has its next step.
func withNextSteps(alerts []Alert) []Alert {
	list := make([]Alert, len(alerts))
	for i, a := range alerts {
		a.Next = a.nextStep()
		list[i] = a
	}
	return list
}

// nextStep returns the alert's own next step or that of its kind, with its subject filled in.
func (a *Alert) nextStep() string {
	noun, queue := "topic", a.Topic
	if a.Channel != "" {
		noun, queue = "channel", a.Topic+"/"+a.Channel
	}
	step := cmp.Or(a.Next, afterAlert[a.Kind])
	for _, fill := range [][2]string{{"{topic}", a.Topic}, {"{queue}", queue}, {"{noun}", noun}, {"{node}", a.Node}} {
		step = strings.ReplaceAll(step, fill[0], fill[1])
	}
	return step
}
