package cli

import (
	"context"
	"io"
	"strings"
	"testing"
)

func TestAPreviewSaysThatNothingWasChanged(t *testing.T) {
	command := ToolCommand("x", "", "", func(f *Flags) Run {
		NewReview(f)
		return NotePreview(f, func(context.Context, []string, Stdio) error { return nil })
	})
	for line, want := range map[string]bool{"--preview": true, "--dry-run": true, "--preview=false": false, "--preview --json": false, "": false} {
		var said strings.Builder
		command.Run(strings.Fields(line), Stdio{Out: io.Discard, Err: &said})
		if strings.Contains(said.String(), "nothing was changed") != want {
			t.Errorf("%q: got %q", line, &said)
		}
	}
}
