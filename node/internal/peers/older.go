package peers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// A node forgets the documents of the others when it stops. If a member of an earlier release is down at its next start, nothing would say
// that this member ignores recent settings of policies. So the notes of such members are saved. A mesh without any has no file.

const (
	olderFile  = "nsqmesh.older" // a line for each member: its id and its abilities
	olderPause = time.Second     // between two looks at the members
)

// Older keeps the file of the members that lack some abilities.
type Older struct {
	peers  *Peers
	disk   files.Volume
	path   string
	wanted []string
	log    *slog.Logger
	saved  string
}

// NewOlder returns the keeper of the file in a data directory, for the members that lack one of the wanted abilities.
func NewOlder(p *Peers, disk files.Volume, dir string, wanted []string, log *slog.Logger) *Older {
	return &Older{peers: p, disk: disk, path: filepath.Join(dir, olderFile), wanted: wanted, log: log}
}

// Load gives the members that are only remembered their saved abilities. It comes before Run.
func (o *Older) Load() {
	b, err := o.disk.ReadFile(o.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.log.Warn("failed to read which nodes run an earlier release", "file", o.path, "err", err)
	}
	o.saved = string(b)
	for line := range strings.Lines(o.saved) {
		id, note, _ := strings.Cut(strings.TrimSpace(line), " ")
		o.peers.savedNotes.Store(id, note)
	}
}

// Run keeps the file up to date until ctx is done.
func (o *Older) Run(ctx context.Context) {
	for {
		changed := o.peers.registry.View().Changed()
		last := ctx.Err() != nil
		o.save()
		if last {
			return
		}
		select {
		case <-ctx.Done():
		case <-changed:
			sleep.For(ctx, olderPause)
		}
	}
}

func (o *Older) save() {
	var text strings.Builder
	for _, m := range o.peers.Members() {
		if !m.Self && slices.ContainsFunc(o.wanted, m.Lacks) {
			fmt.Fprintln(&text, m.ID, m.abilities)
		}
	}
	if text.String() == o.saved {
		return
	}
	o.saved = text.String()
	var err error
	if o.saved == "" {
		err = o.disk.Remove(o.path)
	} else {
		err = o.disk.Replace(o.path, []byte(o.saved))
	}
	if err != nil {
		o.log.Warn("failed to save which nodes run an earlier release", "file", o.path, "err", err)
	}
}
