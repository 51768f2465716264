//go:build !unix

package nsqd

import (
	"io"
	"net"
)

// waiter is a stub for systems other than Unix, where connections keep their read buffer.
type waiter struct{ coalesces bool }

func newWaiter(net.Conn) *waiter { return nil }

func writerFor(conn net.Conn, _ *waiter) io.Writer { return conn }

func (*waiter) wait(int) (*buffer, int, error) { panic("nsqd: no waiter on this system") }

func (*waiter) wakeForAnyInput() {}

func (*waiter) isAtEnd() bool { return false }

func (*waiter) arrived() int { return 0 }

func (*waiter) await(int) {}
