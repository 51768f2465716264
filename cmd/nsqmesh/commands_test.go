package main

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/contexts"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// understood returns the command that a line names and the arguments of its tool.
func understood(line string) string {
	m, found := commandTable().Find(shellWords(line))
	if !found {
		return "no command"
	}
	return m.Name + ": " + strings.Join(slices.Concat(m.Options, []string{"--"}, m.Words), " ")
}

func TestLinesThatMeanTheSame(t *testing.T) {
	for line, others := range map[string][]string{
		"topic list --address=a -o=json": {"--address a -o json topic list", "topic --address a list -ojson", "--ADDRESS=a topic list -o json"},
		"pub --topic=tail":               {"--topic tail pub"},
		"pub t -m=--dry-run":             {"pub -m --dry-run t"},
		"policy delete t --preview":      {"--dry-run policy delete t", "policy delete t --dry_run"},
	} {
		for _, other := range others {
			if got, want := understood(other), understood(line); got != want || !strings.Contains(got, ": -") {
				t.Errorf("%s: got %q, want %q", other, got, want)
			}
		}
	}
}

func TestAnySpellingOfAChannel(t *testing.T) {
	o := startOperator(t)
	o.run("channel", "create", "t/c", "d")
	o.run("policy", "change", "t/c", "max-attempts=7")
	for _, tc := range []struct {
		line   string
		status int
		want   string
	}{
		{"channel unpause X", 0, `^unpaused channel c of t`},
		{"channel info X", 0, `channel t/c\n`},
		{"message move X c 18cb93d71ce69000", 1, `1 message not found in channel c of t`},
		{"policy change X filter=/a=b:c --preview", 0, `(?s)for t:c\n.*filter=/a=b:c`},
		{"policy unset X max-attempts --preview", 0, `(?s)for t:c\n.*after:  none`},
		{"policy delete X --preview", 0, `for t:c\n`},
		// An error shows which word a command takes for the channel.
		{"message list Y", 2, `no channel can have the name "c!"`},
		{"consumer list Y", 2, `no channel can have the name "c!"`},
		{"channel replay Y", 2, `no channel can have the name "c!"`},
		{"to-file Y", 2, `--channel is invalid: "c!"`},
		{"mirror Y", 2, `--channel is invalid: "c!"`},
		{"dead-letter drop X --channel=d", 2, `one channel at a time, not (c and d|d and c) `},
		{"stat X --channel=d", 2, `one channel at a time, not (c and d|d and c) `},
	} {
		for _, channel := range []string{"t c", "t/c", "t:c", "t --channel c", "--topic=t --channel=c", "--channel=t/c", "t --channel=t/c"} {
			o.await(tc.status, tc.want, strings.Fields(strings.NewReplacer("X", channel, "Y", channel+"!").Replace(tc.line))...)
		}
	}
	for _, channels := range []string{"t c d", "t/c t:d", "t/c d", "t --channel=c --channel=d"} {
		o.await(0, `channel c of t.*\n.*channel d of t`, strings.Fields("channel unpause "+channels)...)
	}
	o.post(0, "/pub?topic=t", "a/b")
	o.await(0, `^a/b\n`, "message", "find", "t/c", "a/b", "--raw")
	o.await(2, `would remove messages from t/c: add --consume`, "tail", "t/c", "-n1")
	o.await(0, `^a/b\n`, "tail", "t/c", "-n1", "--consume")
}

func TestDoubtfulChannelIsNotGuessed(t *testing.T) {
	o := startOperator(t)
	for line, want := range map[string]string{
		"channel delete t/c u/d":         "one topic at a time",
		"channel delete --channel=c":     "which topic",
		"channel delete t":               "usage: nsqmesh channel delete TOPIC CHANNEL",
		"message drop t/c --channel=d 1": "one channel at a time",
		"message move t/c u":             "usage: nsqmesh message move",
		"tail t/c u":                     "the same channel for all topics",
		"mirror --topic=t u":             "unknown arguments",
		"dead-letter drop t/ --all":      `no topic can have the name "t/"`,
		"dead-letter drop --all":         "usage: nsqmesh dead-letter drop TOPIC",
		"policy delete t retian":         "usage: nsqmesh policy delete PATTERN",
		"topic delete t/c":               `no topic can have the name "t/c"`,
	} {
		o.await(2, want, strings.Fields(line)...)
	}
	o.run("policy", "change", "t", "max-attempts=5")
	o.await(1, "unknown setting retian", "policy", "unset", "t", "retian", "max-attempts")
	o.await(1, "logs/monday", "pub", "t", "logs/monday")
	o.await(1, "nsqmesh pub t --message='hello world'", "pub", "t", "hello", "world")
	o.run("topic", "create", "orders")
	o.await(0, `note: ordrs matches no topic yet \(did you mean orders`, "policy", "set", "ordrs", "max-depth=5", "--preview")
	if _, _, notes := o.try("policy", "set", "ord*:c", "max-attempts=5"); notes != "" {
		t.Errorf("a pattern that matches got %q", notes)
	}
}

// shortSpellings are the nouns that the manual shows without a verb, each with its whole command.
var shortSpellings = [][2]string{
	{"policy", "policy list"}, {"mesh --check", "mesh info --check"}, {"backup f", "backup create f"}, {"backup -", "backup create -"},
}

func TestShortSpellingsRunTheSameTools(t *testing.T) {
	for _, s := range shortSpellings {
		if got, want := understood(s[0]), understood(s[1]); got != want || got == "no command" {
			t.Errorf("%s: got %q, want %q", s[0], got, want)
		}
		status, _, errOut := nsqmesh(strings.Fields(s[0] + " --json --colour")...)
		if status != 2 || !strings.HasPrefix(errOut, "nsqmesh "+strings.Fields(s[0])[0]) {
			t.Errorf("%s with a wrong option: got status %d and %q", s[0], status, errOut)
		}
	}
	for name := range strings.SplitSeq("serve,pub,tail,stat,to-file,to-http,mirror,bench,config,keyring,journal,raft,pre-stop,completion,version,"+
		"topic info,topic create,topic delete,topic pause,topic unpause,topic empty,channel create,channel delete,channel pause,channel unpause,"+
		"channel empty,policy list,policy set,policy change,policy unset,policy delete,mesh forget,backup verify,user set,user list", ",") {
		if got := understood(name); !strings.HasPrefix(got, name+":") {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestShapesOfJSON(t *testing.T) {
	o := startOperator(t)
	o.run("channel", "create", "t/c")
	o.await(0, `^\{"items":\[\]\}\n`, "message", "list", "t/c", "-o", "json")
	o.post(0, "/mpub?topic=t", "a\nb")
	o.await(0, `^(\{.*"body":"[ab]".*\}\n){2}$`, "message", "list", "t", "c", "--json")
	o.await(0, `^\[\{"topic":"t","channel":"c","waiting":2,`, "channel", "lag", "--output=json")
	o.await(1, `^nsqmesh message find: no message matches`, "message", "find", "t", "x", "--json")
	for line, want := range map[string]int{"message list t/c": 2, "message find t a": 1, "channel lag": 1, "dead-letter list": 0, "channel pause t:c": 1} {
		var result struct{ Items []map[string]any }
		out := o.run(strings.Fields("-o json " + line)...)
		if err := json.Unmarshal([]byte(out), &result); err != nil || result.Items == nil || len(result.Items) != want {
			t.Errorf("%s: got %s (%v), want %d items", line, out, err, want)
		}
	}
	o.await(1, `^\{"error":\{"code":"not_found"`, "message", "find", "t", "x", "-o", "json")
	o.await(1, `^\{"error":\{"code":"not_found"`, "message", "list", "x", "-o", "json")
	o.await(0, `^\{"go":.*"version":`, "version", "-o", "json")
	var mesh struct{ Members []any }
	if err := json.Unmarshal([]byte(o.run("mesh", "info", "-o", "json")), &mesh); len(mesh.Members) != 3 {
		t.Errorf("mesh info has %d members (%v)", len(mesh.Members), err)
	}
	for _, line := range []string{"topik", "topic", "topic list --colour", "channel pause t/c u/c"} {
		o.await(2, `^\{"error":\{"code":"usage","message":".+"\}\}\n$`, strings.Fields(line+" -o json")...)
	}
}

func TestListAndInfo(t *testing.T) {
	o := startOperator(t)
	o.run("channel", "create", "t/c", "d")
	o.await(0, `t/c +0 .*\nt/d +0 `, "channel", "list")
	o.await(0, `channel t/c\n`, "channel", "info", "t/c")
	o.run("policy", "change", "t/c", "max-attempts=7")
	o.post(0, "/mpub?topic=t", "a\nb")
	o.await(0, `t/c +2 .*\nt/d +2 `, "channel", "list")
	o.await(0, `(?s)\nc +2 .*no consumers.*max-attempts +7`, "channel", "info", "t", "c")
	o.await(0, `t:c .*max-attempts=7`, "policy", "info", "t/c")
	o.await(0, `(?s)node1 .*\nt +2 +4 `, "node", "info", "node1")
	for _, name := range []string{"t/d", "t:d", "t d", "t --channel=d"} {
		o.await(0, `^TOPIC.*\nt +d +2 .*\n$`, strings.Fields("channel lag "+name)...)
	}
	for _, line := range []string{"channel lag x", "channel lag t/x", "channel info t/x", "node info x"} {
		o.await(1, `^nsqmesh .*no (topic|channel|node) x`, strings.Fields(line)...)
	}
}

func TestContextReachesOnlyItsMesh(t *testing.T) {
	o, stranger := startOperator(t), servertest.Start(t)
	environ := []string{"HOME=" + t.TempDir()}
	for _, step := range [][2]string{
		{"context create a --address=" + o.nodes[1].HTTP, "saved"},
		{"--context a topic create orders", "created"},
		{"completion words -- --context a node info node2", "node2"},
		{"context use a", "is a"},
		{"node list", "node3"},
		{"node drain " + stranger.HTTP, "not in the mesh of the context"},
	} {
		var out strings.Builder
		run(strings.Fields(step[0]), cli.Stdio{Out: &out, Err: &out, Environ: environ})
		if !strings.Contains(out.String(), step[1]) {
			t.Fatalf("%s: got %q, want %q", step[0], &out, step[1])
		}
	}
}

func TestQuestionsCanNameTheMesh(t *testing.T) {
	var target string
	tool := contexts.With(func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(func(_ context.Context, _ *cluster.Cluster, _ []string, std cli.Stdio) error {
			target = std.Target
			return nil
		})
	})
	std := cli.Stdio{Out: io.Discard, Err: io.Discard, Environ: []string{"HOME=" + t.TempDir()}}
	for _, line := range []string{"create prod --address=a:1", "create test --address=b:1", "use prod"} {
		run(strings.Fields("context "+line), std)
	}
	for line, want := range map[string]string{
		"": "the context prod (a:1)", "--context=test": "the context test (b:1)", "--address=c:1": "the mesh at c:1",
	} {
		if (cli.Call{Tool: tool}).Run(t.Context(), strings.Fields(line), std); target != want {
			t.Errorf("%q: got %q, want %q", line, target, want)
		}
	}
}

// A verb that only a manual knows could not be run.
func TestTableAndManualsAgree(t *testing.T) {
	for _, c := range commandTable().Commands() {
		if c.Runs.Tool != nil && len(cli.UsageOf(c.Name, c.Runs.Manual)) == 0 {
			t.Errorf("%s has no usage line", c.Name)
		}
		if c.Runs.Name == c.Name {
			continue
		}
		for _, verb := range c.Runs.Usage.Next(nil) {
			if m, _ := commandTable().Find([]string{c.Runs.Name, verb}); m.Verb() != verb {
				t.Errorf("%s %s is not in the table", c.Runs.Name, verb)
			}
		}
	}
	_, help, _ := nsqmesh("policy", "-h")
	for _, s := range policy.Settings() {
		if offered := strings.Contains(help, " "+s.Name+"=<"); offered != (s.Name != policy.Restoring) {
			t.Errorf("policy -h offers %s: %v", s.Name, offered)
		}
	}
}

func TestSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"topcs": "mean topic", "peak": "mean message list?", "ls": "mean topic list or channel list?", "topic rm t": "mean topic delete?",
		"policy get t": "mean policy info?", "node forget n": "mean mesh forget?", "mesh frget n": "mean forget?", "dead-letter": "what to do? list, errors, send-back, drop",
		"topics": "mean topic list?", "drain n": "mean node drain?", "health": "mean node health?", "restore f": "mean backup restore?",
		"dead-letters list": "mean dead-letter list?", "user add u": "mean user create?",
		"topic create t --replicas=3": "policy change t replicas=3", "channel create t/c --max_attempts=5": "policy change t/c max-attempts=5",
		"policy change t* --replicas=3": "policy change 't*' replicas=3",
		"--address a":                   "is missing\n", "--top 3 topic list": "not defined: -top", "tail t --channel": "needs an argument",
	} {
		if status, _, errOut := nsqmesh(strings.Fields(line)...); status != 2 || !strings.Contains(errOut, want) {
			t.Errorf("%s: got status %d and %q, want %q", line, status, errOut, want)
		}
	}
}

func TestOverviewFitsAScreen(t *testing.T) {
	_, help, _ := nsqmesh("help")
	lines := strings.Split(help, "\n")
	if len(lines) > 36 || slices.ContainsFunc(lines, func(line string) bool { return len(line) > 80 }) {
		t.Errorf("the help is larger than 80 by 36:\n%s", help)
	}
}

func FuzzCommandLine(f *testing.F) {
	for _, s := range shortSpellings {
		f.Add(s[1] + " t/c --channel=c -o json -- -")
	}
	table := commandTable()
	f.Fuzz(func(t *testing.T, line string) {
		words := strings.Split(line, " ")
		if len(words) > 12 {
			return
		}
		partial := parsePartialLine(words)
		partial.expected()
		partial.queue()
		if table.Find(words); strings.Join(words, " ") != line {
			t.Errorf("reading %q has changed it", line)
		}
	})
}
