package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

func wantPolicies(t *testing.T, r *Registry, want map[string]string) {
	t.Helper()
	if got := r.Policies.All(); !maps.Equal(got, want) {
		t.Errorf("policies are %v, want %v", got, want)
	}
}

func TestPolicy(t *testing.T) {
	first := map[string]string{"orders.*": "first"}
	for name, tc := range map[string]struct {
		happens func(t *testing.T, a, b, c *Registry)
		want    map[string]string
	}{
		"reaches a node through a third one": {func(t *testing.T, a, b, c *Registry) {
			a.Policies.Set("orders.*", "first")
			pull(t, b, a)
			b.mu.Lock()
			b.docs.remove(b.docs.all[a.ID()])
			b.commitAndUnlock()
			pull(t, c, b)
		}, first},
		"that is later wins, in any order of arrival": {func(t *testing.T, a, b, c *Registry) {
			a.Policies.Set("orders.*", "old")
			pull(t, b, a)
			b.Policies.Set("orders.*", "first")
			pull(t, c, b)
			pull(t, c, a)
		}, first},
		"that was removed does not come back from a node that missed the removal": {func(t *testing.T, a, b, c *Registry) {
			a.Policies.Set("orders.*", "first")
			pull(t, b, a)
			pull(t, c, a)
			b.Policies.Set("orders.*", "")
			pull(t, c, b)
			pull(t, c, a)
		}, map[string]string{}},
		"in the catalog reaches nodes without the catalog": {func(t *testing.T, a, b, c *Registry) {
			a.Policies.Set("orders.*", "old")
			a.Intents.Catalog().Apply(a.Intents.PolicyProposal("orders.*", "first"))
			pull(t, c, a)
		}, first},
		"in the catalog is in the snapshot": {func(t *testing.T, a, b, c *Registry) {
			a.Intents.Catalog().Apply(a.Intents.PolicyProposal("orders.*", "first"))
			var image bytes.Buffer
			if err := a.Intents.Catalog().Snapshot()(&image); err != nil {
				t.Fatal(err)
			}
			if err := c.Intents.Catalog().Restore(&image); err != nil {
				t.Fatal(err)
			}
		}, first},
		"with an invalid pattern is refused": {func(t *testing.T, a, b, c *Registry) {
			for _, pattern := range []string{"", "a/b", "a b", string(make([]byte, 65))} {
				if c.Policies.Set(pattern, "x") || c.Intents.PolicyProposal(pattern, "x") != nil {
					t.Errorf("took %q", pattern)
				}
			}
			if c.Policies.Set("t", string(make([]byte, MaxPolicy+1))) {
				t.Error("took a policy that is too long")
			}
		}, map[string]string{}},
	} {
		t.Run(name, func(t *testing.T) {
			a, b, c := newTest(1), newTest(2), newTest(3)
			tc.happens(t, a, b, c)
			wantPolicies(t, c, tc.want)
		})
	}
}

func TestPolicyVersionRisesOnlyWithAChange(t *testing.T) {
	a, b := newTest(1), newTest(2)
	for _, step := range []struct {
		name  string
		do    func()
		rises bool
	}{
		{"set", func() { a.Policies.Set("orders", "first") }, true},
		{"set elsewhere", func() { b.Policies.Set("other", "second") }, false},
		{"received", func() { pull(t, a, b) }, true},
		{"received again", func() { pull(t, b, a); pull(t, a, b) }, false},
		{"removed", func() { a.Policies.Set("orders", "") }, true},
	} {
		before := a.Policies.Version()
		step.do()
		if rose := a.Policies.Version() > before; rose != step.rises {
			t.Errorf("%s: the version rose is %t", step.name, rose)
		}
	}
}

func TestPolicyOutlivesARestart(t *testing.T) {
	o := Options{ID: id(1), Generation: 1, DataPath: t.TempDir(), Disk: new(testdisk.Disk)}
	r := New(o, nil)
	r.Policies.Set("*", "kept")
	r.Policies.Set("gone", "for now")
	r.Policies.Set("gone", "")
	if err := r.save(math.MaxInt64); err != nil {
		t.Fatal(err)
	}
	o.Generation = 2
	r = New(o, nil)
	if err := r.Load(); err != nil {
		t.Fatal(err)
	}
	wantPolicies(t, r, map[string]string{"*": "kept"})
	if v, known := r.Policies.latest["gone"]; !known || v.text != "" {
		t.Errorf("forgot that there is no policy any more: %v", v)
	}
}

func TestNoPolicyIsIgnoredAmongManyRemovedOnes(t *testing.T) {
	a, b := newTest(1), newTest(2)
	for i := range 10_000 {
		b.Policies.Set(fmt.Sprint("gone", i), "")
	}
	b.Policies.Changed()
	a.Policies.Set("gossiped", "x")
	pull(t, b, a)
	b.Intents.Catalog().Apply(b.Intents.PolicyProposal("agreed", "x"))
	b.Policies.Set("own", "x")
	want := map[string]string{"gossiped": "x", "agreed": "x", "own": "x"}
	wantPolicies(t, b, want)
	if changed, _ := b.Policies.Changed(); !maps.Equal(changed, want) {
		t.Errorf("%d policies have changed", len(changed))
	}
}

func TestChangesAmongManyPoliciesShareAWriteOfTheirCopy(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := New(Options{ID: id(1), Generation: 1, DataPath: dir, Disk: new(testdisk.Disk)}, nil)
		ctx, stop := context.WithCancel(t.Context())
		go r.Run(ctx)
		total := 0
		add := func(n int) {
			for range n {
				total++
				r.Policies.Set(fmt.Sprint("p", total), "x")
			}
			if err := r.Persist(); err != nil {
				t.Fatal(err)
			}
		}
		wantLag := func(when string, lag int) {
			t.Helper()
			synctest.Wait()
			saved, err := policiesIn(&r.store.stateFiles).Load(nil)
			if got := total - len(saved.Value.Entries); got != lag || err != nil {
				t.Errorf("%s the copy lacks %d policies, want %d: %v", when, got, lag, err)
			}
		}
		add(3 * copyShare)
		add(1)
		wantLag("after one change", 1)
		add(3)
		wantLag("after several", 0)
		add(1)
		time.Sleep(copyDelay + saveSoon)
		wantLag("after a while", 0)
		add(1)
		stop()
		wantLag("after a stop", 0)
	})
}

func TestLatestPolicySurvivesACrashWithADamagedStateFile(t *testing.T) {
	dir := t.TempDir()
	r := reopened(t, dir)
	for i := range 2 * copyShare {
		r.Policies.Set(fmt.Sprint("t", i), "old")
	}
	first := r.Persist()
	r.Policies.Set("t0", "new") // too little to write the copy again
	if err := errors.Join(first, r.Persist(), os.WriteFile(filepath.Join(dir, stateFile), []byte("junk"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if got := reopened(t, dir).Policies.All(); got["t0"] != "new" || len(got) != 2*copyShare {
		t.Errorf("got %d policies, and %q for the changed one", len(got), got["t0"])
	}
}
