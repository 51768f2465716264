package admin

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/admin/internal/audit"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

func openAudit(t *testing.T, file string) auditLog {
	t.Helper()
	l := newAuditLog(nil, file, slog.New(slog.DiscardHandler))
	if err := l.Load(); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestAuditLogSurvivesRestartsAndBrokenLines(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	l := openAudit(t, file)
	l.add(AuditEntry{Who: "anna"})
	l.add(AuditEntry{Who: "bert", Action: Action{IDs: []string{strings.Repeat("x", 100_000)}}}) // longer than a scanner's line
	f, err := os.OpenFile(file, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = f.WriteString(`{"format":1,"who":"cut of`); err != nil || f.Close() != nil {
		t.Fatal(err)
	}
	openAudit(t, file).add(AuditEntry{Who: "carl"})
	l = openAudit(t, file)
	for i := range 2 * audit.MaxEntries {
		if i == 0 && (len(l.All()) != 3 || l.All()[2].Who != "carl") {
			t.Fatalf("%d entries are left", len(l.All()))
		}
		l.add(AuditEntry{Who: "dora"})
	}
	text, _ := os.ReadFile(file)
	lines := bytes.Count(text, []byte("\n"))
	if l = openAudit(t, file); len(l.All()) != audit.MaxEntries || lines > 2*audit.MaxEntries || l.latest(1)[0].Who != "dora" {
		t.Errorf("%d entries from %d lines", len(l.All()), lines)
	}
}

func TestNewerAuditLogIsNotModified(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	text := []byte("{\"who\":\"anna\"}\n{\"format\":2,\"who\":{}}\n{\"format\":2}\n")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	l := openAudit(t, file)
	l.add(AuditEntry{Who: "bert"})
	if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, text) || len(l.All()) != 2 {
		t.Errorf("the file is %q, %v, with %d entries", b, err, len(l.All()))
	}
}

func TestBadSectorCostsOnlyTheEventsInIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &simdisk.BadDisk{System: files.OS{}}
		file := filepath.Join(t.TempDir(), "events")
		l := newAuditLog(disk, file, slog.New(slog.DiscardHandler))
		files.On(disk).Replace(file, encodeLines(make([]AuditEntry, 200)...))
		disk.Spoil(file, 0)
		if err := l.Load(); err != nil || len(l.All()) < 100 || len(l.All()) == 200 {
			t.Errorf("got %d of 200 events, %v", len(l.All()), err)
		}
	})
}

// latest returns up to n entries, the latest first.
func (l auditLog) latest(n int) (list []AuditEntry) {
	for e := range l.Backward {
		list = append(list, *e)
	}
	return list[:min(n, len(list))]
}
