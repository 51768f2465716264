package commands

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// lettersOn returns the result of a search for dead letters that wait on one node.
func lettersOn(node string, ids ...string) api.Found {
	return api.Found{Messages: cli.Map(ids, func(id string) api.FoundMessage {
		return api.FoundMessage{
			Topic: "dead", ID: id, Letter: &api.Letter{Topic: "t", Channel: "c"},
			Places: []api.Location{{Node: node, Channel: "kept", State: api.Waiting}, {Node: node, Channel: "e#ephemeral", State: api.Waiting}},
		}
	})}
}

func taking(kind admin.Kind, node string, ids ...string) string {
	return describeAction(admin.Action{Kind: kind, Topic: "dead", Channel: "kept", Nodes: []string{node}, IDs: ids})
}

func TestOnlyChosenLettersThatCanBeTakenAreTaken(t *testing.T) {
	asFound := func(*api.Found) {}
	noOrigin := func(f *api.Found) { f.Messages[1].Letter = nil }
	refused := func(f *api.Found) { f.Messages[1].Letter.Error = "mail 7: Refused" }
	for name, c := range map[string]struct {
		args     string
		change   func(*api.Found)
		taken    string
		succeeds bool
	}{
		"send back":             {"send-back t --all", asFound, "1 2", true},
		"in flight":             {"drop t --all", func(f *api.Found) { f.Messages[1].Places[0].State = api.InFlight }, "1", false},
		"several channels":      {"drop t --all", func(f *api.Found) { f.Messages[1].Places[1].Channel = "audit" }, "", false},
		"node is down":          {"drop t --all", func(f *api.Found) { f.Missing = []api.Unsearched{{Node: "b"}} }, "1 2", false},
		"unknown id":            {"drop t --id=3", func(f *api.Found) { f.Messages = nil }, "", false},
		"preview":               {"drop t --all --preview", asFound, "", true},
		"list":                  {"list t", asFound, "", true},
		"by error":              {"send-back t --error=Refused", refused, "2", true},
		"error in other case":   {"drop t --error=refused", refused, "", true},
		"error in any case":     {"drop t --error=REFUSED --ignore-case", refused, "2", true},
		"error of two lines":    {"drop t --error=a\nb", func(f *api.Found) { f.Messages[1].Letter.Error = `a\nb` }, "2", true},
		"error without origin":  {"drop t --error=a", noOrigin, "", true},
		"empty error":           {"drop t --all --error=", refused, "", false},
		"list by empty error":   {"list t --error=", refused, "", false},
		"drop of the newest":    {"drop t --all -n 1 --newest", asFound, "", false},
		"another list's cursor": {"list t --newest --next=more", asFound, "", false},
		"no choice":             {"drop t", asFound, "", false},
		"two choices":           {"drop t --all --text=x", asFound, "", false},
		"empty id":              {"drop t --id=", asFound, "", false},
		"empty text":            {"drop t --id=1 --text=", asFound, "", false},
		"empty topic":           {"drop  --all", asFound, "", false},
		"empty channel":         {"drop t --all --channel=", asFound, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			found, ids, args := lettersOn("a", "1", "2"), strings.Fields(c.taken), strings.Split(c.args, " ")
			c.change(&found)
			m := startMesh(t, map[string][]any{"find": {found}, "actions": {took(int64(len(ids)))}})
			start(t, DeadLetters(), silent, append(args, m.flag())...).wantSuccess(t, c.succeeds)
			var want []string
			if len(ids) > 0 {
				want = append(want, taking(map[string]admin.Kind{"drop": admin.DropWaiting, "send-back": admin.SendBack}[args[0]], "a", ids...))
			}
			m.want(t, want...)
		})
	}
}

func TestSendBackSucceedsOnlyIfItReachesEveryLetter(t *testing.T) {
	noQuorum, moved := failedWith(503, "NO_QUORUM"), lettersOn("b", "2", "3", "given up meanwhile")
	for name, c := range map[string]struct {
		results []any
		again   api.Found
		repeats int
		sent    int64
	}{
		"letters have moved":   {[]any{took(1), took(2)}, moved, 1, 3},
		"target refuses":       {[]any{failedWith(429, "TOPIC_FULL")}, moved, 0, 0},
		"search is incomplete": {[]any{noQuorum}, api.Found{Missing: []api.Unsearched{{Node: "a"}}}, 0, 0},
		"letters are gone":     {[]any{took(1)}, api.Found{}, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			firstPage := lettersOn("a", "1", "2")
			firstPage.Next = "more"
			m := startMesh(t, map[string][]any{"find": {firstPage, lettersOn("a", "2", "3"), c.again}, "actions": c.results})
			m.onVirtualTime(t, func(t *testing.T, mesh *cluster.Cluster) {
				flags := cli.NewFlags("dead-letter", func(*cli.Flags) cli.Run { return nil })
				tool := lettersTool{finder: finder{topic: "t"}, all: true, flags: flags, review: cli.NewReview(flags)}
				tool.queues = queuearg.New(flags)
				var out bytes.Buffer
				err := tool.sendBackOrDrop(t.Context(), mesh, "send-back", cli.Stdio{Out: &out, Err: io.Discard, JSON: true})
				var got lettersResult
				succeed(t, json.Unmarshal(out.Bytes(), &got))
				if got.Letters != c.sent || (err == nil) != (c.sent == 3) {
					t.Errorf("%d letters count as sent back, want %d; the error is %v", got.Letters, c.sent, err)
				}
			})
			repeats := slices.Repeat([]string{taking(admin.SendBack, "b", "2", "3")}, c.repeats)
			m.want(t, append([]string{taking(admin.SendBack, "a", "1", "2", "3")}, repeats...)...)
		})
	}
}

func TestLimitCountsOnlyTheLettersWithTheError(t *testing.T) {
	full := lettersOn("a", "1", "2", "3")
	full.Messages[1].Letter.Error, full.Messages[2].Letter.Error = "refused", "refused"
	shorter := api.Found{Messages: full.Messages[:2], Next: "more"}
	m := startMesh(t, map[string][]any{"find": {full, shorter}, "actions": {took(1)}})
	start(t, DeadLetters(), silent, "drop", "t", "--error=refused", "-n", "1", m.flag()).wantSuccess(t, true)
	m.want(t, taking(admin.DropWaiting, "a", "2"))
}

func TestCountOfErrorsSaysIfItIsIncomplete(t *testing.T) {
	for name, found := range map[string]api.Found{
		"complete": {}, "node is down": {Missing: []api.Unsearched{{Node: "b"}}}, "withheld": {Withheld: true}, "stopped": {Next: "more"},
		"only some topics": {Limited: true},
	} {
		found.Messages = lettersOn("a", "1", "2").Messages
		m := startMesh(t, map[string][]any{"find": {found}})
		var out bytes.Buffer
		start(t, DeadLetters(), cli.Stdio{Out: &out}, "errors", "-n", "2", "-o", "json", m.flag()).wantSuccess(t, found.Missing == nil)
		var got letterErrors
		succeed(t, json.Unmarshal(out.Bytes(), &got))
		if len(got.Rows) != 1 || got.Rows[0].Letters != 2 || got.Complete != (name == "complete") {
			t.Errorf("%s: got %s", name, &out)
		}
	}
}

// runLine runs a command against a fake mesh.
func runLine(t *testing.T, c cli.Command, m *fakeMesh, line string) (status int, out, errOut string) {
	var o, e locked.Buffer
	status = cli.RunTool(t.Context(), c.Name, c.Manual, c.Tool, append(strings.Fields(line), m.flag()), cli.Stdio{Out: &o, Err: &e})
	return status, o.String(), e.String()
}

func TestPreviewShowsWhatAnErrorMatches(t *testing.T) {
	found := lettersOn("a", "1", "2", "3")
	for i, text := range []string{"a1: got 400", "b400: got 503\x1b", "c1: timeout"} {
		found.Messages[i].Letter.Error = text
	}
	m := startMesh(t, map[string][]any{"find": {found}})
	for line, want := range map[string]bool{"drop t --error=400": true, "send-back t --error=400 -o json": true, "drop t --all": false} {
		_, out, errOut := runLine(t, DeadLetters(), m, line+" --preview")
		if strings.Contains(errOut, `got 503\x1b`) != want || strings.Contains(errOut, "timeout") || strings.Contains(out, "got") {
			t.Errorf("%s: printed %q and %q", line, out, errOut)
		}
	}
}

func TestCommandsWarnOfDropOldestWithoutAsking(t *testing.T) {
	rules := policy.Rules{{Pattern: "t", Policy: policy.Policy{"max-depth": "9", "when-full": "drop-oldest"}}}
	m := startMesh(t, map[string][]any{"find": {lettersOn("a", "1")}, "actions": {took(1)}, "policy": {map[string]any{"rules": rules}}})
	for _, c := range []struct {
		command  cli.Command
		line     string
		warnings int // a question would repeat the warning
	}{
		{DeadLetters(), "send-back t --all", 1},
		{DeadLetters(), "send-back t --all --preview", 1},
		{DeadLetters(), "drop t --all", 0},
		{Message(), "move dead/c t 0000000000000001", 1},
	} {
		status, out, errOut := runLine(t, c.command, m, c.line)
		if status != cli.ExitOK || strings.Count(errOut, "drop-oldest") != c.warnings || strings.Count(out, "\n") != 1 {
			t.Errorf("%s: ended with %d, and printed %q and %q", c.line, status, out, errOut)
		}
	}
}

func TestNewestListsTheLatestMatchesPageByPage(t *testing.T) {
	older, later := lettersOn("a", "id1", "id4", "id2"), lettersOn("b", "id3", "id4", "id5")
	for _, m := range slices.Concat(older.Messages, later.Messages[:2]) {
		m.Letter.Error = "refused"
	}
	older.Next, older.Missing = "more", []api.Unsearched{{Node: "c", Reason: "is down"}}
	ids, next := regexp.MustCompile(`id\d`), regexp.MustCompile(`--next=\S+`)
	for _, form := range []string{"", "-o json"} {
		var cursor string
		for _, want := range []string{"[id4 id3 id2]", "[id1]"} {
			m := startMesh(t, map[string][]any{"find": {older, later}})
			status, out, errOut := runLine(t, DeadLetters(), m, "list --newest -n 3 --error=refused "+form+" "+cursor)
			if got := fmt.Sprint(ids.FindAllString(out, -1)); got != want || status == cli.ExitOK || !strings.Contains(out+errOut, "c is down") {
				t.Errorf("%q: got %s, want %s and the absent node; it ended with %d: %s", form, got, want, status, errOut)
			}
			cursor = next.FindString(errOut)
		}
		if cursor != "" {
			t.Errorf("%q: the last page offers %s", form, cursor)
		}
	}
	m := startMesh(t, map[string][]any{"find": {older, nil}})
	if _, out, errOut := runLine(t, DeadLetters(), m, "list --newest -o json"); ids.MatchString(out) || next.MatchString(errOut) {
		t.Errorf("a search that broke off printed %q and %q", out, errOut)
	}
}

func TestLetterCommandsSayWhatTheyLeaveOutOrRisk(t *testing.T) {
	one, inTwoChannels := lettersOn("a", "1"), lettersOn("a", "1")
	inTwoChannels.Messages[0].Places[1].Channel = "audit"
	var varied api.Found
	for i := range errorsListed + 1 {
		varied.Messages = append(varied.Messages, api.FoundMessage{ID: fmt.Sprint(i), Topic: fmt.Sprint("dead", i)})
	}
	rules := policy.Rules{{Pattern: "t", Policy: policy.Policy{"replace": "body", "durability": "disk"}}}
	for _, c := range []struct {
		line     string
		found    any
		says     string
		succeeds bool
	}{
		{"errors --next=more", one, "the count is incomplete", true},
		{"errors", varied, "leaves out 1 letter", true},
		{"errors -o json", varied, `"complete":false`, true},
		{"errors", nil, "INTERNAL_ERROR", false},
		{"list", api.Found{Withheld: true}, admin.LettersWithheld, true},
		{"drop t --error=refused", one, "leaves out 1 letter without a known error", true},
		{"drop t --error=refused", nil, "INTERNAL_ERROR", false},
		{"drop t --all", inTwoChannels, "--channel=audit", false},
		{"drop t --all", one, "TOPIC_FULL", false},
		{"send-back t --all", one, api.SendBackRevives, false},
		{"send-back t --all --preview", one, api.SendBackRevives, true},
	} {
		m := startMesh(t, map[string][]any{
			"find": {c.found}, "actions": {failedWith(429, "TOPIC_FULL")}, "policy": {map[string]any{"rules": rules}},
		})
		status, out, errOut := runLine(t, DeadLetters(), m, c.line)
		if (status == cli.ExitOK) != c.succeeds || !strings.Contains(out+errOut, c.says) {
			t.Errorf("%s: ended with %d and printed %.200q and %q, want %q", c.line, status, out, errOut, c.says)
		}
	}
}

func TestShorterPageBeginsWhereTheFullOneDid(t *testing.T) {
	page := lettersOn("a", "1", "2")
	page.Messages[0].Letter.Error, page.Messages[1].Letter.Error, page.Next = "refused", "refused", "later"
	m := startMesh(t, map[string][]any{"find": {page, api.Found{Messages: page.Messages[:1]}}})
	var cursors transcript
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		cursors.add(req.URL.Query()["next"]...)
		m.ServeHTTP(w, req)
	}))
	defer front.Close()
	start(t, DeadLetters(), silent, "list", "--error=refused", "-n", "1", "--next=here", "--address="+front.URL).wantSuccess(t, true)
	cursors.want(t, "here", "here")
}

func TestLettersAtASharedAddressAreTakenByTheNameOfTheirNode(t *testing.T) {
	found := lettersOn("a", "1")
	found.Messages[0].Places[0].Address = "shared.invalid:4151"
	twin := api.Member{Name: "b", Status: "dead", BroadcastAddress: "shared.invalid", HTTPPort: 4151}
	m := startMesh(t, map[string][]any{"find": {found}, "actions": {took(1)}, "mesh": {api.Mesh{Members: []api.Member{twin}}}})
	start(t, DeadLetters(), silent, "drop", "t", "--all", m.flag()).wantSuccess(t, true)
	m.want(t, taking(admin.DropWaiting, "a", "1"))
}
