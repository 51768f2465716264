package main

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// device has packets to read, and keeps what is written.
type device struct{ in, out chan byte }

func (d device) Read(p []byte) (int, error) {
	b, ok := <-d.in
	if !ok {
		return 0, io.EOF
	}
	p[0] = b
	return 1, nil
}

func (d device) Write(p []byte) (int, error) {
	d.out <- p[0]
	return len(p), nil
}

func TestBadWireDropsAndReordersPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sent = 2500 // enough that random loss always drops some
		d := device{make(chan byte, sent), make(chan byte, sent)}
		for i := range sent {
			d.in <- byte(i / 10)
		}
		close(d.in)
		begin := time.Now()
		badWire{d}.forward()
		if first := <-d.out; time.Since(begin) < leastLate {
			t.Errorf("packet %d arrived after %v, want at least %v", first, time.Since(begin), leastLate)
		}
		time.Sleep(mostLate)
		close(d.out)
		var came []byte
		for b := range d.out {
			came = append(came, b)
		}
		if len(came) < 2000 || len(came) > 2480 || slices.IsSorted(came) {
			t.Errorf("got %d of %d packets, in order: %t; want 2000 to 2480, reordered", len(came), sent, slices.IsSorted(came))
		}
	})
}
