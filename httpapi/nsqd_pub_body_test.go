package httpapi

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"testing/iotest"
)

func TestABodyIsReadAsItArrives(t *testing.T) {
	for _, length := range []int{0, 1, 64<<10 - 1, 64 << 10, 64<<10 + 1, 300_000, 1 << 20} {
		sent := bytes.Repeat([]byte("0123456789x"), length/11+1)[:length]
		body, err := readBody(&http.Request{Body: io.NopCloser(iotest.HalfReader(bytes.NewReader(sent))), ContentLength: int64(length)}, 1<<20)
		if err != nil || body != string(sent) {
			t.Errorf("got %d of %d bytes, %v", len(body), length, err)
		}
	}
}

func TestContentLengthReservesLittleMemory(t *testing.T) {
	cut := io.MultiReader(bytes.NewReader([]byte("only this")), iotest.ErrReader(io.ErrUnexpectedEOF))
	body, err := readBody(&http.Request{Body: io.NopCloser(cut), ContentLength: 1 << 60}, 1<<60) // no machine has that much
	if err != io.ErrUnexpectedEOF || body != "only this" {
		t.Errorf("got %q, %v", body, err)
	}
}
