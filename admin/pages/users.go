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

	// NewToken is the token that this change has created. It is shown once, and stored nowhere.
	NewToken string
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
	account := p.Users.ByName(name)
	if account == nil {
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, account.Login(), account.Role, account.Grants)))
}

// changeUser applies the form and renders the list. It cannot redirect, because a new token is shown once and stored
// nowhere. So a reload sends the form again, which is then refused, because its user has changed.
func (p *Pages) changeUser(w http.ResponseWriter, req *http.Request) {
	v, page := p.visit(req), &usersPage{Version: req.PostFormValue("version")}
	v.Here = "/users"
	change, token, err := readUserForm(req)
	if page.Version != "" && page.Version != p.userVersion(change.Name) {
		page.Problem = "Nothing was changed this time: the form was already sent, or " + change.Name + " has changed since it was opened."
		p.renderUsers(w, v, http.StatusConflict, page)
		return
	}
	if err == nil {
		page.Changed, err = p.Admin.ChangeUser(v.ctx(), change)
	}
	if err != nil {
		page.Form, page.Problem = change, err.Error()
		p.render(w, v, http.StatusBadRequest, "users", "Users", page)
		return
	}
	page.NewToken = token
	p.renderUsers(w, v, http.StatusOK, page)
}

func (p *Pages) renderUsers(w http.ResponseWriter, v *visit, status int, page *usersPage) {
	page.List, _ = p.Admin.ListUsers(v.ctx()) // whoever may change them may list them
	p.render(w, v, status, "users", "Users", page)
}

// readUserForm returns the change that a form asks for, with the hash of its password or of a new
// token. That token is returned too, to be shown once.
func readUserForm(req *http.Request) (c api.UserChange, token string, err error) {
	field := req.PostFormValue
	c.Verb = field("verb")
	c.User = api.User{Name: strings.TrimSpace(field("name")), Role: field("role"), Login: field("login"), Grants: strings.Fields(field("grants"))}
	var login access.Login
	switch {
	case c.Login == access.WithPassword:
		login, err = access.NewPassword(field("password"))
	case field("password") != "":
		err = errors.New("choose the login with a password, or leave the password empty")
	case c.Login == access.WithToken:
		token, login = access.NewToken()
	}
	c.Hash = login.Hash
	return c, token, err
}
