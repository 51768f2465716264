package testkit

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// keepCache is set in the environment of the control run, which leaves the cache on.
const keepCache = "TESTKIT_KEEP_CACHE"

func TestMain(m *testing.M) {
	if os.Getenv(keepCache) == "" {
		DisableResultCache()
	}
	m.Run()
}

// DisableResultCache relies on a detail of the go command, which a new release of Go could change.
func TestDisabledCacheRepeatsNoResult(t *testing.T) {
	if testing.Short() {
		t.Skip("make check runs it")
	}
	secondRunIsCached := func(keep string) (cached bool) {
		for range 2 {
			// The pattern matches no test. It gives each kind of run its own entry in the cache.
			cmd := exec.Command("go", "test", "-vet=off", "-run=NoTest"+keep, ".")
			cmd.Env = append(cmd.Environ(), keepCache+"="+keep)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			cached = strings.Contains(string(out), "(cached)")
		}
		return cached
	}
	if !secondRunIsCached("1") {
		t.Skip("go test caches nothing here, as with GOFLAGS=-count=1")
	}
	if secondRunIsCached("") {
		t.Error("go test took the second result from its cache")
	}
}
