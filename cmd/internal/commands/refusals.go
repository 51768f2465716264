package commands

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

const useCertifiedName = "use a name that is in the certificate, also as the node's --broadcast-address"

// remedies lists the permanent connection errors. They are matched by text, because the client has no types for most.
var remedies = []struct{ errorText, remedy string }{
	{"Auth Required", "give a token with --token-file, or --consumer-opt=auth_secret,SECRET for an nsqd that is no member"},
	{"E_AUTH_FAILED", "give a valid token with --token-file"},
	{"E_UNAUTHORIZED", "give a token that has this right with --token-file"},
	{"signed by unknown authority", "name its CA with --http-client-tls-root-ca-file"},
	{"certificate is valid for", useCertifiedName},
	{"IP SANs", useCertifiedName},
	{"certificate required", "give --http-client-tls-cert and --http-client-tls-key"},
	{nodehttp.ErrPlainToken.Error(), "or give the nodes a certificate"},
	{"TLS required", "give a token, or --consumer-opt=tls_v1,true"},
}

// withRemedy adds advice to a permanent connection error. It returns nil for an error that may be temporary.
func withRemedy(err error) error {
	for _, r := range remedies {
		if strings.Contains(err.Error(), r.errorText) {
			return fmt.Errorf("%w (%s)", err, r.remedy)
		}
	}
	return nil
}

// refusalDetector watches the first attempts to subscribe to a topic, to notice if no node will let the tool in. One
// refusal is not enough, because a stock nsqd among the nodes may have other users.
type refusalDetector struct {
	refused func(error) // is called once, if all nodes have failed and one has refused

	mu      sync.Mutex
	nodes   []string
	failed  []string
	refusal error
	decided bool
}

// expect sets the nodes that the consumer will dial. A refusal is reported only once all of them have failed.
func (a *refusalDetector) expect(nodes []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nodes = nodes
}

// recordAttempt records the result of subscribing at a node. If all nodes have failed, and one with a permanent error
// such as a bad login, it calls a.refused once. After any success it reports nothing.
func (a *refusalDetector) recordAttempt(node string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil || a.decided {
		a.decided = true
		return
	}
	a.failed = unique(append(a.failed, node))
	if refusal := withRemedy(err); refusal != nil {
		a.refusal = fmt.Errorf("subscribe at %s: %w", node, refusal)
	}
	untried := slices.ContainsFunc(a.nodes, func(other string) bool { return !slices.Contains(a.failed, other) })
	if a.refusal != nil && !untried {
		a.decided = true
		a.refused(a.refusal)
	}
}
