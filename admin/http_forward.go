package admin

import (
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Doors holds the handlers of this node's ports, to which requests are passed on. They must be set
// before the first request.
type Doors struct {
	Nsqd, Lookupd GuardedAPI

	// TCP serves a client of the TCP protocol. It is nil if the node has no such port.
	TCP func(net.Conn)
}

// GuardedAPI is an HTTP API that tells which rights a request needs.
type GuardedAPI interface {
	http.Handler
	Needs(*http.Request) (needs []access.Need, known bool)
}

// forwarder passes the requests of a command, which reaches only one port, on to the other ports of this node and to other members. It
// first checks each one as if it were for this node, because the next sees only this node's address and certificate.
type forwarder struct{ admin *Admin }

// maxPassedBody limits the body of a request for another node. The largest are the batches of a restore.
const maxPassedBody = 64 << 20

// toLookupd serves a request for this node's lookup API that has arrived on another port.
func (p forwarder) toLookupd(w http.ResponseWriter, req *http.Request) {
	p.serveHere(w, innerRequest(req), p.admin.Doors.Lookupd)
}

// toNsqd passes a request on to the nsqd API of the node in its path, for a command that can reach only this port.
func (p forwarder) toNsqd(w http.ResponseWriter, req *http.Request) {
	node := req.PathValue("node")
	if node == nodehttp.Self || node == p.admin.Address {
		p.serveHere(w, innerRequest(req), p.admin.Doors.Nsqd)
		return
	}
	members, err := p.admin.recentMembers(req.Context())
	if err != nil {
		writeFailure(w, nodehttp.NotPassed, err)
		return
	}
	// The address of a member that is down may belong to another program by now.
	id := req.Header.Get(nodehttp.NodeHeader)
	i := slices.IndexFunc(members, func(m *member) bool { return m.Address == node && m.reachable() && (id == "" || m.ID == id) })
	if i < 0 {
		writeFailure(w, nodehttp.NotPassed, errors.New("no live member has this address"))
		return
	}
	p.forward(w, innerRequest(req), members[i])
}

// innerRequest returns a copy of a request without the /via/... prefix of its path.
func innerRequest(req *http.Request) *http.Request {
	req = req.Clone(req.Context())
	req.URL.Path, req.URL.RawPath = "/"+req.PathValue("path"), ""
	req.RequestURI = req.URL.RequestURI()
	return req
}

// admit reports whether the caller may send a request to an API. If not, it writes the refusal.
func (p forwarder) admit(w http.ResponseWriter, req *http.Request, to GuardedAPI) (needs []access.Need, admitted bool) {
	needs, known := to.Needs(req)
	// Forwarding serves the command-line tools, which neither set options (PUT) nor read profiles.
	if !known || req.Method == http.MethodPut || strings.HasPrefix(req.URL.Path, "/debug/") {
		writeError(w, errUnknownPath)
		return nil, false
	}
	portStricterThanNsqd := access.LimitOf(req.Context()) > access.LikeNsqd
	if strings.HasPrefix(req.URL.Path, "/config/") && portStricterThanNsqd && UserOf(req.Context()).Name == "" {
		needs = append(needs, access.Need{Rights: access.Manage}) // the URL of an authorization server may hold a password
	}
	if err := p.admin.Allow(req.Context(), needs...); err != nil {
		writeRefusal(w, req, err)
		return nil, false
	}
	return needs, true
}

// serveHere checks the user's rights for a request, and passes it in her name to one of this node's own APIs.
func (p forwarder) serveHere(w http.ResponseWriter, req *http.Request, to GuardedAPI) {
	if _, admitted := p.admit(w, req, to); !admitted {
		return
	}
	user := UserOf(req.Context())
	to.ServeHTTP(w, req.WithContext(access.As(req.Context(), &user.Principal)))
}

// forward proxies a request to a member's nsqd API. The member trusts this node, so forward refuses any request through
// which the user could gain rights that she lacks.
func (p forwarder) forward(w http.ResponseWriter, req *http.Request, to *member) {
	needs, admitted := p.admit(w, req, p.admin.Doors.Nsqd)
	if !admitted {
		return
	}
	user := UserOf(req.Context())
	needsFilteredAnswer := func(n access.Need) bool { return n.SomeTopic && !user.May(access.Need{Rights: n.Rights}) }
	if slices.ContainsFunc(needs, needsFilteredAnswer) {
		writeFailure(w, nodehttp.NotPassed, errors.New("its answer may have topics that you may not see"))
		return
	}
	port, limit := p.admin.nsqd(to).port, int64(maxPassedBody)
	if !user.May(access.Need{Rights: access.AllRights}) {
		port.Token, limit = "", user.maxBodyBytes() // the token of nodes has all rights
	}
	if token := access.BearerToken(req); token != "" {
		port.Token = token
	}
	// Some routes check rights for each message. Without a token, the member would use those of this node's certificate.
	if port.Token == "" && user.Name != "" {
		writeFailure(w, nodehttp.NotPassed, errors.New("only a login by token can be passed on"))
		return
	}
	// The member cannot know that the port of an anonymous caller is read-only.
	if port.Token == "" && req.URL.Path == "/config/auth_http_addresses" && !user.May(access.Need{Rights: access.Profile}) {
		writeFailure(w, nodehttp.NotPassed, errors.New("its answer may have a password"))
		return
	}
	port.Header = http.Header{"User-Agent": {req.UserAgent()}}
	body, err := io.ReadAll(http.MaxBytesReader(w, req.Body, limit))
	if err != nil {
		writeFailure(w, nodehttp.NotPassed, err)
		return
	}
	resp, err := port.Send(req.Context(), nodehttp.Request{Method: req.Method, Target: req.RequestURI, Node: to.ID, Body: body})
	switch {
	case nodehttp.NeverArrived(err):
		writeFailure(w, nodehttp.NotPassed, shortError(err))
	case err != nil:
		writeFailure(w, nodehttp.NoAnswer, shortError(err))
	default:
		copyResponse(w, resp)
	}
}

func copyResponse(w http.ResponseWriter, resp *http.Response) {
	defer resp.Body.Close()
	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.StatusCode)
	if _, err := io.Copy(w, resp.Body); err != nil {
		panic(http.ErrAbortHandler) // otherwise a part of the answer would look like all of it
	}
}

func writeFailure(w http.ResponseWriter, message string, why error) {
	writeJSON(w, http.StatusBadGateway, nodehttp.StatusError{Message: message, Reason: why.Error()})
}

var errNoUpgrade = &apiError{http.StatusUpgradeRequired,
	"UPGRADE_REQUIRED: the header Upgrade did not reach the node: " +
		"make the proxy in front of it pass on Upgrade and Connection, as for WebSockets"}

// toTCP hands the connection to this node's TCP protocol, for pub and tail. It checks the rights to publish and consume
// here if that protocol has no login, or if the pages are read-only, which that protocol would not enforce.
func (p forwarder) toTCP(w http.ResponseWriter, req *http.Request) {
	a := p.admin
	if a.Doors.TCP == nil {
		writeError(w, errUnknownPath)
		return
	}
	if !strings.EqualFold(req.Header.Get("Upgrade"), nodehttp.TCPProtocol) {
		w.Header().Set("Upgrade", nodehttp.TCPProtocol)
		writeError(w, errNoUpgrade)
		return
	}
	if !a.Gate.GuardsTCP() || a.readOnly(req.Context()) {
		if err := a.Allow(req.Context(), access.Need{Rights: access.Publish | access.Consume}); err != nil {
			writeRefusal(w, req, err)
			return
		}
	}
	conn, _, err := http.NewResponseController(w).Hijack() // nothing is buffered: the client waits for the answer
	if err != nil {
		writeError(w, errInternal)
		return
	}
	_ = conn.SetDeadline(time.Time{})
	// If this fails, so does the first read.
	_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+nodehttp.TCPProtocol+"\r\n\r\n")
	a.Doors.TCP(conn)
}
