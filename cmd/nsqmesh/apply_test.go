package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const shopFile = `# The policies, topics and channels of a mesh, for nsqmesh apply.

[policy."orders*"]
dead-letter-topic = "failed"
key = "/customer"
max-attempts = 5

[policy."orders:mail"]
max-rate = "50/s"

[topic.orders]
channels = ["billing", "mail"]

[topic."orders.eu"]
channels = []

[end] # Keep this last: --prune refuses a file that may have been cut short.
`

// applies runs apply once with a file, and compares its status and output.
func (o operator) applies(text string, wantStatus int, pattern string, flags ...string) {
	o.Helper()
	status, out, errOut := o.try(append([]string{"apply", tempFile(o.T, text)}, flags...)...)
	if status != wantStatus || !regexp.MustCompile(pattern).MatchString(out+errOut) {
		o.Errorf("apply %v of\n%s\ngot status %d and\n%s%s\nwant %d and %s", flags, text, status, out, errOut, wantStatus, pattern)
	}
}

func (o operator) exports(want string) {
	o.Helper()
	if got := o.run("export"); got != want {
		o.Errorf("exported\n%s\nwant\n%s", got, want)
	}
}

func TestAFileComesBackAsItWasApplied(t *testing.T) {
	o := startOperator(t)
	empty := o.run("export")
	o.applies(shopFile, 3, `(?s)\+ policy orders\*: .*\+ channel orders/mail.*would make 6 changes`, "--preview")
	o.exports(empty)
	o.applies(shopFile, 0, "made 6 changes")
	o.run("policy", "change", "orders*", "home=node2")
	o.run("channel", "pause", "orders", "mail")
	stop := o.consume(0, "orders", "look#ephemeral", func(*nsq.Message) {})
	o.exports(shopFile)
	utf16 := "\xff\xfe" + strings.Join(strings.Split(shopFile, ""), "\x00") + "\x00"
	for _, text := range []string{shopFile, "\ufeff" + strings.ReplaceAll(shopFile, "\n", "\r\n"), utf16} {
		o.applies(text, 0, "^nothing to change", "--prune", "--preview")
	}
	stop()

	o.publish(2, "logs", "m", 1)
	o.nodes[2].Stop()
	o.await(1, `(?s)# INCOMPLETE: .*the export is incomplete: node node3 is down`, "export")
	o.applies("[topic.logs]\nchannels = ['a', 'b']", 0, "(?s)node3 is down.*made")
}

func TestApplyReturnsWhenStoredMessagesAreSafer(t *testing.T) {
	o := startOperator(t)
	o.run("policy", "change", "orders", "durability=disk")
	o.publish(0, "orders", "m", 3)
	o.applies("[policy.orders]\nreplicas = 3", 0, "made 1 change")
	if info := o.run("topic", "info", "orders", "-o", "json"); regexp.MustCompile(`"less_safe\w*": ?[1-9]|"move"`).MatchString(info) {
		t.Errorf("messages have yet to move: %s", info)
	}
}

func TestAListThatLooksMistypedIsTakenWithAWarning(t *testing.T) {
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t)}}
	for setting, warning := range map[string]string{
		"filter=/action=order;created": "reads semicolons",
		"filter=/city=New York":        "York is taken as a part of",
		"filter=/a=1 filter=/a=2":      "replaces filter=/a=1",
	} {
		status, _, errOut := o.try(append([]string{"policy", "change", "jobs:c"}, strings.Fields(setting)...)...)
		if status != 0 || !regexp.MustCompile("warning: .*"+warning).MatchString(errOut) {
			t.Errorf("%s: got status %d and %q", setting, status, errOut)
		}
	}
	const file = "[policy.people]\ndedupe = '/Last, First'"
	o.applies(file, 0, `(?s)made 1 change.*warning: people: dedupe: .* reads several fields as one`)
	o.applies(file, 0, "nothing to change\n$") // and no warning follows
}

func TestABadFileChangesNothing(t *testing.T) {
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t)}}
	o.applies(shopFile, 0, "made")
	const good = "[topic.new]\n[policy.new]\nretain = '1h'\n"
	for rest, want := range map[string]string{
		"[policy.a]\nretain = 'soon'":                                   ":5: .*retain",
		"[policy.a]\nreplicas = 3":                                      ":5: .*needs 3 nodes",
		"[policy.a]\nhome = 'node/1'":                                   ":5: .*home must be auto or off",
		"[policy.orders]\nrelay = false":                                ":4: .*relay=false cannot go with key",
		"[policy.failed]\nmax-attempts = 1\ndead-letter-topic='orders'": ":4: .*go round forever",
		"[topic.a]\nchannels = [\n'b c']":                               `:6: "b c" is no name`,
		"[topic.'a#ephemeral']":                                         ":4: .*only while it has consumers",
		"[policy.'a*']\nmax-topics = 1\n[topic.a1]\n[topic.a2]":         ":7: .*max-topics",
	} {
		o.applies(good+rest, 1, want)
	}
	for text, want := range map[string]string{"": "is empty", "[end]": "would remove everything", good: "cut short"} {
		o.applies(text, 1, want, "--prune")
	}
	o.exports(shopFile)
}

func TestOnlyPruneRemovesAndSaysWhatItDrops(t *testing.T) {
	o := startOperator(t)
	o.applies(shopFile, 0, "made")
	o.publish(1, "orders", "m", 7)
	o.publish(1, "failed", "m", 1)
	less := strings.NewReplacer(`, "mail"`, "", "key = \"/customer\"\n", "").Replace(shopFile)
	o.applies(less, 0, `(?s)removes policy orders\*: key.*removes channel orders/mail\nnothing to change`)
	o.applies(less, 3, `(?s)- channel orders/mail.*warning: [^\n]*7 .*order by key /customer ends`, "--prune", "--preview")
	o.applies(less, 0, "made 2 changes", "--prune")
	o.exports(strings.Replace(less, "[topic.orders]", "[topic.failed]\nchannels = []\n\n[topic.orders]", 1))
}

func TestPruneSparesWhatHasAConsumer(t *testing.T) {
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t)}}
	o.applies("[topic.orders]\nchannels = ['mail', 'unused']\n[topic.logs]\nchannels = ['archive']", 0, "made")
	defer o.consume(0, "orders", "mail", func(*nsq.Message) {})()
	defer o.consume(0, "logs", "archive", func(*nsq.Message) {})()
	const less = "[topic.orders]\n[end]"
	const spared = "topic logs is not pruned: it has 1 consumer\nnote: channel orders/mail is not pruned: it has 1 consumer\n"
	o.await(3, spared, "apply", tempFile(t, less), "--prune", "--preview")
	o.applies(less, 0, "^- channel orders/unused\nnote: "+spared+"made 1 change", "--prune")
	o.await(0, `"rollout":`, "mesh", "events", "delete-channel", "--json")
}

func TestPruneSparesMessagesWhileANodeIsDown(t *testing.T) {
	if testing.Short() {
		t.Skip("it restarts nodes")
	}
	t.Parallel()
	for name, downHasMessages := range map[string]bool{"it has stopped empty": false, "it has the messages": true} {
		t.Run(name, func(t *testing.T) {
			o := startOperator(t)
			const file = "[topic.listed]\n[end]"
			o.applies(file, 0, "made")
			o.post(0, "/topic/create?topic=unused", "")
			if downHasMessages {
				o.publish(2, "jobs", "job", 3)
			} else {
				o.publish(0, "jobs", "job", 3)
			}
			o.await(0, `jobs .* 3 `, "topic", "list")
			o.nodes[2].Stop()
			o.await(0, `node3 .*left`, "mesh")
			o.applies(file, 0, "(?s)^- topic unused\n.*topic jobs is not pruned: node3 is down.*made 1 change", "--prune")
			o.nodes[2].Restart()
			o.await(0, "^- topic jobs", "apply", tempFile(t, file), "--prune")
		})
	}
}

func TestWhatPruneSparesKeepsItsPolicies(t *testing.T) {
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t)}}
	o.applies(`[policy.'log*']
durability = 'disk'
key = '/host'
max-attempts = 3
dead-letter-topic = 'failed'
[policy.'orders:mail']
max-attempts = 2
[policy.orders]
max-depth = 9
[topic.failed]`, 0, "made")
	defer o.consume(0, "orders", "mail", func(*nsq.Message) {})()
	defer o.consume(0, "logs", "archive", func(*nsq.Message) {})()
	const less = "[topic.orders]\n[end]"
	o.await(3, `(?s)policy log\* is not pruned.*policy orders:mail is not`, "apply", tempFile(t, less), "--prune", "--preview")
	o.applies(less, 0, "(?s)^- policy orders: max-depth=9\nnote: .*made 1 change", "--prune")
	o.await(0, "durability +disk", "topic", "info", "logs")
}

func TestStatusNotesAHomeWithoutAReplica(t *testing.T) {
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t)}}
	o.applies("[policy.jobs]\nkey = '/tenant'\n[topic.jobs]", 0, "made")
	o.await(0, `\nnote: a crash of \S+ stops the topic jobs`, "status")
}

func TestApplyLosesNoMessageOnTheWay(t *testing.T) {
	o := startOperator(t)
	topics := map[string]string{"a.memory": "durability=memory", "a.fsync": "durability=fsync", "a.copies": "replicas=3"}
	file := "[policy.'a*']\nmessage-ttl = '1ms'\n[policy.'a.*']\nmessage-ttl = 0\n"
	for topic, setting := range topics {
		o.run("policy", "change", topic, setting)
		o.publish(0, topic, "m", 10)
		file += "[topic.'" + topic + "']\nchannels = ['x', 'y']\n"
	}
	o.publish(1, "aside", "m", 3)
	o.await(3, `\nwarning: aside: 3 messages older than message-ttl[^\n]*\nwould`, "apply", tempFile(t, file), "--preview")
	o.applies(file, 0, "made 8 changes")
	for topic := range topics {
		o.await(0, `(?s)\bx +10 .*\by +10 `, "channel", "list", topic)
	}
}

func TestATeamAppliesOnlyItsOwnTopics(t *testing.T) {
	users := filepath.Join(t.TempDir(), "users")
	_, token, errOut := nsqmesh("user", "create", "team", "--token", "--manage=orders*", "--consume=logs", "--file="+users)
	if token == "" {
		t.Fatal(errOut)
	}
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t, func(o *server.Options) { o.AuthFile, o.AuthClients = users, true })}}
	as := "--token-file=" + tempFile(t, token)
	const own = "[topic.orders]\nchannels = ['billing']\n"
	o.applies(own+"[topic.logs]", 1, ":3: topic logs: .*manage", as)
	o.applies(own+"[topic.secret]", 1, ":3: topic secret: ", as)
	o.applies(own+"[policy.orders]\nretain = '1h'", 1, ":3: policy orders: ", as)
	o.applies(own+"[end]", 1, "prune: ", as, "--prune")
	o.applies(own, 0, "made 2 changes", as)
	if status, out, errOut := o.try("export", as); status != 1 || out != "" || !strings.Contains(errOut, "view") {
		t.Errorf("export: status %d: %s%s", status, out, errOut)
	}
}

func TestANodeTakesUpThePoliciesOfItsFile(t *testing.T) {
	const options = "policy_reload_interval = '10ms'\n"
	file := tempFile(t, options+"[policy.a]\nmax-depth = 1")
	given, err := parseServe([]string{"--config", file}, nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t, func(o *server.Options) {
		o.Policies, o.ReadPolicies, o.PolicyReloadInterval = given.Policies, given.ReadPolicies, given.PolicyReloadInterval
	})}}
	o.publish(0, "a", "m", 1)
	for _, bad := range []string{"", options + "id = 5000", options + "[policy.a]\nmax-dpeth = 1"} {
		os.WriteFile(file, []byte(bad), 0o600)
		if _, err := given.ReadPolicies(); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
	o.await(1, "fails to reload its config file", "status")
	os.WriteFile(file, []byte(options+"[policy.a]\nmax-depth = 9"), 0o600)
	o.await(0, "a +file +max-depth=9", "policy", "list")
	testkit.Wait(t, "the topic to take more", func() bool { // a node lists a policy first, and then gives it to its topics
		resp, err := http.Post("http://"+o.nodes[0].HTTP+"/mpub?topic=a", "", strings.NewReader("1\n2\n3\n4\n5"))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
}

func TestAConfigFileIsCheckedAgainTogetherWithTheFlags(t *testing.T) {
	file := tempFile(t, "")
	given, err := parseServe([]string{"--config", file, "--node-id=1"}, nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	for text, starts := range map[string]bool{"": true, "id = 5000": true, "max_deflate_level = 99": false, "[": false} {
		os.WriteFile(file, []byte(text), 0o600)
		if _, err := given.ReadPolicies(); (err == nil) != starts {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func TestConfigCheckWantsAKeyForWeightsAndRates(t *testing.T) {
	for text, want := range map[string]string{
		"[policy.jobs]\nkey-rate = '1/s'":                                   "key-rate needs a key",
		"[policy.jobs]\nkey-weight = 'a:2'\n[policy.other]\nkey = '/k'":     "key-weight needs a key",
		"[policy.jobs]\nkey-weight = 'a:2'\nkey = 'topic'":                  "cannot go with key=topic",
		"[policy.'jobs:mail']\nkey-rate = '1/s'\n[policy.'j*']\nkey = '/k'": "",
	} {
		status, _, got := nsqmesh("config", "check", tempFile(t, text))
		if (status == 0) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: got status %d and %q, want %q", text, status, got, want)
		}
	}
}

func TestApplyNotesANewPatternThatMatchesNoTopic(t *testing.T) {
	o := operator{T: t, nodes: []*servertest.Node{servertest.Start(t)}}
	o.run("topic", "create", "logs")
	file := "[topic.orders]\n"
	for _, pattern := range []string{"log*", "orders:mail", "ordrs"} {
		file += "[policy.'" + pattern + "']\nmax-attempts = 5\n"
	}
	const want = "note: ordrs matches no topic yet (did you mean orders?)\n"
	if _, _, notes := o.try("apply", tempFile(t, file)); notes != want {
		t.Errorf("got %q, want %q", notes, want)
	}
}
