package pages

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// Each form that acts has a random value in onceField. A second click or a reload sends the same value and the same
// fields again, and gets the outcome of the first time. Only the node that has acted remembers that.

const (
	onceField = "once"

	// keptForms is how many of the latest forms are remembered.
	keptForms = 256

	// noticeLife is how long an outcome is shown after its form was last sent.
	noticeLife = time.Minute

	// maxNotice and maxNext limit the bytes of outcome.Text and outcome.next.
	maxNotice, maxNext = 8 << 10, 8 << 10
)

// The classes of an outcome, as in the style sheet.
const (
	allDone    = "good"
	notAllDone = "warn"
	failed     = "bad"
)

// outcome is what has come of a form. A page shows it as a notice.
type outcome struct {
	Class, Text string

	// Notes lists the further effects of a policy.
	Notes []string

	// Nodes is empty unless the action has concerned several.
	Nodes []nodeOutcome

	// Repeated is set if the form was sent more than once.
	Repeated bool

	// id names the outcome in the parameter done.
	id string

	// next is the page that shows the outcome. It is empty if that is the form itself, because the action has failed.
	next string

	// user is the result of a change of a user, and newToken the token that it has created, if any.
	user     *api.UserChanged
	newToken string
}

// nodeOutcome is a node's part of an outcome.
type nodeOutcome struct{ Node, Class, Label, Text string }

// sentForms remembers the latest forms that have acted.
type sentForms struct {
	// mu guards all, and the fields of its elements. It is not held during an action.
	mu  sync.Mutex
	all []*sentForm
}

type sentForm struct {
	// digest covers the sender, the address and all fields.
	digest [sha256.Size]byte

	who      string
	lastSent time.Time

	// ended is closed when the action has ended. By then the form has an outcome, or is forgotten.
	ended   chan struct{}
	outcome *outcome
}

// once calls act, unless the same form has acted already or is acting. Then it returns that outcome. If act returns an
// error, nothing must have changed, so that the form may act later.
func (s *sentForms) once(req *http.Request, act func() (*outcome, error)) (*outcome, error) {
	for {
		form, isNew := s.enter(req)
		if isNew {
			return s.run(form, act)
		}
		select {
		case <-form.ended:
		case <-req.Context().Done():
			return nil, req.Context().Err()
		}
		// A browser gives up the first request at the second click, so that may have ended before it acted.
		if first := s.repeat(form); first != nil {
			return first, nil
		}
	}
}

// enter finds the form of a request, or adds it. A program that sends no onceField acts each time.
func (s *sentForms) enter(req *http.Request) (form *sentForm, isNew bool) {
	who, salt := admin.UserOf(req.Context()).Name, ""
	if req.PostFormValue(onceField) == "" {
		salt = rand.Text()
	}
	digest := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %s", salt, who, req.URL.Path, req.Form.Encode()))
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.all, func(f *sentForm) bool { return f.digest == digest }); i >= 0 {
		return s.all[i], false
	}
	form = &sentForm{digest: digest, who: who, ended: make(chan struct{})}
	s.all = append(s.all, form)
	return form, true
}

func (s *sentForms) run(form *sentForm, act func() (*outcome, error)) (done *outcome, err error) {
	defer func() { // also after a panic, or a second click would wait forever
		s.mu.Lock()
		defer s.mu.Unlock()
		defer close(form.ended)
		if done == nil {
			s.all = slices.DeleteFunc(s.all, func(f *sentForm) bool { return f == form })
			return
		}
		done.id = rand.Text()
		kept := *done
		kept.Text = strings.Clone(safetext.Brief(kept.Text, maxNotice))
		if kept.next = strings.Clone(kept.next); len(kept.next) > maxNext { // a part of the form would keep all of it in memory
			kept.next, _, _ = strings.Cut(strings.Clone(kept.next[:maxNext]), "?")
		}
		form.outcome, form.lastSent = &kept, time.Now()
		if kept.newToken != "" {
			time.AfterFunc(noticeLife, func() { s.forgetToken(form) })
		}
		s.all = slices.Delete(s.all, 0, max(len(s.all)-keptForms, 0))
	}()
	return act()
}

func (s *sentForms) forgetToken(form *sentForm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	form.outcome.newToken = ""
}

// repeat returns the outcome of a form that was sent again, or nil if it has not acted.
func (s *sentForms) repeat(form *sentForm) *outcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	if form.outcome == nil {
		return nil
	}
	form.outcome.Repeated, form.lastSent = true, time.Now()
	return new(*form.outcome)
}

// recent returns the outcome whose id is in the request's parameter done. It returns nil if there is none, if that has
// expired, or if another user has sent its form.
func (s *sentForms) recent(req *http.Request) *outcome {
	id := req.URL.Query().Get("done")
	if id == "" {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.all {
		if f.outcome != nil && f.outcome.id == id && f.who == admin.UserOf(req.Context()).Name && time.Since(f.lastSent) < noticeLife {
			return new(*f.outcome)
		}
	}
	return nil
}

// link returns the address at which the next page shows the outcome.
func (o *outcome) link() string {
	u, err := url.Parse(o.next)
	if err != nil {
		path, _, _ := strings.Cut(o.next, "?")
		u = &url.URL{Path: path}
	}
	return withParams(u, "done", o.id)
}

// outdatedForm is the notice above a form that was opened during an earlier login.
var outdatedForm = &outcome{Class: failed, Text: "Not done: this form was out of date, because you have logged in again since " +
	"you opened it. You can send it now."}

// sentFields returns the fields of a form that was sent, without a password, and with a token that cannot act.
func sentFields(req *http.Request) url.Values {
	fields := req.PostForm.Clone()
	fields.Del("password")
	fields.Set(admin.TokenField, "outdated")
	return fields
}
