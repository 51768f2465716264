// Package clientname forms the names by which clients are listed, and bounds what a client says of itself.
package clientname

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// maxNamePart limits the client id and the host name in a client's name, which leaves room for its address.
const maxNamePart = 53

// ClientName returns the one name by which commands, pages, errors and dead letters refer to a client:
// "ID on HOST", or only one of them if the other says no more. It is empty if both are.
func ClientName(id, host string) string {
	switch {
	case id == "" || id == host || strings.HasPrefix(host, id+"."): // libraries default to the short host name
		return safetext.Brief(host, 2*maxNamePart)
	case host == "":
		return safetext.Brief(id, 2*maxNamePart)
	}
	host = safetext.Brief(host, max(2*maxNamePart-len(id), maxNamePart))
	return safetext.Brief(id, 2*maxNamePart-len(host)) + " on " + host
}

// WithoutPort turns the name of a connection, "NAME (HOST:PORT)", into that of its worker, which may
// connect again or to several nodes. Processes on one host may share it. A bare address keeps its TCP port,
// as nothing else tells those apart.
func WithoutPort(connection string) string {
	switch i := strings.LastIndexByte(connection, ':'); {
	case strings.HasSuffix(connection, ")") && i > strings.LastIndexByte(connection, '('):
		return connection[:i] + ")"
	case i > 0 && strings.HasPrefix(connection[i:], ":http-"):
		return connection[:i]
	}
	return connection
}

// ConnectionName returns the name under which a client's failures are counted. A worker over HTTP counts
// as one connection, because its port is only a serial number that each node gives it.
func ConnectionName(client string) string {
	if strings.HasPrefix(client[strings.LastIndexByte(client, ':')+1:], "http-") {
		return WithoutPort(client)
	}
	return client
}

// maxName is how many bytes a node keeps of a name that a client gives itself.
const maxName = 1 << 10

// CutNames shortens the names that a client has given itself, so that they do not keep a large request in memory.
func CutNames(names ...*string) {
	for _, name := range names {
		if len(*name) > maxName {
			*name = strings.Clone(strings.ToValidUTF8((*name)[:maxName], ""))
		}
	}
}
