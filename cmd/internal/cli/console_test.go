package cli

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestConsoleKeepsProgressLineAtBottom(t *testing.T) {
	var b bytes.Buffer
	c := &Console{w: &b, Live: true}
	c.show("50%")
	c.Say("hello")
	c.show("")
	c.Say("end")
	if want := "50%\r\x1b[Khello\n50%\r\x1b[Kend\n"; b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestDevNullIsNotATerminal(t *testing.T) {
	f, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if IsTerminal(f) {
		t.Error("IsTerminal is true, want false")
	}
}

func TestJSONCannotSteerATerminal(t *testing.T) {
	var out strings.Builder
	if err := PrintJSON(&out, "\x1b[2J\u009b2J\x7fé"); err != nil || out.String() != `"\u001b[2J\u009b2J\u007fé"`+"\n" {
		t.Errorf("got %q and error %v", &out, err)
	}
}
