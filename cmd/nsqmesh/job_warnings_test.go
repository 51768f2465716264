package main

import (
	"testing"

	"github.com/nsqio/go-nsq"
)

func TestCommandsSayWhatTheyDoToJobs(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("t", "replace=/id max-attempts=1 dead-letter-topic=dead")
	o.run("channel", "create", "t/c")

	o.post(0, "/pub?topic=t&defer=1800000", `{"id":"later"}`)
	o.await(0, "deferred in c", "message", "list", "t")
	id := o.found("message", "list", "t")[0].ID
	o.says(0, "warning: this ends the delay of 1 message", "message", "move", "t/c", "dead", id, "--preview")
	o.says(2, "name a topic and one id", "message", "cancel", "later")
	o.says(0, "cancelled\n", "message", "cancel", "--topic=t", "later")

	const revives = "warning: this runs each job even if it was cancelled"
	stop := o.consume(0, "t", "c", func(m *nsq.Message) { m.RequeueWithoutBackoff(0) })
	o.post(0, "/pub?topic=t", `{"id":"fails"}`)
	o.await(0, "^1 dead letter would be sent back\n"+revives, "dead-letter", "send-back", "t", "--all", "--preview")
	stop()
	o.says(0, revives, "dead-letter", "send-back", "t", "--all")

	o.says(0, "warning: t: dedupe=body skips", "policy", "change", "t", "dedupe=body", "--preview")
	o.setPolicy("t", "replace=/ID")
	o.publish(0, "t", "order", 20)
	o.await(1, "no recent body has an id for replace=/ID", "status", "--strict")
	o.says(0, "", "policy", "change", "t", "schedule=@yearly") // its ticks may be the jobs with ids
	o.await(0, "no recent body in the topic t has an id for replace=/ID", "status")
}

func TestDeadLetterCommandsMatchOnlyALettersOwnFields(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("t", "max-attempts=1 dead-letter-topic=dead")
	o.consume(0, "t", "c", func(m *nsq.Message) { m.RequeueWithoutBackoff(0) })
	o.post(0, "/pub?topic=t", `{"test": true}`)
	o.post(0, "/pub?topic=t", `{"test":false,"note":"{\"test\":true}"}`)
	o.await(0, "^2 dead letters would be dropped", "dead-letter", "drop", "dead", "--all", "--preview")

	o.says(0, "dropped 1 dead letter", "dead-letter", "drop", "dead", `--text="test":true`)
	o.says(0, `"test": false`, "message", "find", "dead", `"test":true`, "--state=dead")
}
