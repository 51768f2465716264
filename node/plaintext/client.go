package plaintext

import "strings"

// maxNamePart limits the client id and the host name in a client's name, which leaves room for its address.
const maxNamePart = 53

// ClientName returns the one name by which commands, pages, errors and dead letters refer to a client:
// "ID on HOST", or only one of them if the other says no more. It is empty if both are.
func ClientName(id, host string) string {
	switch {
	case id == "" || id == host || strings.HasPrefix(host, id+"."): // libraries default to the short host name
		return Brief(host, 2*maxNamePart)
	case host == "":
		return Brief(id, 2*maxNamePart)
	}
	host = Brief(host, max(2*maxNamePart-len(id), maxNamePart))
	return Brief(id, 2*maxNamePart-len(host)) + " on " + host
}
