package gossip

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func encryptingSide(name string, keys ...[]byte) handshake {
	g := newSide(name, keys...)
	g.mine.encrypts = true
	return g
}

// sendThrough runs a handshake and sends a text, with middle between the two ends. It returns what the listener reads, and its error.
func sendThrough(dialler, listener handshake, text string, middle func(toDialler, toListener net.Conn)) (string, error) {
	d, toDialler := net.Pipe()
	l, toListener := net.Pipe()
	defer l.Close()
	go func() {
		defer toDialler.Close()
		defer toListener.Close()
		middle(toDialler, toListener)
	}()
	go func() {
		defer d.Close()
		if conn, _, err := dialler.run(d, true, time.Second); err == nil {
			_, _ = io.WriteString(conn, text)
		}
	}()
	conn, _, err := listener.run(l, false, time.Second)
	if err != nil {
		return "", err
	}
	got, err := io.ReadAll(conn)
	return string(got), err
}

// queueForward copies in both directions, and records what the dialler sends.
func queueForward(toDialler, toListener net.Conn, record io.Writer) {
	go func() { _, _ = io.Copy(toDialler, toListener) }()
	_, _ = io.Copy(toListener, io.TeeReader(toDialler, record))
}

func TestKeysEncryptALinkIfBothEndsCan(t *testing.T) {
	for name, c := range map[string]struct {
		dialler, listener handshake
		readable          bool
	}{
		"both can":                    {encryptingSide("a", key(1)), encryptingSide("b", key(1)), false},
		"in the middle of a rotation": {encryptingSide("a", key(1), key(2)), encryptingSide("b", key(2), key(1)), false},
		"an older dialler":            {newSide("a", key(1)), encryptingSide("b", key(1)), true},
		"an older listener":           {encryptingSide("a", key(1)), newSide("b", key(1)), true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var wire bytes.Buffer
				got, err := sendThrough(c.dialler, c.listener, "a body", func(d, l net.Conn) { queueForward(d, l, &wire) })
				synctest.Wait()
				if readable := bytes.Contains(wire.Bytes(), []byte("a body")); got != "a body" || err != nil || readable != c.readable {
					t.Errorf("got %q, %v; readable on the way: %t", got, err, readable)
				}
			})
		})
	}
}

func TestALinkIsRefusedIfItIsAlteredOnTheWay(t *testing.T) {
	// copyFrames passes on both hellos and both proofs.
	copyFrames := func(d, l net.Conn, alter func(hello []byte)) {
		for i, way := range [][2]net.Conn{{d, l}, {l, d}, {d, l}, {l, d}} {
			kind, payload, err := readFrame(way[0], maxHandshakeFrame)
			if err != nil {
				return
			}
			if i < 2 {
				alter(payload)
			}
			_, _ = way[1].Write(plainFrame(kind, payload))
		}
	}
	for name, middle := range map[string]func(d, l net.Conn){
		"the offers to encrypt are removed": func(d, l net.Conn) {
			copyFrames(d, l, func(hello []byte) { hello[len(hello)-1] = 0 })
			queueForward(d, l, io.Discard)
		},
		"TLS ends in the middle": func(d, l net.Conn) {
			copyFrames(d, l, func([]byte) {})
			config, _ := anonymousTLS()
			queueForward(tls.Server(d, config), tls.Client(l, config), io.Discard)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got, err := sendThrough(encryptingSide("a", key(1)), encryptingSide("b", key(1)), "a body", middle)
				if got != "" || !errors.Is(err, errRefused{refusedKey}) {
					t.Errorf("got %q, %v", got, err)
				}
			})
		})
	}
}
