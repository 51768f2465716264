package admin

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestRenewalIsAdvisedOnlyWhereAnExpiryIsTheCause(t *testing.T) {
	links := api.Weakness{Kind: "expires", Option: "cluster-tls-ca", Grave: true}
	noQuorum := Alert{Kind: Refusing, Refuses: api.RefusedNoQuorum}
	expired := shortError(&tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.Expired}}).Error()
	const expiredAlert = tls.AlertError(45)
	for name, c := range map[string]struct {
		weakness api.Weakness
		status   string
		alert    Alert
		renews   bool
	}{
		"the node's certificate":               {alert: Alert{Kind: "node", Text: expired}, renews: true},
		"the caller's certificate":             {alert: Alert{Kind: "unchecked", Text: expiredAlert.Error()}, renews: true},
		"an error of a worker":                 {alert: Alert{Kind: Failing, Text: expired}},
		"a link":                               {links, "alive", Alert{Kind: linkProblem}, true},
		"a link before the expiry":             {api.Weakness{Kind: "expires", Option: "cluster-tls-ca"}, "alive", Alert{Kind: linkProblem}, false},
		"a link, and the web UI's certificate": {api.Weakness{Kind: "expires", Option: "admin-tls-cert", Grave: true}, "alive", Alert{Kind: linkProblem}, false},
		"a quorum of running nodes":            {links, "alive", noQuorum, true},
		"a quorum of dead nodes":               {links, "dead", noQuorum, false},
		"a dead node":                          {links, "dead", Alert{Kind: "node", Text: "is dead"}, false},
	} {
		s := &MeshState{weaknesses: []api.Weakness{c.weakness}, members: memberList{{NodeRow: NodeRow{Status: c.status}}}}
		alerts := []Alert{c.alert}
		if s.adviseRenewal(alerts); (alerts[0].Next == renewAdvice) != c.renews {
			t.Errorf("%s: the advice is %q", name, alerts[0].Next)
		}
	}
}
