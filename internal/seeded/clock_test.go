//go:build seeded && linux && amd64

package seeded

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// The test runs itself as a subprocess, because the clock is chosen when a program starts.
func TestSettingWallClockLeavesMonotonicClockAlone(t *testing.T) {
	if path := os.Getenv(ClockVariable); path != "" {
		setClock(t, path)
		return
	}
	path := filepath.Join(t.TempDir(), "clock")
	if err := os.WriteFile(path, make([]byte, 8), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0], "-test.run="+t.Name())
	cmd.Env = append(os.Environ(), ClockVariable+"="+path)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func setClock(t *testing.T, path string) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	begin := time.Now()
	for _, by := range []int64{0, 3600, -3600, 1, -1} {
		if _, err := f.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(by)), 0); err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		monotonic, wall := now.Sub(begin), now.Round(0).Sub(begin.Round(0))
		if ahead := wall - monotonic; (ahead - time.Duration(by)*time.Second).Abs() > 400*time.Millisecond {
			t.Errorf("the wall clock is %v ahead, want %d s", ahead, by)
		}
		if monotonic < 0 || monotonic > time.Minute {
			t.Errorf("the monotonic clock advanced by %v, want 0 to 1m", monotonic)
		}
	}
}
