package syserr

import (
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestErrorsOfRealSocketsAreRecognized(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, inUse := net.Listen("tcp", l.Addr().String())

	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	_, refused := net.Dial("tcp", l.Addr().String()) // the open connection keeps other tests off the port

	server.(*net.TCPConn).SetLinger(0)
	server.Close()
	client.SetDeadline(time.Now().Add(testkit.Patience))
	_, reset := client.Read(make([]byte, 1))

	for kind, recognizes := range map[string]func(error) bool{"in use": AddressInUse, "refused": Refused, "reset": Reset} {
		for actual, err := range map[string]error{"in use": inUse, "refused": refused, "reset": reset, "none": nil} {
			if got := recognizes(err); got != (kind == actual) {
				t.Errorf("%s (%v) counts as %s: %v", actual, err, kind, got)
			}
		}
	}
}

func TestLackOfDescriptorsIsToldFromAFullDisk(t *testing.T) {
	for number, want := range map[syscall.Errno]bool{syscall.EMFILE: true, syscall.ENFILE: true, syscall.ENOSPC: false} {
		if got := TooManyFiles(fmt.Errorf("open: %w", number)); got != want {
			t.Errorf("%v: got %t", number, got)
		}
	}
}
