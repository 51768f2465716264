package server

import (
	"strings"
	"testing"
)

func TestRecoveryOfAJournalThatIsNotThereFails(t *testing.T) {
	n := startNode(t, nil)
	n.stop()
	if err := RecoverJournals(n.opts.DataPath, []string{"j"}); err == nil || !strings.Contains(err.Error(), "recover journal j") {
		t.Errorf("got %v", err)
	}
}
