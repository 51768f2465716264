package pages

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// usersPage is the list of users or, if Form has a verb, the form that changes one. It is not live, so that a new token stays on it.
type usersPage struct {
	// List is nil without a users file.
	List *api.Users

	Form    api.UserChange
	Problem string

	// Version is the userVersion of the form's user when the form was opened.
	Version string

	// Changed is the result of the change that was just made, or nil.
	Changed *api.UserChanged

	// NewToken is the token that this change has created. Only sentForms keeps it, for a moment.
	NewToken string

	// Repeated is set if the form of that change was sent again.
	Repeated bool

	// HadPassword is set if the form has come back without the password that was typed.
	HadPassword bool
}

// Roles returns the choices of the form.
func (usersPage) Roles() []access.Role {
	return []access.Role{access.Nobody, access.Viewer, access.Operator, access.Admin}
}

// users shows the list, or the form for ?verb= and ?name=.
func (p *Pages) users(v *visit) (err error) {
	page := &usersPage{}
	v.Title, v.Body = "Users", page
	page.List, err = p.Admin.ListUsers(v.ctx())
	if errors.Is(err, admin.ErrNoUsers) {
		return nil
	}
	if err != nil {
		return err
	}
	if v.wasPosted() { // the form is that of an earlier login
		page.refill(v.req)
		return nil
	}
	i := slices.IndexFunc(page.List.Users, func(u api.ListedUser) bool { return u.Name == v.param("name") })
	switch verb := v.param("verb"); {
	case verb == api.CreateUser:
		page.Form.Verb = verb
	case i >= 0 && slices.Contains([]string{api.ReplaceUser, api.SetUser, api.DeleteUser}, verb):
		page.Form = api.UserChange{Verb: verb, User: page.List.Users[i].User}
		page.Version = p.userVersion(page.Form.Name)
	}
	return nil
}

// userVersion returns a fingerprint of a user's login and rights, which is the same on all nodes. It is empty if there
// is no such user.
func (p *Pages) userVersion(name string) string {
	if p.Users == nil {
		return ""
	}
	for _, account := range p.Users.List() { // ByName would miss a user with a token
		if account.Name == name {
			return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, account.Login(), account.Role, account.Grants)))
		}
	}
	return ""
}

// refill shows the form of a request again.
func (page *usersPage) refill(req *http.Request) {
	page.Form, page.Version, page.HadPassword = typedUser(req), req.PostFormValue("version"), req.PostFormValue("password") != ""
}

// errUserChanged means that the user of a form has changed since it was opened.
var errUserChanged = errors.New("the user has changed")

// changeUser applies the form and renders the list. It cannot redirect, because a user who gives herself a new token is
// logged out by that.
func (p *Pages) changeUser(w http.ResponseWriter, req *http.Request) {
	v, page := p.visit(req), &usersPage{}
	v.Here = "/users"
	page.refill(req)
	name := page.Form.Name
	done, err := p.forms.once(req, func() (*outcome, error) {
		if page.Version != "" && page.Version != p.userVersion(name) {
			return nil, errUserChanged
		}
		change, token, err := withLogin(page.Form, req.PostFormValue("password"))
		if err != nil {
			return nil, err
		}
		changed, err := p.Admin.ChangeUser(v.ctx(), change)
		if err != nil {
			return nil, err
		}
		return &outcome{user: changed, newToken: token}, nil
	})
	switch {
	case err == nil:
		p.renderUsers(w, v, http.StatusOK, &usersPage{Changed: done.user, NewToken: done.newToken, Repeated: done.Repeated})
	case !errors.Is(err, errUserChanged):
		page.Problem = notDone(admin.Cause(err))
		p.renderUsers(w, v, http.StatusBadRequest, page)
	case p.userVersion(name) == "":
		p.renderUsers(w, v, http.StatusConflict, &usersPage{Problem: notDone("the form was out of date, because " + name + " no longer exists")})
	default:
		page.Version = p.userVersion(name)
		page.Problem = notDone("this form was out of date, because " + name + " has changed since you opened it" + p.presentRights(v, name))
		p.renderUsers(w, v, http.StatusConflict, page)
	}
}

// presentRights returns a sentence with a user's login and rights, to be appended to another.
func (p *Pages) presentRights(v *visit, name string) string {
	if list, err := p.Admin.ListUsers(v.ctx()); err == nil {
		for _, u := range list.Users {
			if u.Name == name {
				return ". The login is now by " + u.Login + ", and the rights are: " + u.Rights()
			}
		}
	}
	return ""
}

func (p *Pages) renderUsers(w http.ResponseWriter, v *visit, status int, page *usersPage) {
	page.List, _ = p.Admin.ListUsers(v.ctx()) // whoever may change them may list them
	p.render(w, v, status, "users", "Users", page)
}

// typedUser returns the change that a form asks for, without a hash. If no login is chosen, a password that was typed decides.
func typedUser(req *http.Request) api.UserChange {
	field := req.PostFormValue
	c := api.UserChange{Verb: field("verb")}
	c.User = api.User{Name: strings.TrimSpace(field("name")), Role: field("role"), Login: field("login"), Grants: strings.Fields(field("grants"))}
	if c.Login == "" && field("password") != "" {
		c.Login = access.WithPassword
	}
	return c
}

// withLogin adds the hash of a password or of a new token to a change. It also returns that token.
func withLogin(c api.UserChange, password string) (_ api.UserChange, token string, err error) {
	if c.Login == "" && c.Verb == api.CreateUser {
		c.Login = access.WithToken
	}
	var login access.Login
	switch {
	case c.Login == access.WithPassword:
		login, err = access.NewPassword(password)
	case password != "":
		err = errors.New("choose the login with a password, or leave the password empty")
	case c.Login == access.WithToken:
		token, login = access.NewToken()
	}
	c.Hash = login.Hash
	return c, token, err
}
