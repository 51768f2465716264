package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Review stands between a command and its change: it shows the plan, and asks a person if something is lost.
type Review struct {
	*Consent
	Preview bool
}

// NewReview declares --yes and --preview.
func NewReview(f *Flags) *Review {
	r := &Review{Consent: NewConsent(f)}
	f.Add(&r.Preview, "preview", "change nothing, only show what would be lost")
	return r
}

// Approve reports whether the command may make its change, after showing what would be lost. It calls plan to find that
// out only for --preview or at a terminal; scripts go ahead at once.
func (r *Review) Approve(ctx context.Context, std Stdio, question string, plan func() (api.Plan, error)) (bool, error) {
	if !r.Preview && !IsTerminal(std.Err) {
		return true, nil
	}
	p, err := plan()
	switch {
	case err != nil && r.Preview:
		return false, err
	case err != nil: // a repair must remain possible when much is broken
		p.Doubts = append(p.Doubts, "it is not known what this takes away: "+HideSecrets(err.Error()))
	}
	return r.Decide(ctx, std, question, p)
}

// Decide reports whether the command may make a change whose losses are listed in p. With --preview it prints them and
// returns false. Otherwise it prints the warnings, and asks if there is a terminal.
func (r *Review) Decide(ctx context.Context, std Stdio, question string, p api.Plan) (bool, error) {
	if !r.Preview {
		err := r.Ask(ctx, std, question, p.Warnings())
		return err == nil, err
	}
	return false, std.Show(map[string]any{"preview": true, "plan": p}, func(std Stdio) {
		if len(p.Warnings()) == 0 {
			fmt.Fprintln(std.Out, "nothing would be lost")
		}
		PrintLines(std.Out, "warning: ", p.Warnings())
		PrintLines(std.Out, "note: ", p.Notes)
	})
}

// NotePreview wraps a command so that, after a successful --preview, it says that nothing was changed.
func NotePreview(f *Flags, run Run) Run {
	return func(ctx context.Context, words []string, std Stdio) error {
		err := run(ctx, words, std)
		option := LookupFlag(f.FlagSet, "preview")
		previewed := option != nil && option.Value.String() == "true" && (err == nil || errors.Is(err, ErrWouldChange))
		if previewed && !std.JSON {
			fmt.Fprintln(std.Err, "this is a preview: nothing was changed")
		}
		return err
	}
}
