package sim

import (
	"strings"
	"sync"
	"testing"
	"time"
)

func TestPlansAreScripts(t *testing.T) {
	for seed := range uint64(500) {
		text := Plan(seed).String()
		if script, err := Parse(text); err != nil || script.String() != text || Plan(seed).String() != text {
			t.Fatalf("seed %d does not give one script that reads back: %v\n%s", seed, err, text)
		}
	}
}

func TestMistypedScriptsAreRefused(t *testing.T) {
	for _, text := range []string{"", "publish", "mesh\nmesh", "mesh\npublsh", "mesh nods=3", "mesh nodes=x", "mesh\nstop how=gently", "mesh\nwait for=3"} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestShrinkKeepsWhatMatters(t *testing.T) {
	script, err := Parse("mesh nodes=3 zones=2\nlook\npublish node=2 count=8 by=http\nwait for=1s\nlook\nstop node=2 how=kill\nheal")
	if err != nil {
		t.Fatal(err)
	}
	got := Shrink(script, func(s Script) bool {
		return strings.Contains(s.String(), "count=8") && strings.Contains(s.String(), "how=kill")
	})
	if want := "mesh\npublish node=2 count=8\nstop node=2 how=kill\n"; got.String() != want {
		t.Errorf("got\n%vwant\n%s", got, want)
	}
}

func TestAStoppedClockIsReported(t *testing.T) {
	long(t)
	stacks := inBubble(t, func() {
		var mu sync.Mutex
		mu.Lock()
		time.AfterFunc(time.Second, mu.Unlock)
		mu.Lock()
		defer mu.Unlock()
	})
	if !strings.Contains(stacks, "TestAStoppedClockIsReported") {
		t.Errorf("the waiting goroutine is not in %q", stacks)
	}
}
