package httpapi

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/nsqmesh/nsqmesh/node"
)

// chunkedRead is the longest read of a chunked body. net/http fills the whole buffer from a long chunk before it
// returns, so with longer reads a slow client would seem to have stalled.
const chunkedRead = 4 << 10

// CountUploads makes large bodies count against an allowance, from when h reads them until it returns. Reads wait while
// the allowance is used up. longest is the size to expect at most of a body that announces none.
func CountUploads(h http.Handler, allowance *node.Uploads, longest int64) http.Handler {
	if allowance == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		chunked := req.ContentLength < 0
		isSmall := !chunked && req.ContentLength <= node.SmallBody
		if isSmall || sendsTrace(req) { // only the ends of a trace are ever in memory
			h.ServeHTTP(w, req)
			return
		}
		u := &upload{
			ResponseWriter: w, ReadCloser: req.Body, ctx: req.Context(), allowance: allowance,
			most: req.ContentLength, longestRead: node.SmallBody, deadline: time.Now().Add(bodyTimeout(req.ContentLength)),
		}
		if chunked {
			u.most, u.longestRead = longest, chunkedRead
		}
		defer u.end()
		counted := *req // net/http looks at the type of the original's body
		counted.Body = u
		h.ServeHTTP(u, &counted)
	})
}

// upload is the body and the response of a request that may be large.
type upload struct {
	http.ResponseWriter
	io.ReadCloser

	ctx       context.Context
	allowance *node.Uploads

	// most is the largest size that the body may have, and arrived is how many bytes have been read.
	most, arrived int64

	longestRead int

	// deadline is when the body must have arrived. Each wait for memory postpones it.
	deadline time.Time

	// counted is nil while the body is small.
	counted *node.Upload

	// err has ended the body, and may be io.EOF. Further reads return it.
	err error
}

// Read implements io.Reader.
func (u *upload) Read(b []byte) (n int, _ error) {
	if u.err == nil && u.arrived >= node.SmallBody {
		u.err = u.awaitMemory()
	}
	if u.err != nil {
		return 0, u.err
	}
	if u.counted != nil {
		u.counted.Resume()
		defer u.counted.Pause()
	}
	n, u.err = u.ReadCloser.Read(b[:min(len(b), u.longestRead)])
	if u.arrived += int64(n); u.err != nil && u.counted != nil {
		u.counted.Complete(u.arrived)
	}
	return n, u.err
}

// awaitMemory blocks until the node has room for more of the body.
func (u *upload) awaitMemory() error {
	if u.counted == nil {
		u.counted = u.allowance.Begin(u.most, u.abort)
	}
	if u.counted.MayRead(u.arrived) {
		return nil
	}
	began := time.Now()
	if err := u.counted.Wait(u.ctx); err != nil {
		return err
	}
	u.deadline = u.deadline.Add(time.Since(began))
	_ = http.NewResponseController(u).SetReadDeadline(u.deadline) // fails if the client has left
	return nil
}

// Write implements http.ResponseWriter. A client that does not read its answer stalls like one that sends nothing.
func (u *upload) Write(b []byte) (int, error) {
	if u.counted != nil {
		u.counted.Resume()
		defer u.counted.Pause()
	}
	return u.ResponseWriter.Write(b)
}

// Unwrap serves http.ResponseController.
func (u *upload) Unwrap() http.ResponseWriter { return u.ResponseWriter }

// abort ends the connection without an answer. The handler's would call the body invalid, and the client would not send
// it again.
func (u *upload) abort() {
	control, past := http.NewResponseController(u), time.Unix(1, 0)
	_ = control.SetWriteDeadline(past) // both fail if the client has left
	_ = control.SetReadDeadline(past)
}

func (u *upload) end() {
	if u.counted != nil {
		u.counted.End()
	}
}

// http.ResponseController finds this method by type assertion.
var _ interface{ Unwrap() http.ResponseWriter } = (*upload)(nil)
