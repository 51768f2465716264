package admin

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

func TestNobodyIsAdvisedToStartANodeThatRefusesTheToken(t *testing.T) {
	for status, want := range map[int]string{http.StatusUnauthorized: "users file", http.StatusForbidden: "users file", 0: "Start it again"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(2, fakeStats(1))
			if f.nodes[1].fails = map[string]int{"/stats": status}; status == 0 {
				f.nodes[1].status = "dead"
			}
			alerts := filter(laterState(t, f.admin()).Alerts(), func(a Alert) bool { return a.Kind == "node" })
			if len(alerts) != 1 || !alerts[0].Grave || !strings.Contains(alerts[0].Next, want) {
				t.Errorf("for the status %d, got %+v, want %q", status, alerts, want)
			}
		})
	}
}

func TestRefusedCertificateOfEitherSideIsADenial(t *testing.T) {
	node := httptest.NewUnstartedServer(http.NotFoundHandler())
	node.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12} // 1.3 refuses only after the handshake
	node.Config.ErrorLog = log.New(io.Discard, "", 0)
	node.StartTLS()
	ask := func(client *http.Client) error {
		return caller{port: nodehttp.Port{Client: client, URL: node.URL}}.get(t.Context(), "/stats", nil)
	}
	for whose, client := range map[string]*http.Client{"the node's": {Transport: &http.Transport{}}, "the caller's": node.Client()} {
		if err := ask(client); !isDenied(err) {
			t.Errorf("if %s certificate is refused, got %v", whose, err)
		}
	}
	node.Close()
	if isDenied(errTimeout) || isDenied(io.EOF) {
		t.Error("a node that does not answer counts as running")
	}
}
