//go:build unix

package files

import (
	"os"
	"testing"
)

func TestDirectoryOfAnotherUserIsRefused(t *testing.T) {
	own, foreign := t.TempDir(), "/"
	if os.Geteuid() == 0 {
		foreign = t.TempDir()
		if err := os.Chown(foreign, 65534, 65534); err != nil {
			t.Skip("root cannot give a directory away here: ", err)
		}
	}
	if err := CheckOwner(own); err != nil {
		t.Errorf("the user's own directory: %v", err)
	}
	if CheckOwner(foreign) == nil {
		t.Error("another user's directory is accepted")
	}
}
