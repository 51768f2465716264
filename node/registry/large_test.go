package registry

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

// A node that joins gets the document of another one however large it is.
func TestADocumentOfManyMegabytesArrives(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	synctest.Test(t, func(t *testing.T) {
		net := simnet.New(1)
		a := startRegistry(t, net, 1, 1)
		many := map[string]Topic{}
		var channels []string
		for i := range 20 {
			channels = append(channels, fmt.Sprintf("%s%02d", strings.Repeat("c", 62), i))
		}
		for i := range 6500 {
			many[fmt.Sprintf("%s%04d", strings.Repeat("t", 60), i)] = with(channels...)
		}
		a.SetTopics(many)
		b := startRegistry(t, net, 2, 2)
		defer func() {
			a.stop()
			b.stop()
			time.Sleep(time.Minute) // memberlist does not wait for its goroutines
		}()
		time.Sleep(5 * time.Second)
		if a.Hash() != b.Hash() || len(b.Lookups.View().Topics()) != len(many) {
			t.Errorf("%d of %d topics arrived", len(b.Lookups.View().Topics()), len(many))
		}
	})
}
