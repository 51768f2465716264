package nsqd

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/node/access"
)

// Authorizer says who a client is and what it may do. An access.Gate is one.
type Authorizer interface {
	Identify(context.Context, access.Credentials) (*access.Principal, error)
	Check(entry access.Door, from string, p *access.Principal, needs ...access.Need) error
	RecordStranger(entry access.Door, from string, why error)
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
	if c.server.o.Auth == nil && c.server.IgnoresAuth {
		c.work.answers = appendFrame(c.work.answers, frameResponse, `{"identity":"","identity_url":"","permission_count":0}`)
		return nil
	}
	if c.server.o.Auth == nil {
		return fail(authDisabled, "AUTH disabled")
	}
	var state *tls.ConnectionState
	if c.tls != nil {
		state = new(c.tls.ConnectionState())
	}
	c.credentials = new(access.NewCredentials(c.raw.RemoteAddr().String(), state, string(secret)))
	if err := c.authorize(); err != nil {
		return err
	}
	if c.auth.Count() == 0 {
		return c.refuseAnonymous(fail(unauthorized, "AUTH no authorizations found"))
	}
	c.updateNeedsLogin()
	answer, err := json.Marshal(struct {
		Identity    string `json:"identity"`
		IdentityURL string `json:"identity_url"`
		Count       int    `json:"permission_count"`
	}{c.auth.Name, c.auth.URL, c.auth.Count()})
	if err != nil {
		return fail(authError, "AUTH error %v", err)
	}
	c.work.answers = appendFrame(c.work.answers, frameResponse, answer)
	return nil
}

// updateNeedsLogin sets c.needsLogin. A required client certificate is a login too.
func (c *conn) updateNeedsLogin() {
	o := &c.server.o
	wantsCertificate := o.TLSRequired && o.TLS != nil && o.TLS.ClientAuth != tls.NoClientCert
	c.needsLogin.Store((o.Auth != nil && c.auth == nil) || (wantsCertificate && c.tls == nil))
}

// authorize fetches the client's identity and permissions from the Authorizer, and stores them in
// c.auth. That may take long, so it sends pending answers first.
func (c *conn) authorize() error {
	if err := c.flush(); err != nil {
		return err
	}
	p, err := c.server.o.Auth.Identify(access.WithSeat(c.server.tcp.Context(), &c.connSlot), *c.credentials)
	if errors.Is(err, access.ErrTooManyConnections) {
		return fail(authFailed, "AUTH failed: %v", err).because(err)
	}
	if err != nil {
		return fail(authFailed, "AUTH failed").because(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.auth = p
	c.info.Authed, c.info.AuthIdentity, c.info.AuthIdentityURL = true, p.Name, p.URL
	return nil
}

// principal returns the client with its permissions, and asks for them again if they have expired.
func (c *conn) principal(verb string) (*access.Principal, error) {
	if c.auth == nil {
		return nil, c.refuseAnonymous(fail(authFirst, "AUTH required before %s", verb))
	}
	if c.auth.Expired(time.Now()) {
		if err := c.authorize(); err != nil {
			return nil, err
		}
	}
	return c.auth, nil
}

// refuseAnonymous reports a client without a valid login to the Authorizer, and returns f.
func (c *conn) refuseAnonymous(f *failure) error {
	c.server.o.Auth.RecordStranger(access.TCP, c.raw.RemoteAddr().String(), f)
	return f
}

// check returns E_UNAUTHORIZED if p lacks the right that a command needs, and otherwise nil. For the
// clients of an authorization server, the error's text is exactly that of a stock nsqd.
func (c *conn) check(verb string, p *access.Principal, n access.Need) error {
	err := c.server.o.Auth.Check(access.TCP, c.raw.RemoteAddr().String(), p, n)
	if err == nil {
		return nil
	}
	f := fail(unauthorized, "AUTH failed for %s on %q %q", verb, n.Topic, n.Channel).because(err)
	if p.BuiltIn() {
		f.text += ": " + err.Error()
	}
	return f
}

func (c *conn) maySubscribe(topic, channel string) error {
	p, err := c.principal("SUB")
	if err != nil {
		return err
	}
	return c.check("SUB", p, access.Need{Rights: access.Consume, Topic: topic, Channel: channel})
}

// mayPublish returns an error unless the client may publish to the topic c.to. A success is cached
// until the client's permissions are fetched again, because the check matches patterns.
func (c *conn) mayPublish(verb string) error {
	to := c.to
	p, err := c.principal(verb)
	if err != nil || p == to.allowed {
		return err
	}
	if err := c.check(verb, p, access.Need{Rights: access.Publish, Topic: to.name}); err != nil {
		return err
	}
	to.allowed = p
	return nil
}
