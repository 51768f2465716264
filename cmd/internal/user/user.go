// Package user implements "nsqmesh user", which changes the users of a mesh (mesh.go) or of a users file (file.go). A password is never
// taken from the command line, where all users of the host could see it.
package user

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const manual = `nsqmesh user says who may do what in the web UI and, with --auth-clients,
on every port. It changes all nodes at once, or with --file one users file.

usage: nsqmesh user list
       nsqmesh user create NAME [viewer|operator|admin]
       nsqmesh user set NAME [viewer|operator|admin]
       nsqmesh user delete NAME

    nsqmesh user create --file=/etc/nsqmesh/users --token root admin >root.token
        an admin in the users file; copy that to all nodes

    nsqmesh user create --token-file=root.token --token billing \
        --publish='invoices*' --consume='orders*:billing'

create asks for the password, or reads the first line of standard input. With
--token it prints a token for a program. Only a hash is sent and stored. set
replaces role, grants and limit, and keeps the password or token; it names what
it removes, and at a terminal asks first. Nodes that lack a change are named;
unless they are down, the exit status is 1.

A role is for all topics. A viewer has read-only access and cannot view
messages. An operator can also view messages, publish, pause, requeue and
disconnect. An admin can do everything. A grant is for the topics that match a
pattern, in which * stands for any characters. An account needs one of the two.
`

// Command is nsqmesh user.
func Command() cli.Command {
	return cli.ToolCommand("user", "manage users, tokens and their rights", manual, func(f *cli.Flags) cli.Run {
		t := &tool{consent: cli.NewConsent(f)}
		f.Add(&t.file, "file", "edit this users `file`, and not the users of the mesh", notEmpty)
		f.Add(&t.replace, "replace", "let create take a name that exists, whose token or password then ends")
		f.Add(&t.token, "token", "create a token for a program; your own comes from --token-file or $NSQMESH_TOKEN")
		f.Add(&t.noPassword, "no-password", "create a user who can log in only through a proxy or with a certificate")
		f.Add(&t.view, "view", "grant the names and numbers of the topics that match a `pattern`; repeat for more")
		f.Add(&t.publish, "publish", "grant publishing to the topics that match a `pattern`; repeat for more")
		f.Add(&t.consume, "consume", "grant consuming and viewing messages, for a `pattern` TOPIC or TOPIC:CHANNEL; repeat for more")
		f.Add(&t.manage, "manage", "grant all that an admin can do to topics and channels, for a `pattern` TOPIC or TOPIC:CHANNEL; repeat for more")
		f.Add(&t.connections, access.MaxConnections, "limit the `connections` that the account has to each node, by TCP and HTTP together; 0 is no limit")
		t.mesh = cluster.NewFlags().Add(f)
		return t.run
	})
}

type tool struct {
	consent           *cli.Consent
	file              string
	mesh              *cluster.Flags
	token, noPassword bool
	replace           bool
	connections       int

	view, publish, consume, manage []string
}

// run lists or changes users: in the users file that --file names, or else in the running mesh.
func (t *tool) run(ctx context.Context, words []string, std cli.Stdio) error {
	switch {
	case t.token && t.noPassword:
		return cli.WrongUsage("--token and --no-password cannot be combined")
	case t.file == "":
		return t.mesh.With(t.runOnMesh)(ctx, words, std)
	case words[0] == "list":
		return listFile(t.file, std)
	}
	c, token, err := t.change(ctx, words, std)
	if err != nil {
		return err
	}
	if c.Verb == api.SetUser {
		users, _ := readFile(t.file) // the change reports a file that it cannot edit
		std.Target = t.file
		if err := t.confirmSet(ctx, users, c.User, std); err != nil {
			return err
		}
	}
	return changeFile(t.file, c, token, std)
}

func (t *tool) runOnMesh(ctx context.Context, mesh *cluster.Cluster, words []string, std cli.Stdio) error {
	if err := mesh.InsistOnNode(ctx); err != nil {
		return err
	}
	if words[0] == "list" {
		return listMesh(ctx, mesh, std)
	}
	c, token, err := t.change(ctx, words, std)
	if err != nil {
		return err
	}
	if (c.Verb == api.DeleteUser || c.Verb == api.ReplaceUser) && t.consent.Asks(std) {
		ends := "the token or password of " + c.Name + " ends on all nodes, also for connected clients"
		if err := t.consent.Ask(ctx, std, "End the login of "+c.Name+"?", []string{ends}); err != nil {
			return err
		}
	}
	if c.Verb == api.SetUser {
		var list struct{ Users []api.User }
		if err := mesh.View(ctx, "/users", nil, &list); err != nil {
			return err
		}
		if err := t.confirmSet(ctx, list.Users, c.User, std); err != nil {
			return err
		}
	}
	return changeMesh(ctx, mesh, c, token, std)
}

// confirmSet warns about the role and grants that an existing user would lose, and asks at a terminal.
func (t *tool) confirmSet(ctx context.Context, users []api.User, after api.User, std cli.Stdio) error {
	at := slices.IndexFunc(users, func(u api.User) bool { return u.Name == after.Name })
	if at < 0 {
		return nil
	}
	before := users[at]
	lost := slices.DeleteFunc(slices.Clone(before.Grants), func(g string) bool { return slices.Contains(after.Grants, g) })
	oldRole, _, _ := access.ParseRights(before.Role, nil) // both have been checked
	if newRole, _, _ := access.ParseRights(after.Role, nil); newRole < oldRole {
		lost = append(lost, "the role "+before.Role)
	}
	if len(lost) == 0 {
		return nil
	}
	warning := fmt.Sprintf("%s loses %s, and then has %s", after.Name, strings.Join(lost, ", "), after.Rights())
	return t.consent.Ask(ctx, std, "Replace the rights of "+after.Name+"?", []string{warning})
}

// change returns the change that the command line asks for, and a new token if it needs one.
func (t *tool) change(ctx context.Context, words []string, std cli.Stdio) (c api.UserChange, token string, err error) {
	verb, name := words[0], words[1]
	if verb == "delete" {
		return api.UserChange{Verb: api.DeleteUser, User: api.User{Name: name}}, "", nil
	}
	c.User, err = t.user(name, words[2:])
	switch {
	case err != nil:
		return c, "", err
	case verb == "set":
		c.Verb = api.SetUser
		return c, "", nil
	case t.replace:
		c.Verb = api.ReplaceUser
	default:
		c.Verb = api.CreateUser
	}
	token, login, err := t.login(ctx, name, std)
	c.Login, c.Hash = login.Way, login.Hash
	return c, token, err
}

// user returns the name and the rights that the command line gives.
func (t *tool) user(name string, role []string) (api.User, error) {
	u := api.User{Name: name, Role: access.Nobody.String()}
	if len(role) > 0 {
		u.Role = role[0]
		if _, err := access.ParseRole(u.Role); err != nil {
			return u, cli.WrongUsage("%s: %v", u.Role, err)
		}
	}
	for _, given := range []struct {
		kind     string
		patterns []string
	}{{"view", t.view}, {"publish", t.publish}, {"consume", t.consume}, {"manage", t.manage}} {
		for _, pattern := range given.patterns {
			if topic, channel, found := queuearg.Cut(pattern); found {
				pattern = topic + ":" + channel
			}
			g, err := access.ParseGrant(given.kind, pattern)
			if err != nil {
				return u, cli.WrongUsage("--%s=%s: %v", given.kind, pattern, err)
			}
			u.Grants = append(u.Grants, g.String())
		}
	}
	if u.Rights() == "" {
		return u, cli.WrongUsage("give %s a role, or grants with --view, --publish, --consume or --manage", name)
	}
	if t.connections != 0 {
		limit, err := access.ParseGrant(access.MaxConnections, strconv.Itoa(t.connections))
		if err != nil {
			return u, cli.WrongUsage("--%v", err)
		}
		u.Grants = append(u.Grants, limit.String())
	}
	return u, nil
}

// login returns how a new account is recognized, and its token if it has one.
func (t *tool) login(ctx context.Context, name string, std cli.Stdio) (token string, l access.Login, err error) {
	switch {
	case t.token:
		std.HideOutput()
		token, l = access.NewToken()
		return token, l, nil
	case t.noPassword:
		return "", access.Login{Way: access.WithProxy}, nil
	}
	password, err := askPassword(ctx, name, std)
	if err != nil {
		return "", l, err
	}
	l, err = access.NewPassword(password)
	return "", l, err
}

// notEmpty keeps a script whose variable for --file is not set from changing the whole mesh.
var notEmpty = cli.Texts(func(path string) bool { return path != "" }, "is empty: %q")

// roleCell returns a user's role for a table. Files and JSON call the lack of one "nobody".
func roleCell(u api.User) string {
	if u.Role == access.Nobody.String() {
		return "-"
	}
	return u.Role
}
