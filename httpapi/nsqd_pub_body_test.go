package httpapi

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"
)

func TestABodyIsReadAsItArrives(t *testing.T) {
	for _, length := range []int{0, 1, 64<<10 - 1, 64 << 10, 64<<10 + 1, 300_000, 1 << 20} {
		sent := bytes.Repeat([]byte("0123456789x"), length/11+1)[:length]
		body, err := readAnnounced(iotest.HalfReader(bytes.NewReader(sent)), int64(length))
		if err != nil || !bytes.Equal(body, sent) {
			t.Errorf("got %d of %d bytes, %v", len(body), length, err)
		}
	}
}

func TestContentLengthReservesLittleMemory(t *testing.T) {
	body, err := readAnnounced(bytes.NewReader([]byte("only this")), 1<<30)
	if err != io.ErrUnexpectedEOF || string(body) != "only this" || cap(body) > 64<<10 {
		t.Errorf("%q in %d bytes, %v", body, cap(body), err)
	}
}
