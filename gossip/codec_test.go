package gossip

import (
	"bytes"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

func TestMetaRoundTrip(t *testing.T) {
	long := strings.Repeat("x", maxName)
	tests := map[string]meta{
		"an IPv4 link":      {id: "id", name: "name", instance: 7, link: netip.MustParseAddrPort("10.1.2.3:4156")},
		"an IPv6 link":      {id: "id", name: "name", instance: 1 << 63, link: netip.MustParseAddrPort("[fd00::1]:4156")},
		"the longest names": {id: long, name: long, link: netip.MustParseAddrPort("[fd00::1]:65535"), leaving: true},
	}
	for name, want := range tests {
		t.Run(name, func(t *testing.T) {
			want.protocol = Protocol
			b := want.encode()
			if len(b) >= 200 {
				t.Errorf("got %d bytes, want fewer than 200", len(b))
			}
			if got, err := decodeMeta(b); got != want || err != nil {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
			if got, err := decodeMeta(append(b, "more"...)); got != want || err != nil {
				t.Errorf("with fields of a later version: %+v, %v", got, err)
			}
			if _, err := decodeMeta(b[:len(b)-1]); !errors.Is(err, errMalformed) {
				t.Errorf("truncated: got %v, want errMalformed", err)
			}
		})
	}
}

func TestHelloRoundTrip(t *testing.T) {
	want := hello{cluster: "c", meta: meta{protocol: Protocol, id: "id", name: "n", instance: 3, link: netip.MustParseAddrPort("10.0.0.1:2")},
		uptime: 4, gossip: netip.MustParseAddrPort("10.0.0.1:1"), purpose: "raft", keyed: true, nonce: [nonceSize]byte{1, 2}}
	b := want.encode()
	if got, err := decodeHello(b); got != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	if _, err := decodeHello(b[:len(b)/2]); !errors.Is(err, errMalformed) {
		t.Errorf("truncated: got %v, want errMalformed", err)
	}
	const laterFields = 8 + 1 + 1 + 1 // mesh id, final, to, encrypts
	if _, err := decodeHello(b[:bytes.Index(b, want.nonce[:])+nonceSize+laterFields-1]); !errors.Is(err, ErrOutdated) {
		t.Errorf("without the offer to encrypt: got %v, want ErrOutdated", err)
	}
	old := bytes.Clone(b)
	old[len(linkMagic)] = 0
	if _, err := decodeHello(old); !errors.Is(err, errRefused{refusedVersion}) {
		t.Errorf("another version: %v", err)
	}
}

func TestFrameRoundTrip(t *testing.T) {
	f := newFramer()
	tests := map[string]struct {
		payload []byte
		packed  bool
	}{
		"nothing":                {nil, false},
		"small":                  {[]byte("hello"), false},
		"large and compressible": {bytes.Repeat([]byte("topic"), 1000), true},
		"large and random":       {padding[:5000], false},
		"the largest chunk":      {padding, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			frame := f.frame(framePush, test.payload)
			if packed := frame[4]&byte(frameCompressed) != 0; packed != test.packed {
				t.Errorf("compressed is %v, want %v", packed, test.packed)
			}
			kind, payload, err := readFrame(bytes.NewReader(frame), maxFrame)
			if err != nil {
				t.Fatal(err)
			}
			kind, payload, err = f.open(kind, payload)
			if err != nil || kind != framePush || !bytes.Equal(payload, test.payload) {
				t.Errorf("frame %d of %d bytes, %v", kind, len(payload), err)
			}
		})
	}
}

func TestBadFramesAreRejected(t *testing.T) {
	f := newFramer()
	if _, _, err := readFrame(bytes.NewReader(plainFrame(framePush, make([]byte, 101))), 100); !errors.Is(err, errFrameTooLarge) {
		t.Errorf("too large: %v", err)
	}
	if _, _, err := readFrame(bytes.NewReader(make([]byte, 5)), 100); !errors.Is(err, errMalformed) {
		t.Errorf("without a type: %v", err)
	}
	enc, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	bomb := enc.EncodeAll(make([]byte, 100<<20), nil)
	if _, _, err := f.open(framePush|frameCompressed, bomb); err == nil {
		t.Errorf("%d bytes that become 100 MiB were unpacked", len(bomb))
	}
}

func TestRequestRoundTrip(t *testing.T) {
	want := request{id: 9, timeout: 1500 * time.Millisecond, kind: "echo", body: []byte("body")}
	got, err := decodeRequest(encodeRequest(want))
	if err != nil || got.id != want.id || got.timeout != want.timeout || got.kind != want.kind || !bytes.Equal(got.body, want.body) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func FuzzDecoders(f *testing.F) {
	f.Add(meta{protocol: Protocol, id: "id", name: "n", link: netip.MustParseAddrPort("10.1.2.3:4156")}.encode())
	f.Add(hello{cluster: "c", meta: meta{protocol: Protocol, id: "id", name: "n"}}.encode())
	f.Add(encodeRequest(request{id: 1, kind: "k", body: []byte("b")}))
	f.Add(appendBlock(nil, []byte("w")))
	f.Add(plainFrame(framePush, []byte("x")))
	framer := newFramer()
	f.Add(framer.frame(framePush, make([]byte, 2000)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := decodeMeta(b); err == nil {
			if again, err := decodeMeta(m.encode()); err != nil || again != m {
				t.Errorf("meta %+v became %+v, %v", m, again, err)
			}
		}
		if h, err := decodeHello(b); err == nil {
			if again, err := decodeHello(h.encode()); err != nil || again != h {
				t.Errorf("hello %+v became %+v, %v", h, again, err)
			}
		}
		_, _ = decodeRequest(b)
		_, _ = decodeDepartures(b)
		if kind, payload, err := readFrame(bytes.NewReader(b), maxFrame); err == nil {
			_, _, _ = framer.open(kind, payload)
		}
	})
}

// FuzzLink feeds a running mesh with frames of a linked peer.
func FuzzLink(f *testing.F) {
	for kind := range byte(16) {
		f.Add(kind, []byte("\x05hello\x00\x00\x00\x01"))
	}
	m := New(Config{ID: "id", Name: "n", State: newCounterState()})
	l := m.newLink(&membership{}, nil, meta{id: "peer", name: "peer"}, true)
	l.membership.group.closed = true // requests are decoded, and start nothing
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		_ = m.handleFrame(l, frameType(kind), b)
		for {
			select {
			case p := <-m.pushed:
				_, _ = m.merge(p.from.peer.id, p.chunk)
				continue
			case <-l.small:
				continue
			default:
			}
			break
		}
		_, _ = m.answerHash(t.Context(), "", b)
		_, _ = m.answerHeard(t.Context(), "", b)
		_, _ = m.departureSync.answer(t.Context(), "", b)
		m.serveChunks(b, func(answer, []byte) error { return nil })
	})
}
