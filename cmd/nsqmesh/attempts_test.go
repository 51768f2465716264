package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// takeJob connects a named worker to a node, and returns when it has one job of the channel billing.
func (o operator) takeJob(node int, topic, name string, timeoutMs int) (*testkit.Client, testkit.Message) {
	o.Helper()
	c := testkit.Dial(o, o.nodes[node].TCP)
	identity := fmt.Sprintf(`{"client_id":%q,"hostname":"rack","msg_timeout":%d}`, name, timeoutMs)
	c.Send("IDENTIFY\n", string(binary.BigEndian.AppendUint32(nil, uint32(len(identity)))), identity, "SUB "+topic+" billing\nRDY 1\n")
	c.Answer()
	c.Answer()
	job := c.Message()
	c.Send("RDY 0\n")
	return c, job
}

// attemptAt returns the pattern of the line for an attempt in billing.
func attemptAt(number int, worker, node, outcome string) string {
	return fmt.Sprintf(`attempt %d in billing at %s on rack \(127\.0\.0\.1:\d+\) via %s %s.*\n`, number, worker, node, outcome)
}

func TestSupportLearnsWhatBecameOfARelayedJob(t *testing.T) {
	t.Parallel()
	mesh := startOperator(t)
	for _, topic := range []string{"memory", "replicas"} {
		t.Run(topic, func(t *testing.T) {
			o := operator{t, mesh.nodes, mesh.dirs}
			o.setPolicy(topic, durabilities[topic]+" requeue-on-disconnect=true")
			o.publish(0, topic, "invoice", 1)
			hung, job := o.takeJob(1, topic, "mailer-1", 600_000)
			o.await(0, `in flight in billing on node. to mailer-1 on rack \S+ via node2 for \d`, "message", "list", topic)
			o.await(0, `(?m)^`+topic+` +billing +node2 .* \d\S*s +- +mailer-1 on rack +no$`, "consumer", "list", topic)

			o.run("message", "release", topic+"/billing", job.ID)
			// The release reaches the worker's node a moment later. Until then, that node would record a lost worker.
			o.await(0, `(?m)^`+topic+` +billing +node2 .* - +- +mailer-1 on rack +no$`, "consumer", "list", topic)
			hung.Close()
			crashing, _ := o.takeJob(2, topic, "mailer-2", 600_000)
			if listed := o.found("message", "list", topic); len(listed) != 1 || listed[0].Attempts != nil {
				t.Errorf("a list has %+v, want one job without its attempts", listed)
			}
			crashing.Close()
			healthy, _ := o.takeJob(0, topic, "mailer-3", 600_000)
			healthy.Send("FIN " + job.ID + "\n")

			story := "^" + attemptAt(1, "mailer-1", "node2", "was released by an operator") +
				attemptAt(2, "mailer-2", "node3", "lost its worker") + attemptAt(3, "mailer-3", "node1", "finished")
			o.await(1, story+"note: Failures and retries are on record since .*\n.*no message matches", "message", "find", topic, "--id="+job.ID)
			o.await(0, `(?m)^`+topic+` +billing +node1 .* - +\d\S*s +mailer-3 on rack +no$`, "consumer", "list", topic)
			o.await(0, `(?s)2 requeued.*mailer-2 on rack \S+ +`+job.ID+` +2 +timed out +the consumer disconnected`, "channel", "info", topic+"/billing")

			var answer struct {
				Items    []api.FoundMessage
				Attempts []api.Attempt
				Records  api.AttemptRecords
			}
			_, out, _ := o.try("message", "find", topic, job.ID, "-o", "json")
			if err := json.Unmarshal([]byte(out), &answer); err != nil || len(answer.Items) > 0 || len(answer.Attempts) != 3 || len(answer.Records.Nodes) != 3 {
				t.Errorf("got %s: %v", out, err)
			}
			if _, out, _ := o.try("message", "find", topic, job.ID, "--json"); out != "" {
				t.Errorf("scripts that read a message from each line get %s", out)
			}

			o.run("channel", "delete", topic+"/billing")
			o.await(1, "^note: Failures", "message", "find", topic, "--id="+job.ID)
		})
	}
}

func TestAJobWithoutARecordIsNotShownAsASuccess(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders", "retain=1h")
	o.postToAll("/topic/create?topic=orders")
	o.postToAll("/channel/create?topic=orders&channel=billing")
	o.postToAll("/channel/create?topic=orders&channel=audit")
	o.publish(1, "orders", "order", 1)
	o.run("channel", "empty", "orders/audit")
	worker, job := o.takeJob(1, "orders", "mailer", 600_000)
	worker.Send("FIN " + job.ID + "\n")
	history := attemptAt(1, "mailer", "node2", "finished") + "outcome unknown in audit: .*\n"
	o.await(0, "retained on node2\n"+history+"    order 00\n\nnote: .* First successes", "message", "find", "orders", "order 00")
	o.shows("/messages?topic=orders&id="+job.ID, "finished after .*<li>Outcome unknown in audit: ")
	o.await(1, "finished after .*\nnote: ", "message", "find", "orders", "--channel=billing", "--id="+job.ID)

	o.publish(1, "orders", "polled", 1)
	o.post(2, "/receive?topic=orders&channel=audit&wait=30s", "")
	o.await(0, `"over_http": ?true`, "message", "find", "orders", "polled", "-o", "json")
	if out := o.run("message", "find", "orders", "order 00", "-o", "json"); !json.Valid([]byte(out)) || !strings.Contains(out, "first_successes_since") {
		t.Errorf("got %s", out)
	}

	o.nodes[1].Stop()
	o.await(1, "node2 .*, so its records are missing", "message", "find", "orders", "--id="+job.ID)
	o.nodes[1].Restart()
	o.await(0, "retained on node2\noutcome unknown: no attempt is on record\n", "message", "find", "orders", "order 00")
}
