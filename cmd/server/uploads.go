package server

import (
	"net/http"

	"github.com/nsqmesh/nsqmesh/cmd/internal/metrics"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/node"
)

// largestForm is the size of the largest body that the admin API or the web UI decodes.
const largestForm = 16 << 20

// countUploads bounds the memory for the bodies of requests to the nsqd or lookup API.
func (s *Server) countUploads(api http.Handler) http.Handler {
	return httpapi.CountUploads(api, s.node.Uploads, max(s.opts.MaxBodySize, s.opts.MaxMsgSize))
}

// countAdminUploads does the same for the admin API and the web UI.
func (s *Server) countAdminUploads(api http.Handler) http.Handler {
	return httpapi.CountUploads(api, s.node.AdminUploads, largestForm)
}

func (s *Server) uploadMetrics() (m metrics.Uploads) {
	for _, allowance := range []*node.Uploads{s.node.Uploads, s.node.AdminUploads} {
		bytes, waiting, aborted := allowance.Stats()
		m.Bytes += bytes
		m.Waiting += waiting
		m.Aborted += aborted
	}
	return m
}
