//go:build !unix

package nsqd

import "net"

// waiter stands for the one of Unix systems; elsewhere connections keep their read buffer.
type waiter struct{ coalesces bool }

func newWaiter(net.Conn) *waiter { return nil }

func (*waiter) wait(int) (*buffer, int, error) { panic("nsqd: no waiter on this system") }

func (*waiter) wakeForAnyInput() {}
