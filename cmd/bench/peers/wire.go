package main

import (
	"bytes"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// A wire carries the TCP connections between nodes, and delays their bytes. It needs no root, and costs every system the same.
type wire struct {
	oneWay    atomic.Int64 // the delay, a time.Duration
	listeners []net.Listener
}

// to returns the address at which other nodes reach a listener. Without a wire that is its own.
func (w *wire) to(address string) string {
	if w == nil {
		return address
	}
	l := listen()
	w.listeners = append(w.listeners, l)
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", address)
			if err != nil { // that node has not started yet
				near.Close()
				continue
			}
			go w.carry(near, far)
			go w.carry(far, near)
		}
	}()
	return l.Addr().String()
}

func (w *wire) close() {
	for _, l := range w.listeners {
		l.Close()
	}
}

// carry copies one direction of a connection. Many segments may be on their way at once.
func (w *wire) carry(from, to net.Conn) {
	type segment struct {
		data []byte
		due  time.Time
	}
	segments := make(chan segment, 4096)
	go func() {
		defer close(segments)
		for buffer := make([]byte, 64<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			segments <- segment{bytes.Clone(buffer[:n]), time.Now().Add(time.Duration(w.oneWay.Load()))}
		}
	}()
	defer to.Close()
	for s := range segments {
		sleepUntil(s.due)
		_, _ = to.Write(s.data) // after an error the other direction ends, and closes from
	}
}

// sleepUntil replaces time.Sleep, which may be late by a millisecond.
func sleepUntil(due time.Time) {
	for time.Now().Before(due) {
		rest := unix.NsecToTimespec(int64(time.Until(due)))
		_ = unix.Nanosleep(&rest, nil)
	}
}

// roundTrip measures the median time that an echo takes over the wire.
func (w *wire) roundTrip() (time.Duration, error) {
	echo := listen()
	defer echo.Close()
	go func() {
		if c, err := echo.Accept(); err == nil {
			defer c.Close()
			_, _ = io.Copy(c, c)
		}
	}()
	c, err := net.Dial("tcp", w.to(echo.Addr().String()))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	took, b := make([]time.Duration, 21), make([]byte, 1)
	for i := range took {
		start := time.Now()
		if _, err := c.Write(b); err != nil {
			return 0, err
		}
		if _, err := c.Read(b); err != nil {
			return 0, err
		}
		took[i] = time.Since(start)
	}
	slices.Sort(took)
	return took[len(took)/2], nil
}
