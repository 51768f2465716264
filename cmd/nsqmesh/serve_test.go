//go:build unix

package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestSystemd(t *testing.T) {
	socket := t.TempDir() + "/notify"
	systemd, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	_ = systemd.SetDeadline(time.Now().Add(testkit.Patience))
	hears := func(want string) {
		t.Helper()
		got := make([]byte, 100)
		if n, _, err := systemd.ReadFrom(got); string(got[:n]) != want {
			t.Errorf("got %q, %v, want %s", got[:n], err, want)
		}
	}
	opts, err := parseServe(append([]string{"--data-path=" + t.TempDir()}, testkit.AnyPorts...), nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	o := opts.forServer(io.Discard)
	o.OnState = notifySystemdOfNode([]string{"NOTIFY_SOCKET=" + socket}, 10*time.Minute, o.Log)
	node, ended := server.New(o), make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	go func() { ended <- node.Run(ctx) }()
	hears("READY=1")
	node.Reload()
	hears("RELOADING=1")
	hears("READY=1")
	stop()
	hears("STOPPING=1")
	hears("EXTEND_TIMEOUT_USEC=720000000")
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestDataErrorsNameTheRemedy(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		dir, file string
		cause     error
		remedy    string
	}{
		{dir, dir + "/nsqd.dat", syscall.EACCES, "chown -R"},
		{"", ".", syscall.EACCES, "chown -R"},
		{dir, dir + "/nsqd.dat", syscall.EROFS, "ReadWritePaths=" + dir},
		{"/", "/nsqd.dat", syscall.EACCES, "--data-path"},
		{dir, dir + "-keys/tls.key", syscall.EACCES, ""},
		{dir, dir + "/nsqd.dat", syscall.EIO, ""},
	} {
		err := fmt.Errorf("load: %w", &fs.PathError{Op: "open", Path: c.file, Err: c.cause})
		added := strings.TrimPrefix(explainDataError(err, c.dir).Error(), err.Error())
		if !strings.Contains(added, c.remedy) || (added == "") != (c.remedy == "") {
			t.Errorf("%v: got %q, want %q", err, added, c.remedy)
		}
	}
}
