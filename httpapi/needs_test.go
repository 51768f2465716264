package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/access"
)

// Who may call a route for the topic orders and its channel billing, if every client must log in.
const (
	anybody       = "stranger " + viewers
	viewers       = "outsider " + topicViewers
	topicViewers  = "publisher consumer neighbour manager " + meshViewers
	meshViewers   = "viewer " + operators
	operators     = "operator " + admins
	admins        = "admin"
	publishers    = "publisher manager " + operators
	topicReaders  = "neighbour " + channelReader
	channelReader = "consumer " + topicOperator
	topicOperator = "manager " + operators
	topicAdmins   = "manager " + admins
)

// The option that first closes a route to strangers. Each one also closes what those before it do.
const (
	byAuthServer = iota
	byUsersFile
	byGuardAPI
	byAuthClients
	never
)

type rule struct {
	who      string
	closedBy int
}

// rules has every route of both APIs, and the variants of some. A new route fails the test until it is listed here.
var rules = map[rule]string{
	{anybody, never}: "GET /ping, GET /info, GET /health/live, GET /health/ready, GET /lookup, GET /channels, GET /mesh, " +
		"GET /nodes, GET /watch",
	{viewers, byAuthClients}:      "GET /topics, GET /stats, GET /disk, GET /vitals",
	{topicViewers, byAuthClients}: "GET /policy",
	{meshViewers, byAuthClients}: "GET /definition, GET /drain, GET /journals, GET /remembered, GET /history, GET /history/base, " +
		"GET /history/trends, GET /metrics, GET /config/:opt, GET /debug, GET /raft",

	{publishers, byGuardAPI}:    "POST /pub, POST /mpub, POST /cancel",
	{topicOperator, byGuardAPI}: "POST /topic/pause, POST /topic/unpause, POST /channel/pause, POST /channel/unpause",
	{operators, byGuardAPI}: "GET /debug/pprof, GET /debug/pprof/, GET /debug/pprof/cmdline, GET /debug/pprof/profile, GET /debug/pprof/symbol, " +
		"POST /debug/pprof/symbol, GET /debug/pprof/heap, GET /debug/pprof/goroutine, GET /debug/pprof/block, GET /debug/pprof/threadcreate, " +
		"PUT /debug/setblockrate, POST /debug/freememory",
	{topicAdmins, byGuardAPI}: "POST /topic/create, POST /topic/delete, POST /topic/empty, POST /topic/tombstone, POST /topic/untombstone, " +
		"POST /channel/create, POST /channel/delete, POST /channel/empty",
	{admins, byGuardAPI}: "POST /drain, POST /drain/cancel, PUT /config/:opt, POST /mesh/forget, POST /policy/set, POST /policy/delete, " +
		"POST /policy/change, POST /policy/preview, POST /definition/compare, " +
		"POST /raft/transfer, POST /raft/remove, POST /raft/snapshot, POST /raft/on, POST /raft/off",

	{topicOperator, byUsersFile}: "POST /channel/requeue, POST /channel/release, POST /channel/retry, POST /topic/waiting/return, POST /channel/waiting/return",
	{topicAdmins, byUsersFile}:   "POST /topic/waiting/drop, POST /channel/waiting/drop",
	{operators, byUsersFile}:     "GET /audit, POST /client/disconnect",

	{topicReaders, byAuthServer}: "GET /messages, GET /topic/peek, POST /find",
	{channelReader, byAuthServer}: "GET /channel/peek, GET /messages/find, GET /channel/keys, GET /channel/errors, GET /channel/traces, " +
		"POST /receive, POST /finish, POST /fail, POST /reject, POST /postpone, POST /touch",
	{topicOperator, byAuthServer}: "POST /reschedule",
	{operators, byAuthServer}:     "GET /message/peek",
	{topicAdmins, byAuthServer}: "POST /channel/replay, POST /channel/create from=start, " +
		"POST /channel/move to=orders2, POST /topic/waiting/move to=orders2, POST /channel/waiting/move to=orders2",
	{admins, byAuthServer}: `POST /channel/move, POST /topic/waiting/move, POST /channel/waiting/move, POST /policy/set {"dead\u002dletter-topic":"a"}, ` +
		`POST /policy/change {"dead-letter-topic":7}, POST /policy/change {"Dead_Letter_Topic":"a"}, GET /backup, GET /backup/messages, POST /backup/hold, POST /backup/done, POST /restore`,
}

// testUsers returns a users file with a token for every kind of user.
func testUsers(t *testing.T) (*access.Users, map[string]string) {
	t.Helper()
	file, tokens := filepath.Join(t.TempDir(), "users"), map[string]string{"stranger": "nsq_wrong"}
	for name, text := range map[string]string{
		"viewer": "", "operator": "", "admin": "", "publisher": "publish=orders*", "consumer": "consume=orders*:billing",
		"neighbour": "consume=orders:mail", "manager": "manage=orders*", "outsider": "manage=other*",
	} {
		role, _ := access.ParseRole(name)
		var grants []access.Grant
		if kind, pattern, ok := strings.Cut(text, "="); ok {
			g, err := access.ParseGrant(kind, pattern)
			if err != nil {
				t.Fatal(err)
			}
			grants = append(grants, g)
		}
		if err := access.AddToken(file, name, role, func(token string) error { tokens[name] = token; return nil }, grants...); err != nil {
			t.Fatal(err)
		}
	}
	users, err := access.OpenUsers(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return users, tokens
}

// fullRouters returns both APIs with all optional routes. Nothing is behind them.
func fullRouters(gate *access.Gate) []*router {
	log := slog.New(slog.DiscardHandler)
	nsqd := NewNsqd(NsqdOptions{Metadata: struct{ Metadata }{}, History: struct{ History }{}, Audit: noAudit,
		Gate: gate, Log: log})
	lookupd := NewLookupd(LookupdOptions{Metadata: struct{ LookupdMetadata }{}, Mesh: struct{ Mesh }{}, Raft: struct{ Raft }{}, Gate: gate, Log: log})
	return []*router{nsqd.routes, lookupd.(*router)}
}

func noAudit() (json.RawMessage, error) { return nil, nil }

// receiptOfBilling is a receipt for the channel orders:billing.
const receiptOfBilling = "AQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAFvcmRlcnM6YmlsbGluZwAAAAAAAAAAAAAAAAAAAAAA"

// passes reports whether a request gets past the guard. Its context has ended, so that profiles and watches return at once.
func passes(t *testing.T, r *router, call, token string) bool {
	words := append(strings.Fields(call), "")
	query, body := words[2], ""
	if strings.HasPrefix(query, "{") {
		query, body = "", query
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	target := fmt.Sprintf("%s?%s&topic=orders&channel=billing&pattern=orders&to=secrets&delay=0&receipt=%s", words[1], query, receiptOfBilling)
	req, w := httptest.NewRequestWithContext(ctx, words[0], target, strings.NewReader(body)), httptest.NewRecorder()
	req.Header.Set("Authorization", "Bearer "+token)
	r.ServeHTTP(w, req)
	refused := w.Code == http.StatusUnauthorized || w.Code == http.StatusForbidden
	if refused && !strings.Contains(w.Body.String(), "the right to ") {
		t.Errorf("%s: the refusal names no right: %s", call, w.Body)
	}
	return !refused
}

// eachRule calls check for every variant of every route.
func eachRule(t *testing.T, gate *access.Gate, check func(r *router, call string, want rule)) {
	t.Helper()
	for _, r := range fullRouters(gate) {
		for _, route := range r.Routes() {
			listed := false
			for want, calls := range rules {
				for call := range strings.SplitSeq(calls, ", ") {
					if listed = listed || call == route; call == route || strings.HasPrefix(call, route+" ") {
						check(r, call, want)
					}
				}
			}
			if !listed {
				t.Errorf("%s is missing in rules", route)
			}
		}
	}
}

func TestEveryRouteAgainstEveryKindOfUser(t *testing.T) {
	users, tokens := testUsers(t)
	eachRule(t, access.NewGate(access.Options{Users: users, Clients: true}), func(r *router, call string, want rule) {
		for name, token := range tokens {
			may := slices.Contains(strings.Fields(want.who), name)
			if may && strings.Contains(call, " /debug/") && name != "operator" { // profiles are slow
				continue
			}
			if got := passes(t, r, call, token); got != may {
				t.Errorf("%s by %s passes: %t, want %t", call, name, got, may)
			}
		}
	})
}

func TestEachOptionClosesItsRoutesToStrangers(t *testing.T) {
	users, _ := testUsers(t)
	for option, o := range map[int]access.Options{
		byAuthServer: {Servers: access.NewServers(access.ServerOptions{})},
		byUsersFile:  {Users: users},
		byGuardAPI:   {Users: users, Changes: true},
	} {
		eachRule(t, access.NewGate(o), func(r *router, call string, want rule) {
			if got := passes(t, r, call, ""); got != (option < want.closedBy) {
				t.Errorf("with option %d, %s passes: %t", option, call, got)
			}
		})
	}
}
