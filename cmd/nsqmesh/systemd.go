package main

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/server"
)

// notifyTimeout keeps a service manager that does not read from holding up a stop.
const notifyTimeout = 5 * time.Second

// systemdStates holds the messages of sd_notify(3).
var systemdStates = map[server.State]string{server.Serving: "READY=1", server.Reloading: "RELOADING=1", server.Stopping: "STOPPING=1"}

// notifySystemd returns a function that reports states to systemd, if that has asked for them.
func notifySystemd(environ []string, log *slog.Logger) func(server.State) {
	return func(state server.State) { tellSystemd(environ, systemdStates[state], log) }
}

// stopTime is how long a stop may take beside its grace, as in the unit of the Debian package.
const stopTime = 2 * time.Minute

// notifySystemdOfNode is notifySystemd for a node, which also asks for the time that its stop needs.
// That never shortens the unit's TimeoutStopSec.
func notifySystemdOfNode(environ []string, grace time.Duration, log *slog.Logger) func(server.State) {
	notify := notifySystemd(environ, log)
	return func(state server.State) {
		notify(state)
		if state == server.Stopping {
			tellSystemd(environ, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", grace.Microseconds()+stopTime.Microseconds()), log)
		}
	}
}

// tellSystemd sends a message of sd_notify(3), if systemd listens for those.
func tellSystemd(environ []string, message string, log *slog.Logger) {
	socket := cli.LookupVariable(environ, "NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err == nil {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(notifyTimeout))
		_, err = io.WriteString(conn, message)
	}
	if err != nil {
		log.Warn("failed to notify systemd", "err", err)
	}
}
