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
		d := device{make(chan byte, 250), make(chan byte, 250)}
		for i := range 250 {
			d.in <- byte(i)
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
		if len(came) < 200 || len(came) > 248 || slices.IsSorted(came) {
			t.Errorf("got %d of 250 packets, in order: %t; want 200 to 248, reordered", len(came), slices.IsSorted(came))
		}
	})
}
