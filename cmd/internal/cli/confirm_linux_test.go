package cli

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// openTerminal returns both ends of a new pseudo-terminal.
func openTerminal(t *testing.T) (keyboard, terminal *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no pseudo-terminals: ", err)
	}
	t.Cleanup(func() { keyboard.Close() })
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err = errors.Join(err, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)); err == nil {
		terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { terminal.Close() })
	return keyboard, terminal
}

func TestOnlyAPersonIsAsked(t *testing.T) {
	warnings := []string{"5 messages will be removed"}
	for name, tc := range map[string]struct {
		consent  *Consent
		warnings []string
		typed    string
		want     error
	}{
		"yes":            {&Consent{}, warnings, "Y\n", nil},
		"no":             {&Consent{}, warnings, "n\n", ErrDeclined},
		"only return":    {&Consent{}, warnings, "\n", ErrDeclined},
		"yes in advance": {&Consent{yes: true}, warnings, "n\n", nil},
		"no warnings":    {&Consent{}, nil, "n\n", nil},
	} {
		keyboard, terminal := openTerminal(t)
		fmt.Fprint(keyboard, tc.typed)
		if err := tc.consent.Ask(t.Context(), Stdio{In: terminal, Err: terminal}, "Go on?", tc.warnings); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
	var said strings.Builder
	err := new(Consent).Ask(t.Context(), Stdio{In: strings.NewReader("n\n"), Err: &said}, "Go on?", warnings)
	if err != nil || said.String() != "warning: 5 messages will be removed\n" {
		t.Errorf("a script got %v and %q, want only the warning", err, said.String())
	}
}

func TestAChangeWaitsForAnAnswerOnlyIfSomethingMayBeLost(t *testing.T) {
	loss := api.Plan{Drops: []api.Drop{{Topic: "orders", Messages: 5}}}
	for name, tc := range map[string]struct {
		plan            api.Plan
		err             error
		script, preview bool
		approved        bool
	}{
		"a loss":             {plan: loss},
		"an uncounted node":  {plan: api.Plan{Uncounted: []string{"n2"}}},
		"no plan":            {err: errors.New("no answer")},
		"only a note":        {plan: api.Plan{Notes: []string{"the channels keep theirs"}}, approved: true},
		"a script":           {plan: loss, script: true, approved: true},
		"a script's preview": {script: true, preview: true},
	} {
		keyboard, terminal := openTerminal(t)
		fmt.Fprint(keyboard, "n\n")
		std := Stdio{In: terminal, Out: terminal, Err: terminal}
		if tc.script {
			std.In = strings.NewReader("")
		}
		review := Review{&Consent{}, tc.preview}
		approved, err := review.Approve(t.Context(), std, "Go on?", func() (api.Plan, error) { return tc.plan, tc.err })
		if approved != tc.approved || (err == nil) != (approved || tc.preview) {
			t.Errorf("%s: got %v, %v", name, approved, err)
		}
	}
}

func TestAPersonIsAskedBehindAPipeOnlyIfThatHoldsData(t *testing.T) {
	keyboard, terminal := openTerminal(t)
	defer func(path string) { controllingTerminal = path }(controllingTerminal)
	controllingTerminal = terminal.Name()
	pipe, data, _ := os.Pipe()
	defer pipe.Close()
	fmt.Fprint(data, "y\n")
	data.Close()
	fmt.Fprint(keyboard, "n\n")
	std, consent := Stdio{In: pipe, Err: terminal, Target: "the context prod"}, &Consent{InputIsData: true}
	if err := consent.Ask(t.Context(), std, "Delete it?", []string{"all is lost"}); !errors.Is(err, ErrDeclined) {
		t.Fatalf("got %v, want the answer of the terminal", err)
	}
	if shown, _ := bufio.NewReader(keyboard).ReadString('?'); !strings.HasSuffix(shown, "Delete it in the context prod?") {
		t.Errorf("the terminal shows %q", shown)
	}
	null, _ := os.Open(os.DevNull)
	defer null.Close()
	if new(Consent).Asks(std) || consent.Asks(Stdio{In: pipe, Err: null}) {
		t.Error("a script is asked")
	}
	if controllingTerminal = t.TempDir() + "/none"; consent.Asks(std) {
		t.Error("a process without a controlling terminal is asked")
	}
}
