package raftstore

import (
	"context"
	"errors"
	"net"
)

// Release 0.12.0 dials and accepts raft's streams under the bare PurposeRaft, which reaches whichever server a
// node has by then. This file goes when gossip.OldestProtocol is 13.

// purpose returns the purpose under which the announced server accepts raft's streams.
func (n announcement) purpose() string {
	if !n.Addressed {
		return PurposeRaft
	}
	return purposeOf(n.Server)
}

// joinedListener accepts the streams of two listeners.
type joinedListener struct {
	net.Listener
	other    net.Listener
	accepted chan net.Conn

	// open is done once Close has called end.
	open context.Context
	end  context.CancelFunc
}

// withBarePurpose returns a listener that accepts the streams of own, and also those of release 0.12.0.
func withBarePurpose(own net.Listener, network Transport) net.Listener {
	l := &joinedListener{Listener: own, other: network.StreamListener(PurposeRaft), accepted: make(chan net.Conn)}
	l.open, l.end = context.WithCancel(context.Background())
	go l.acceptFrom(own)
	go l.acceptFrom(l.other)
	return l
}

func (l *joinedListener) acceptFrom(from net.Listener) {
	for {
		conn, err := from.Accept()
		if err != nil {
			return
		}
		select {
		case l.accepted <- conn:
		case <-l.open.Done():
			_ = conn.Close()
		}
	}
}

func (l *joinedListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

func (l *joinedListener) Close() error {
	l.end()
	return errors.Join(l.Listener.Close(), l.other.Close())
}
