package deadletter

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

func TestLettersAreForgottenOldestFirst(t *testing.T) {
	const kept = 100
	path := filepath.Join(t.TempDir(), "letters")
	if err := os.WriteFile(path, []byte("0000000000000001 t c 1 2 3 1\n00000000000"), 0o600); err != nil { // cut off by a crash
		t.Fatal(err)
	}
	open := func() *Record {
		l := NewRecord(nil, path, slog.New(slog.DiscardHandler))
		l.kept = kept
		if err := l.Load(); err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := open()
	l.Add([]Letter{{ID: 2, Topic: "t", Channel: "c", Attempts: 5, Original: 7}}, true)
	if l = open(); len(l.byID) != 2 || l.byID[2].Attempts != 5 || l.byID[2].Original != 7 || l.byID[1].Died != 3 {
		t.Fatalf("after a torn line the letters are %v", l.byID)
	}
	var many []Letter
	for id := range message.ID(2*kept - 1) {
		many = append(many, Letter{ID: id + 3, Topic: "t", Channel: "c"})
	}
	l.Add(many[:10], false)
	l.Add(many[10:], false)
	for _, l := range []*Record{l, open()} {
		if _, oldest := l.byID[kept+2]; len(l.byID) != kept || !oldest {
			t.Errorf("%d are kept, the oldest of them: %t", len(l.byID), oldest)
		}
	}
}

func FuzzLettersKeepTheirFormat(f *testing.F) {
	const stored = "18cb93d71ce69001 orders billing 5 1769846400000000000 1769846460000000000 2 18cb93d71ce69000\n"
	if got := Parse([]byte(stored)); len(got) != 1 || got[0].After != delivery.TimedOut || string(Format(got)) != stored {
		f.Fatalf("got %+v", got)
	}
	withTexts := stored[:len(stored)-1] + "\tpod-7 (10.0.0.7:5)\tno such account\n"
	if got := Parse([]byte(withTexts)); len(got) != 1 || got[0].Error != "no such account" || string(Format(got)) != withTexts {
		f.Fatalf("got %+v", got)
	}
	f.Add(stored + "x y\n" + withTexts)
	f.Fuzz(func(t *testing.T, text string) {
		all := Parse([]byte(text))
		if again := Parse(Format(all)); !slices.Equal(again, all) {
			t.Errorf("%+v are read back as %+v", all, again)
		}
	})
}

func TestAFloodInOneKindOfTopicDisplacesNoLetterOfTheOther(t *testing.T) {
	const kept = 100
	for _, floodsDefault := range []bool{true, false} {
		path := filepath.Join(t.TempDir(), "letters")
		l := NewRecord(nil, path, slog.New(slog.DiscardHandler))
		l.kept = kept
		l.Add([]Letter{{ID: 1, Topic: "orders", Channel: "c", InDefault: !floodsDefault}}, false)
		for id := range message.ID(5 * kept) {
			l.Add([]Letter{{ID: id + 2, Topic: "pings", Channel: "c", InDefault: floodsDefault}}, false)
		}
		reopened := NewRecord(nil, path, slog.New(slog.DiscardHandler))
		if err := reopened.Load(); err != nil {
			t.Fatal(err)
		}
		for _, l := range []*Record{l, reopened} {
			first := l.Get(1)
			if len(first) != 1 || first[0].InDefault == floodsDefault || len(l.byID) <= kept || len(l.byID) > kept+kept/4+1 {
				t.Errorf("flood of the default topic: %t; %d letters are kept, and the first is %v", floodsDefault, len(l.byID), first)
			}
		}
	}
}
