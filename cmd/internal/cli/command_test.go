package cli

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestACommandFailsIfItsOutputIsLost(t *testing.T) {
	print := func(std Stdio) int {
		fmt.Fprintln(std.Out, "the only copy of a secret")
		return ExitOK
	}
	var errOut bytes.Buffer
	if status := CheckOutput(Stdio{Out: fullDisk{}, Err: &errOut}, print); status != ExitFault || !strings.Contains(errOut.String(), "no space left") {
		t.Errorf("got status %d and %q, want 1 and the write error", status, errOut.String())
	}
	if status := CheckOutput(Stdio{Out: new(bytes.Buffer), Err: &errOut}, print); status != ExitOK {
		t.Errorf("got status %d, want 0", status)
	}
}
