package queue

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestLettersAreForgottenOldestFirst(t *testing.T) {
	path := filepath.Join(t.TempDir(), "letters")
	if err := os.WriteFile(path, []byte("0000000000000001 t c 1 2 3 1\n00000000000"), 0o600); err != nil { // cut off by a crash
		t.Fatal(err)
	}
	open := func() *letters {
		l := &letters{file: path, log: slog.New(slog.DiscardHandler), byID: map[message.ID]Letter{}}
		if err := l.load(); err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := open()
	l.add([]Letter{{ID: 2, Topic: "t", Channel: "c", Attempts: 5}})
	if l = open(); len(l.byID) != 2 || l.byID[2].Attempts != 5 || l.byID[1].Died != 3 {
		t.Fatalf("after a torn line the letters are %v", l.byID)
	}
	var many []Letter
	for id := range message.ID(2*lettersKept - 1) {
		many = append(many, Letter{ID: id + 3, Topic: "t", Channel: "c"})
	}
	l.add(many[:10])
	l.add(many[10:])
	for _, l := range []*letters{l, open()} {
		if _, kept := l.byID[lettersKept+2]; len(l.byID) != lettersKept || !kept {
			t.Errorf("%d are kept, the oldest of them: %t", len(l.byID), kept)
		}
	}
}
