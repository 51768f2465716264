package access

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ServerOptions configures Servers.
type ServerOptions struct {
	// Addresses holds each server as host:port, which is asked at /auth, or as a URL that is used as
	// it is.
	Addresses []string

	// Post sends the query as JSON in a POST, instead of in the URL of a GET.
	Post bool

	ConnectTimeout time.Duration

	// RequestTimeout limits each request to a server, including the time to connect.
	RequestTimeout time.Duration

	// TLS may be nil, which trusts the system's CAs.
	TLS *tls.Config

	Log *slog.Logger

	// Secure adapts the transport, so that it uses CAs that are reloaded later. It may be nil.
	Secure func(*http.Transport)
}

// maxAuthAnswer limits the size of an answer. It is larger than any sensible list of authorizations.
const maxAuthAnswer = 8 << 20

var errNoAuthServer = errors.New("no authorization server configured")

// errQueryRefused is how some servers answer a wrong secret. It is no outage, but unlike ErrUnknown it
// is too vague to end a connection that was authorized before.
var errQueryRefused = errors.New("the query was refused")

// Servers asks one of several equal authorization servers over HTTP. Its methods may be called from several goroutines.
type Servers struct {
	urls []string

	// post sends the parameters of a query as JSON in a POST, and not in the URL of a GET.
	post bool

	client *http.Client
	log    *slog.Logger
}

// NewServers returns a client for the servers. It does not contact them yet.
func NewServers(o ServerOptions) *Servers {
	s := &Servers{post: o.Post, log: o.Log}
	for _, address := range o.Addresses {
		if !strings.Contains(address, "://") {
			address = "http://" + address + "/auth"
		}
		s.urls = append(s.urls, address)
	}
	transport := &http.Transport{
		DialContext:         (&net.Dialer{Timeout: o.ConnectTimeout}).DialContext,
		TLSHandshakeTimeout: o.ConnectTimeout,
		TLSClientConfig:     o.TLS,
		IdleConnTimeout:     15 * time.Second, // clients that reconnect together share connections
	}
	if o.Secure != nil {
		o.Secure(transport)
	}
	s.client = &http.Client{Timeout: o.RequestTimeout, Transport: transport}
	return s
}

// Query asks the servers one after another, from a random one on, until one gives a valid answer. An answer that grants
// nothing is valid.
func (s *Servers) Query(ctx context.Context, creds Credentials) (*Principal, error) {
	if len(s.urls) == 0 {
		return nil, errNoAuthServer
	}
	params := url.Values{"remote_ip": {creds.RemoteIP}, "tls": {strconv.FormatBool(creds.TLS)}, "common_name": {creds.CommonName}, "secret": {creds.Secret}}
	var failures []error
	start := rand.IntN(len(s.urls))
	for i := range s.urls {
		server := s.urls[(start+i)%len(s.urls)]
		a, err := s.ask(ctx, server, params)
		if err == nil {
			if len(failures) > 0 {
				s.log.Warn("authorization servers failed before another answered", "err", errors.Join(failures...))
			}
			return a, nil
		}
		failures = append(failures, fmt.Errorf("query authorization server %s: %w", withoutPassword(server), err))
	}
	return nil, errors.Join(failures...)
}

// ask asks one server, a second time over HTTPS if it insists on that.
func (s *Servers) ask(ctx context.Context, server string, params url.Values) (*Principal, error) {
	status, body, err := s.send(ctx, server, params)
	if err != nil {
		return nil, err
	}
	if status == http.StatusForbidden {
		if secure, ok := onHTTPS(server, body); ok {
			if status, body, err = s.send(ctx, secure, params); err != nil {
				return nil, err
			}
		}
	}
	switch status {
	case http.StatusOK:
		return ParseAuthorization(body, time.Now())
	case http.StatusUnauthorized, http.StatusForbidden:
		return nil, fmt.Errorf("got status %d: %w", status, ErrUnknown)
	case http.StatusBadRequest, http.StatusNotFound, http.StatusUnprocessableEntity:
		return nil, fmt.Errorf("got status %d: %w", status, errQueryRefused)
	}
	return nil, fmt.Errorf("got status %d", status)
}

// send sends one query to a server, and returns the answer whatever its status. Its errors leave out
// the URL, which may hold the client's secret.
func (s *Servers) send(ctx context.Context, server string, params url.Values) (status int, body []byte, err error) {
	method, target, payload := http.MethodGet, server+"?"+params.Encode(), []byte(nil)
	if s.post {
		method, target = http.MethodPost, server
		payload, _ = json.Marshal(params) // a map of strings cannot fail
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(payload))
	if err != nil {
		return 0, nil, withoutURL(err)
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	if s.post {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return 0, nil, withoutURL(err)
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxAuthAnswer+1))
	if err != nil {
		return 0, nil, fmt.Errorf("read answer: %w", err)
	}
	if len(body) > maxAuthAnswer {
		return 0, nil, fmt.Errorf("answer exceeds %d bytes", maxAuthAnswer)
	}
	return resp.StatusCode, body, nil
}

// withoutURL drops the URL from an error, because it holds the client's secret and errors are logged.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("%s: %w", strings.ToLower(e.Op), e.Err)
	}
	return err
}

func withoutPassword(server string) string {
	if u, err := url.Parse(server); err == nil {
		return u.Redacted()
	}
	return server
}

// onHTTPS returns the HTTPS form of a plain URL if the body of a refusal names a port for it.
func onHTTPS(server string, refusal []byte) (string, bool) {
	var answer struct {
		Port int `json:"https_port"`
	}
	u, err := url.Parse(server)
	if err != nil || u.Scheme != "http" {
		return "", false
	}
	if err := json.Unmarshal(refusal, &answer); err != nil || answer.Port <= 0 {
		return "", false
	}
	u.Scheme = "https"
	u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(answer.Port))
	return u.String(), true
}

// serverGrant is one entry of an authorization server's answer. Its patterns are searched for, not matched as a whole.
type serverGrant struct {
	rights   Rights
	topic    *regexp.Regexp
	channels []*regexp.Regexp
}

// allows reports whether an entry from an authorization server permits a request, by the rules of stock nsqd. A publish
// has the channel "", so a list of named channels forbids publishing, and an empty list forbids everything.
func (g *serverGrant) allows(n Need) bool {
	switch {
	case g.rights&n.Rights == 0 || len(g.channels) == 0:
		return false
	case n.SomeTopic:
		return true
	case !g.covers(n.Topic):
		return false
	}
	return n.anyChannelWillDo() || slices.ContainsFunc(g.channels, func(c *regexp.Regexp) bool { return c.MatchString(n.Channel) })
}

// everyName matches the usual ways to write a regular expression for all names.
var everyName = regexp.MustCompile(`^(\^?\.[*+]\$?)?$`)

// covers reports whether the grant's regular expression matches a topic. For a wildcard pattern or the whole mesh (""),
// only a catch-all expression such as .* counts.
func (g *serverGrant) covers(topic string) bool {
	if topic == "" || strings.Contains(topic, "*") {
		return everyName.MatchString(g.topic.String())
	}
	return g.topic.MatchString(topic)
}

// authAnswer is the JSON of an authorization server.
type authAnswer struct {
	// TTL says for how many seconds the answer is valid.
	TTL int64 `json:"ttl"`

	Identity       string      `json:"identity"`
	IdentityURL    string      `json:"identity_url"`
	Authorizations []authEntry `json:"authorizations"`
}

// authEntry is one grant in an authAnswer. Topic and Channels are regular expressions.
type authEntry struct {
	Topic string `json:"topic"`

	// Permissions holds "publish", "subscribe" or both.
	Permissions []string `json:"permissions"`

	Channels []string `json:"channels"`
}

// ParseAuthorization reads the answer of an authorization server that arrived now. One bad entry makes the whole answer invalid.
func ParseAuthorization(body []byte, now time.Time) (*Principal, error) {
	var answer authAnswer
	err := json.Unmarshal(body, &answer)
	// Some servers refuse with status 200 and no ttl. An answer that is not JSON, such as a proxy's page, is an outage.
	if answer.TTL <= 0 && (json.Valid(body) || len(bytes.TrimSpace(body)) == 0) {
		return nil, fmt.Errorf("authorization has ttl %d: %w", answer.TTL, errQueryRefused)
	}
	if err != nil {
		return nil, fmt.Errorf("decode authorization: %w", err)
	}
	a := &Principal{
		Name:    answer.Identity,
		URL:     answer.IdentityURL,
		expires: now.Add(time.Duration(min(answer.TTL, math.MaxInt64/int64(time.Second))) * time.Second),
	}
	for _, e := range answer.Authorizations {
		g, err := e.grant()
		if err != nil {
			return nil, err
		}
		a.grants = append(a.grants, g)
	}
	return a, nil
}

// grant converts an entry to rights and compiled patterns. It fails for an unknown permission or a
// bad pattern.
func (e authEntry) grant() (g *serverGrant, err error) {
	g = new(serverGrant)
	for _, permission := range e.Permissions {
		switch permission {
		case "publish":
			g.rights |= View | Publish
		case "subscribe":
			g.rights |= View | Consume
		default:
			return nil, fmt.Errorf("authorization has unknown permission %q", permission)
		}
	}
	if g.topic, err = regexp.Compile(e.Topic); err != nil {
		return nil, fmt.Errorf("compile topic pattern: %w", err)
	}
	for _, pattern := range e.Channels {
		c, err := regexp.Compile(pattern)
		if err != nil {
			return nil, fmt.Errorf("compile channel pattern: %w", err)
		}
		g.channels = append(g.channels, c)
	}
	return g, nil
}
