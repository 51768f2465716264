package commands

import (
	"errors"
	"io"
	"testing"
)

func TestAdmissionFailsOnlyIfNoNodeHasAccepted(t *testing.T) {
	denied, nodes := errors.New("E_UNAUTHORIZED"), []string{"a", "b"}
	for name, c := range map[string]struct {
		results  []error // of the nodes in turn
		refusals int
	}{
		"all refuse":               {[]error{denied, denied, denied}, 1},
		"one refuses, one is down": {[]error{denied, io.EOF}, 1},
		"all are down":             {[]error{io.EOF, io.EOF}, 0},
		"one has accepted before":  {[]error{denied, nil, denied, denied}, 0},
	} {
		refusals := 0
		a := &refusalDetector{nodes: nodes, refused: func(error) { refusals++ }}
		for i, err := range c.results {
			a.recordAttempt(nodes[i%len(nodes)], err)
		}
		if refusals != c.refusals {
			t.Errorf("%s: %d refusals, want %d", name, refusals, c.refusals)
		}
	}
}
