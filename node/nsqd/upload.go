package nsqd

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
)

// upload counts the body of the current command against Server.Uploads, once it has turned out to be large.
type upload struct {
	// most is the largest size that the body may have. It is 0 unless the body is being read.
	most int64

	// arrived counts the bytes that the reader has got since the body began.
	arrived int64

	// counted is nil while the body is small.
	counted *membudget.Upload
}

// beginUpload precedes the reads of a body that may be large. upload.complete follows them.
func (r *reader) beginUpload(most int64) {
	if r.owner.server.Uploads != nil {
		r.upload = upload{most: most, arrived: int64(len(r.unread))}
	}
}

// body is like next for the whole body of a command. A large one counts until upload.end or upload.handOver.
func (r *reader) body(n int) (b []byte, own bool, err error) {
	if n <= membudget.SmallBody {
		return r.next(n)
	}
	r.beginUpload(int64(n))
	defer r.upload.complete()
	return r.next(n)
}

// awaitMemory precedes each read. Within a large body it blocks until the node has room for more.
func (r *reader) awaitMemory() error {
	u, c := &r.upload, r.owner
	if u.most == 0 || u.arrived < membudget.SmallBody {
		return nil
	}
	if u.counted == nil {
		// No error frame is sent, because clients do not repeat a publish after E_BAD_MESSAGE. Closing TLS may block.
		u.counted = c.server.Uploads.Begin(u.most, func() { go c.raw.Close() })
		u.counted.Resume()
	}
	if u.counted.MayRead(u.arrived) {
		return nil
	}
	if err := c.flush(); err != nil { // earlier publishes must not wait, and may hold the very memory that is missing
		return err
	}
	began := time.Now()
	if err := u.counted.Wait(c.server.tcp.Context()); err != nil {
		return err
	}
	u.counted.Resume()
	if waited := time.Since(began); !r.deadline.IsZero() {
		r.renewed = r.renewed.Add(waited)
		r.setDeadline(r.deadline.Add(waited))
	}
	return nil
}

// isArriving reports whether a large body is being read.
func (u *upload) isArriving() bool { return u.counted != nil && u.most > 0 }

func (u *upload) complete() {
	if u.most = 0; u.counted != nil {
		u.counted.Complete(u.arrived)
	}
}

// handOver makes the body count until the gathered publishes have been stored.
func (u *upload) handOver(w *work) {
	if u.counted != nil {
		w.uploads, u.counted = append(w.uploads, u.counted), nil
	}
}

func (u *upload) end() {
	if u.counted != nil {
		u.counted.End()
	}
	*u = upload{}
}
