package node

import (
	"io"

	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
)

type (
	// Uploads is an allowance of memory for the large bodies that clients are sending.
	Uploads = membudget.Uploads

	// Upload is one such body.
	Upload = membudget.Upload
)

// SmallBody is the size up to which a body needs no Upload, in bytes.
const SmallBody = membudget.SmallBody

// ReadBody reads r up to its end or to limit bytes, and takes memory only as they arrive. With an error it returns the
// bytes so far.
func ReadBody(r io.Reader, limit int64) ([]byte, error) { return membudget.ReadAll(nil, r, limit) }

// newUploads returns the allowances of a node that may use limit bytes. That of the admin API is smaller, because
// decoding takes several times the size of a body.
func newUploads(limit int64) (clients, admin *Uploads) {
	return membudget.NewUploads(limit / 8), membudget.NewUploads(limit / 32)
}
