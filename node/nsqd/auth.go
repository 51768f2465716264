package nsqd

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
	"strconv"
	"strings"
	"time"
)

// Authorizer looks up the permissions of a client that sent AUTH.
type Authorizer interface {
	Query(ctx context.Context, q AuthQuery) (*Authorization, error)
}

// AuthQuery describes a client to an authorization server.
type AuthQuery struct {
	RemoteIP   string // empty on a Unix socket
	TLS        bool
	CommonName string // of the client's certificate, if it showed one
	Secret     string // the body of AUTH
}

// AuthOptions configures AuthServers.
type AuthOptions struct {
	Addresses      []string // host:port, or a URL that is used as it is
	Post           bool     // send the query as JSON in a POST; otherwise in the URL of a GET
	ConnectTimeout time.Duration
	RequestTimeout time.Duration // for one server, connecting included
	TLS            *tls.Config   // nil trusts the system's authorities
	Log            *slog.Logger
}

// maxAuthAnswer limits the size of an answer. It is larger than any sensible list of authorizations.
const maxAuthAnswer = 8 << 20

var errNoAuthServer = errors.New("no authorization server configured")

// AuthServers asks one of several equal authorization servers over HTTP. Its methods may be called from several goroutines.
type AuthServers struct {
	urls   []string
	post   bool
	client *http.Client
	log    *slog.Logger
}

// NewAuthServers returns a client for the servers. It does not contact them yet.
func NewAuthServers(o AuthOptions) *AuthServers {
	s := &AuthServers{post: o.Post, log: o.Log}
	for _, address := range o.Addresses {
		if !strings.Contains(address, "://") {
			address = "http://" + address + "/auth"
		}
		s.urls = append(s.urls, address)
	}
	s.client = &http.Client{
		Timeout: o.RequestTimeout,
		Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: o.ConnectTimeout}).DialContext,
			TLSHandshakeTimeout: o.ConnectTimeout,
			TLSClientConfig:     o.TLS,
			IdleConnTimeout:     15 * time.Second, // clients that reconnect together share connections
		},
	}
	return s
}

// Query asks the servers one after another, from a random one on, until one gives a valid answer. An answer that grants
// nothing is valid.
func (s *AuthServers) Query(ctx context.Context, q AuthQuery) (*Authorization, error) {
	if len(s.urls) == 0 {
		return nil, errNoAuthServer
	}
	params := url.Values{"remote_ip": {q.RemoteIP}, "tls": {strconv.FormatBool(q.TLS)}, "common_name": {q.CommonName}, "secret": {q.Secret}}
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
		failures = append(failures, fmt.Errorf("query authorization server %s: %w", server, err))
	}
	return nil, errors.Join(failures...)
}

// ask asks one server, a second time over HTTPS if it insists on that.
func (s *AuthServers) ask(ctx context.Context, server string, params url.Values) (*Authorization, error) {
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
	if status != http.StatusOK {
		return nil, fmt.Errorf("got status %d", status)
	}
	return parseAuthorization(body, time.Now())
}

func (s *AuthServers) send(ctx context.Context, server string, params url.Values) (status int, body []byte, err error) {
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

// Authorization holds the permissions that an authorization server has granted to a client. It is immutable.
type Authorization struct {
	Identity    string
	IdentityURL string

	grants  []grant
	expires time.Time
}

// grant is one entry of an authorization server's answer. Its patterns are searched for, not matched as a whole.
type grant struct {
	topic              *regexp.Regexp
	channels           []*regexp.Regexp
	publish, subscribe bool
}

// Count returns the number of entries granted; with none the client may do nothing.
func (a *Authorization) Count() int { return len(a.grants) }

// Expired reports whether the server must be asked again.
func (a *Authorization) Expired(now time.Time) bool { return !now.Before(a.expires) }

// MayPublish reports whether the client may publish to the topic. A publisher has no channel, so one of the channel
// patterns must match the empty string: a list of definite channels forbids publishing, as does an empty list.
func (a *Authorization) MayPublish(topic string) bool {
	for i := range a.grants {
		if g := &a.grants[i]; g.publish && g.covers(topic, "") {
			return true
		}
	}
	return false
}

// MaySubscribe reports whether the client may consume the channel.
func (a *Authorization) MaySubscribe(topic, channel string) bool {
	for i := range a.grants {
		if g := &a.grants[i]; g.subscribe && g.covers(topic, channel) {
			return true
		}
	}
	return false
}

func (g *grant) covers(topic, channel string) bool {
	if !g.topic.MatchString(topic) {
		return false
	}
	for _, c := range g.channels {
		if c.MatchString(channel) {
			return true
		}
	}
	return false
}

// authAnswer is the JSON of an authorization server.
type authAnswer struct {
	TTL            int64       `json:"ttl"` // seconds
	Identity       string      `json:"identity"`
	IdentityURL    string      `json:"identity_url"`
	Authorizations []authEntry `json:"authorizations"`
}

type authEntry struct {
	Topic       string   `json:"topic"`
	Permissions []string `json:"permissions"`
	Channels    []string `json:"channels"`
}

// parseAuthorization reads an answer that arrived now. One bad entry makes the whole answer invalid.
func parseAuthorization(body []byte, now time.Time) (*Authorization, error) {
	var answer authAnswer
	if err := json.Unmarshal(body, &answer); err != nil {
		return nil, fmt.Errorf("decode authorization: %w", err)
	}
	if answer.TTL <= 0 {
		return nil, fmt.Errorf("authorization has ttl %d", answer.TTL)
	}
	a := &Authorization{
		Identity:    answer.Identity,
		IdentityURL: answer.IdentityURL,
		expires:     now.Add(time.Duration(min(answer.TTL, math.MaxInt64/int64(time.Second))) * time.Second),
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

func (e authEntry) grant() (g grant, err error) {
	for _, permission := range e.Permissions {
		switch permission {
		case "publish":
			g.publish = true
		case "subscribe":
			g.subscribe = true
		default:
			return g, fmt.Errorf("authorization has unknown permission %q", permission)
		}
	}
	if g.topic, err = regexp.Compile(e.Topic); err != nil {
		return g, fmt.Errorf("compile topic pattern: %w", err)
	}
	for _, pattern := range e.Channels {
		c, err := regexp.Compile(pattern)
		if err != nil {
			return g, fmt.Errorf("compile channel pattern: %w", err)
		}
		g.channels = append(g.channels, c)
	}
	return g, nil
}

// authenticate handles AUTH. The authorization applies to the whole connection.
func (c *conn) authenticate(parameter []byte) error {
	if c.state.Load() != stateInit {
		return fail(invalid, "cannot AUTH in current state")
	}
	if parameter != nil {
		return fail(invalid, "AUTH invalid number of parameters")
	}
	secret, err := c.readBody("AUTH")
	if err != nil {
		return err
	}
	if c.auth != nil {
		return fail(invalid, "AUTH already set")
	}
	if c.server.o.Auth == nil {
		return fail(authDisabled, "AUTH disabled")
	}
	c.secret = string(secret)
	if err := c.authorize(); err != nil {
		return err
	}
	if c.auth.Count() == 0 {
		return fail(unauthorized, "AUTH no authorizations found")
	}
	answer, err := json.Marshal(struct {
		Identity    string `json:"identity"`
		IdentityURL string `json:"identity_url"`
		Count       int    `json:"permission_count"`
	}{c.auth.Identity, c.auth.IdentityURL, c.auth.Count()})
	if err != nil {
		return fail(authError, "AUTH error %v", err)
	}
	c.work.answers = appendFrame(c.work.answers, frameResponse, answer)
	return nil
}

// authorize queries the authorization server for the client's permissions. It sends pending answers first.
func (c *conn) authorize() error {
	if err := c.flush(); err != nil {
		return err
	}
	q := AuthQuery{RemoteIP: remoteHost(c.raw), TLS: c.tls != nil, Secret: c.secret}
	if c.tls != nil {
		if certs := c.tls.ConnectionState().PeerCertificates; len(certs) > 0 {
			q.CommonName = certs[0].Subject.CommonName
		}
	}
	a, err := c.server.o.Auth.Query(c.server.tcp.Context(), q)
	if err != nil {
		return fail(authFailed, "AUTH failed").because(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.auth = a
	c.info.Authed, c.info.AuthIdentity, c.info.AuthIdentityURL = true, a.Identity, a.IdentityURL
	return nil
}

// authorization returns the client's permissions, and queries the server again if they have expired.
func (c *conn) authorization(verb string) (*Authorization, error) {
	if c.auth == nil {
		return nil, fail(authFirst, "AUTH required before %s", verb)
	}
	if c.auth.Expired(time.Now()) {
		if err := c.authorize(); err != nil {
			return nil, err
		}
	}
	return c.auth, nil
}

func (c *conn) maySubscribe(topic, channel string) error {
	a, err := c.authorization("SUB")
	if err != nil {
		return err
	}
	if !a.MaySubscribe(topic, channel) {
		return fail(unauthorized, "AUTH failed for SUB on %q %q", topic, channel)
	}
	return nil
}

// mayPublish checks the permission to publish. It caches the result for each topic, because the check matches regular expressions.
func (c *conn) mayPublish(verb string) error {
	to := c.to
	a, err := c.authorization(verb)
	if err != nil || a == to.allowed {
		return err
	}
	if !a.MayPublish(to.name) {
		return fail(unauthorized, "AUTH failed for %s on %q %q", verb, to.name, "")
	}
	to.allowed = a
	return nil
}
