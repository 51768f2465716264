package nsqd

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/klauspost/compress/flate"
)

// deflater compresses a connection's output. A flate.Writer takes about a megabyte, so the few frames before a login
// are written without one. Its blocks can follow those in the same stream.
type deflater struct {
	dst   io.Writer
	level int

	needsLogin *atomic.Bool

	// w is nil until the first write after the login.
	w *flate.Writer
}

func (d *deflater) Write(b []byte) (_ int, err error) {
	if d.needsLogin.Load() {
		return len(b), flate.StatelessDeflate(d.dst, b, false, nil) // which ends as a flush does
	}
	if d.w == nil {
		if d.w, err = flate.NewWriter(d.dst, d.level); err != nil {
			return 0, fmt.Errorf("start deflate: %w", err)
		}
	}
	return d.w.Write(b)
}

func (d *deflater) Flush() error {
	if d.w == nil {
		return nil
	}
	return d.w.Flush()
}
