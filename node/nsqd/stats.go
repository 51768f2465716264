package nsqd

import (
	"crypto/tls"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// ClientStats describes one connection. The client has a PubCount for each topic that it published to.
type ClientStats struct {
	api.Client

	// Topic and Channel name the subscription. They are empty before SUB.
	Topic, Channel string
}

func (c *conn) stats() ClientStats {
	c.mu.Lock()
	s, sub := c.info, c.consumer.sub
	for _, to := range c.published {
		if n := to.count.Load(); n > 0 {
			s.PubCounts = append(s.PubCounts, api.PubCount{Topic: to.name, Count: n})
		}
	}
	c.mu.Unlock()
	s.State = int(c.state.Load())
	if sub != nil {
		n := sub.Stats()
		s.ReadyCount, s.InFlight, s.Withheld = int64(n.Ready), int64(n.InFlight), n.Withheld
		s.OldestJobMs, s.UsualJobMs = n.OldestJobMs, n.UsualJobMs
		s.MessageCount, s.FinishCount, s.RequeueCount = int64(n.MessageCount), int64(n.FinishCount), int64(n.RequeueCount)
	}
	return s
}

// setTLS adds the TLS details of the connection. TLS 1.3 cipher suites get their names, where a stock nsqd shows "Unknown 4865".
func (s *ClientStats) setTLS(t tls.ConnectionState) {
	s.TLS = true
	s.CipherSuite = tls.CipherSuiteName(t.CipherSuite)
	s.TLSVersion = strings.ReplaceAll(tls.VersionName(t.Version), " ", "")
	s.ALPN = t.NegotiatedProtocol
	s.ALPNIsMutual = true
}
