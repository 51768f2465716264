package client

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

const (
	// smallBuffer is the size of the buffer of a connection with little to read.
	smallBuffer = 2 << 10

	// largeBuffer is its size under load. A larger frame gets a buffer of its own.
	largeBuffer = 64 << 10

	// frameHead covers four bytes of size, which do not count themselves, and four of type.
	frameHead = 8
)

var largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}

// frameReader reads many frames at once. Its buffer is small until there is much to read.
type frameReader struct {
	in  io.Reader
	buf []byte

	// at and end delimit the bytes of buf that are read but not consumed.
	at, end int

	// lastRead is the number of bytes that the last read has returned.
	lastRead int
}

// next returns the next frame. Its data is valid until the next call.
func (f *frameReader) next() (kind int32, data []byte, err error) {
	for {
		if f.hasFrame() {
			head := f.buf[f.at:]
			size := frameHead - 4 + int(binary.BigEndian.Uint32(head))
			f.at += size
			return int32(binary.BigEndian.Uint32(head[4:])), head[frameHead:size:size], nil
		}
		if f.end-f.at >= 4 {
			if size := int32(binary.BigEndian.Uint32(f.buf[f.at:])); size < 4 {
				return 0, nil, fmt.Errorf("invalid frame size %d", size)
			}
		}
		if err := f.read(); err != nil {
			return 0, nil, err
		}
	}
}

// hasFrame reports whether next returns without reading.
func (f *frameReader) hasFrame() bool {
	left := f.end - f.at
	if left < frameHead {
		return false
	}
	size := int32(binary.BigEndian.Uint32(f.buf[f.at:]))
	return size >= 4 && left-4 >= int(size)
}

// count returns how many times next returns without reading.
func (f *frameReader) count() (n int) {
	for g := *f; g.hasFrame(); n++ {
		g.at += 4 + int(binary.BigEndian.Uint32(g.buf[g.at:]))
	}
	return n
}

// full reports whether the last read filled the buffer, so that more data is probably waiting.
func (f *frameReader) full() bool { return f.end == len(f.buf) }

func (f *frameReader) read() error {
	f.resizeBuffer()
	n, err := f.in.Read(f.buf[f.end:])
	f.end += n
	f.lastRead = n
	if n > 0 {
		return nil
	}
	return err
}

// resizeBuffer sizes the buffer for the next read by the size of the last one.
func (f *frameReader) resizeBuffer() {
	old, left := f.buf, f.buf[f.at:f.end]
	switch {
	case len(left) == 0 && len(old) != smallBuffer && f.lastRead < smallBuffer:
		f.buf = make([]byte, smallBuffer)
	case len(left) == len(old): // a frame is larger than the buffer, which grows only as the data arrives
		f.buf = make([]byte, max(largeBuffer, 2*len(old)))
	case len(old) < largeBuffer && f.full():
		f.buf = largeBuffers.Get().(*[largeBuffer]byte)[:]
	case f.at == 0:
		return
	}
	f.end = copy(f.buf, left)
	f.at = 0
	if len(old) == largeBuffer && &old[0] != &f.buf[0] {
		invariants.Poison(old)
		largeBuffers.Put((*[largeBuffer]byte)(old))
	}
}

// copyBytes limits an allocation that bodies share, and so the memory that a program pins by keeping one message.
const copyBytes = 8 << 10

// copies holds copies of data that programs may keep.
type copies []byte

// add returns a copy of data. If it allocates, it reserves space for the upcoming bytes too, up to copyBytes in all.
func (c *copies) add(data []byte, upcoming int) []byte {
	n := len(data)
	if cap(*c)-len(*c) < n {
		*c = make([]byte, 0, max(n, min(n+upcoming, copyBytes)))
	}
	start := len(*c)
	*c = append(*c, data...)
	return (*c)[start:len(*c):len(*c)]
}
