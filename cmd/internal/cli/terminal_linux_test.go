package cli

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
)

func TestOnlyTheCommandSteersATerminal(t *testing.T) {
	const body = "\x1b[31m\x1b]0;title\a\r\u202e\x9bü"
	command := func(std Stdio) int {
		for _, b := range []byte(body) {
			std.Out.Write([]byte{b})
		}
		fmt.Fprint(std.Err, "\x1b[31m")
		Steer(std.Out, "\x1b[K")
		fmt.Fprintln(std.Out, NewPaint(std.Out, nil).Good("\x1b[8m"))
		return ExitOK
	}
	person, screen := openTerminal(t)
	CheckOutput(Stdio{Out: screen, Err: screen}, command)
	want := `\x1b[31m\x1b]0;title\a\r\u202e\x9bü\x1b[31m` + "\x1b[K\x1b[32m" + `\x1b[8m` + "\x1b[0m\r\n"
	if got, _ := bufio.NewReader(person).ReadString('\n'); got != want {
		t.Errorf("a terminal got %q, want %q", got, want)
	}
	var pipe strings.Builder
	CheckOutput(Stdio{Out: &pipe, Err: &pipe}, command)
	if !strings.HasPrefix(pipe.String(), body) {
		t.Errorf("a pipe got %q", pipe.String())
	}
}
