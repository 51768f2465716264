// Package daemons runs an nsqlookupd or an nsqadmin alone, from the parts of a node. Like NSQ's, they write no file and
// join no mesh, so they can share a host and a directory with a node, and commands take them for stock daemons.
package daemons

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/node/proxyheader"
)

// listen opens a port, and logs it in stock's words: programs that start a daemon on port 0 read the port there.
func listen(protocol, address string, log *slog.Logger) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen (%s) failed - %w", address, err)
	}
	log.Info(protocol + ": listening on " + l.Addr().String())
	return l, nil
}

// serveHTTP reports the daemon as serving, and blocks until ctx is done.
func serveHTTP(ctx context.Context, o *server.Options, l net.Listener, port proxyheader.Port, h http.Handler) error {
	s := httpapi.NewServer(h, o.Log)
	defer func() { _ = s.Close() }()
	failed := make(chan error, 1)
	go func() { failed <- s.Serve(proxyheader.WatchPort(l, o.Log, port)) }()
	o.OnState(server.Serving)
	defer o.OnState(server.Stopping)
	select {
	case <-ctx.Done():
		return nil
	case err := <-failed:
		return err
	}
}
