package commands

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestSeveralIDsShareOneSearch(t *testing.T) {
	const a, b, c = "000000000000000a", "000000000000000b", "000000000000000c"
	twoOfB := lettersOn("n", a, b, c)
	twoOfB.Messages[2].Letter.OriginalID = b
	for name, test := range map[string]struct {
		args     string
		searches []any
		taken    []string
	}{
		"all are found":         {"", []any{twoOfB}, []string{a, b, c}},
		"one is a job's":        {"--id=cart-17", []any{lettersOn("n", a, b), lettersOn("n", c)}, []string{a, b, c}},
		"the limit is for each": {"-n 1", []any{twoOfB, lettersOn("n", b)}, []string{a, b}},
		"one is missing":        {"", []any{lettersOn("n", a), api.Found{}}, nil},
		"another error":         {"--error=refused", []any{twoOfB, lettersOn("n", a)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			m := startMesh(t, map[string][]any{"find": append(test.searches, nil), "actions": {took(int64(len(test.taken)))}})
			args := strings.Fields("drop t --id=" + a + " --id=" + strings.ToUpper(b) + " " + test.args)
			start(t, DeadLetters(), silent, append(args, m.flag())...).wantSuccess(t, test.taken != nil)
			if test.taken == nil {
				m.want(t)
			} else {
				m.want(t, taking(admin.DropWaiting, "n", test.taken...))
			}
		})
	}
}

func TestFindSaysWhereItsTextGoes(t *testing.T) {
	for _, command := range []cli.Command{Find(), Peek()} {
		_, _, got := runLine(t, command, startMesh(t, nil), "t --text=x")
		if !strings.Contains(got, "message find TOPIC TEXT") || strings.Contains(got, "--next") {
			t.Errorf("%s: got %q", command.Name, got)
		}
	}
}
