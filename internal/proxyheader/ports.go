package proxyheader

import (
	"log/slog"
	"net"
	"slices"
	"strings"
)

// Port says what a listener serves. The values are bits, so that they can form a set.
type Port uint8

// The kinds of ports.
const (
	NsqdTCP Port = 1 << iota
	NsqdHTTP
	LookupTCP
	LookupHTTP
	AdminHTTP
	HTTPS // of any API
	Gossip
	Links

	anyHTTP = NsqdHTTP | LookupHTTP | AdminHTTP
)

// shown is how many of a connection's first bytes are looked at and logged. More could include the secret of an AUTH.
const shown = 12

// mistake is a kind of client at ports that do not serve it.
type mistake struct {
	begins func(first string) bool
	at     Port
	hint   string
}

const (
	nsqdHTTP   = "the HTTP port (--http-address, 4151 by default)"
	lookupHTTP = "the HTTP port for lookups (--lookup-http-address, 4161 by default)"
)

var (
	isHTTP = beginsWith("GET ", "POST", "PUT ", "HEAD", "DELE", "OPTI", "PATC", "PRI ")
	isTLS  = beginsWith("\x16\x03")
)

// mistakes is searched in order.
var mistakes = []mistake{
	{beginsWith("  V2"), ^NsqdTCP, "an NSQ client needs the TCP port (--tcp-address, 4150 by default)"},
	{beginsWith("  V1"), ^LookupTCP, "an nsqd registers at the TCP port for lookups (--lookup-tcp-address, 4160 by default)"},
	{isHTTP, HTTPS, "this port needs https://; plain HTTP has other ports (4151 and 4161 by default)"},
	{beginsWith("GET /lookup?"), ^LookupHTTP, "a lookup needs " + lookupHTTP},
	{beginsWith("POST /pub?", "POST /mpub?", "POST /receiv"), ^NsqdHTTP, "this HTTP request needs " + nsqdHTTP},
	{isHTTP, LookupTCP, "an HTTP request needs " + lookupHTTP},
	{isHTTP, ^anyHTTP, "an HTTP request needs " + nsqdHTTP},
	{isTLS, NsqdTCP, "an NSQ client turns TLS on with IDENTIFY, and HTTPS needs its own port (--https-address, 4152 by default)"},
	{isTLS, LookupTCP | LookupHTTP, "this port has no TLS: use http:// with " + lookupHTTP + ", or the port of --lookup-https-address"},
	{isTLS, AdminHTTP, "this port has no TLS: use http://"},
	{isTLS, NsqdHTTP | Gossip, "this port has no TLS: use http:// with " + nsqdHTTP + ", or the HTTPS port (--https-address, 4152 by default)"},
	{beginsWith("\xf4", "\xf5"), ^Gossip, "a node joins at the gossip port (--gossip-address, 4155 by default)"},
	{isLink, ^Links, "a link between nodes needs the cluster port (--cluster-address, 4156 by default)"},
}

func beginsWith(prefixes ...string) func(string) bool {
	return func(first string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(first, p) })
	}
}

// isLink recognizes the hello of package gossip, whose magic follows a frame's length and type.
func isLink(first string) bool { return strings.Index(first, "NSQM") == 5 && first[0] == 0 }

// CheckPort is like Check, and also recognizes the clients of other ports. For those it names the
// port that was probably meant, once a minute for each kind.
func (d *Detector) CheckPort(log *slog.Logger, conn net.Conn, port Port, first string) bool {
	first = first[:min(len(first), shown)]
	i := slices.IndexFunc(mistakes, func(m mistake) bool { return m.at&port != 0 && m.begins(first) })
	if i < 0 {
		return d.Check(log, conn, first)
	}
	if repeated, ok := d.lines.Allow(mistakes[i].hint); ok {
		log.Warn("a client has connected to the wrong port", "hint", mistakes[i].hint, "first_bytes", first,
			"address", conn.LocalAddr().String(), "client", conn.RemoteAddr().String(), "repeated", repeated)
	}
	return true
}
