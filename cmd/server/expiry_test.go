package server

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestCommandAdvisesToRenewAnExpiredCertificate(t *testing.T) {
	t.Parallel()
	users, ca := filepath.Join(t.TempDir(), "users"), certtest.New(t)
	root := addAdmin(t, users, "root")
	start := func(name string, seeds ...string) Addresses {
		return startNode(t, func(o *Options) {
			o.TLSCert, o.TLSKey = ca.Issue(name)
			o.NodeName, o.GossipSeeds, o.AuthFile = name, seeds, users
			o.TLSRootCAFile, o.TLSRequired = ca.File, TLSRequiredEverywhere
		}).Addresses()
	}
	good := start("good")
	ca.Until = time.Now().Add(-time.Hour)
	expired := start("expired", good.Gossip)
	statusAt := func(address string) (o admin.Overview, err error) {
		mesh, config := commandAt(t, address, root), nsq.NewConfig()
		noError(t, config.Set("tls_root_ca_file", ca.File))
		mesh.API.LogIn(config)
		err = mesh.View(t.Context(), "/overview", nil, &o)
		return o, err
	}
	testkit.Retry(t, func() error {
		o, err := statusAt(good.HTTP)
		for _, kind := range []string{"node", "security"} {
			if !slices.ContainsFunc(o.Alerts, func(a admin.Alert) bool { return a.Kind == kind && strings.HasPrefix(a.Next, "Replace the files") }) {
				return fmt.Errorf("no alert of the kind %s has the advice: %v, %v", kind, o.Alerts, err)
			}
		}
		return nil
	})
	if _, err := statusAt(expired.HTTP); !strings.Contains(fmt.Sprint(err), "replace the files") {
		t.Errorf("at the node itself: %v", err)
	}
}
