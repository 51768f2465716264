//go:build !seeded

package seeded

import "testing"

func TestFaultsAreOffWithoutBuildTag(t *testing.T) {
	for _, f := range Faults() {
		t.Setenv(Variable, string(f))
		for range 10 {
			if Sometimes(f, 1) {
				t.Errorf("Sometimes(%s) = true, want false", f)
			}
		}
	}
}
