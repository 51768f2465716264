package users

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

var (
	errOpenLinks   = errors.New("users travel only over protected links: give all nodes --gossip-key-file or --cluster-tls-cert, or edit their users files")
	errExists      = errors.New("the user exists: set its rights, or replace it (--replace), which ends its token or password")
	errAdminOfFile = errors.New("an admin of the users file changes only there: use --file on each node")
	errInFile      = errors.New("the user is in the users file: use --file on each node, or replace it by a user of the mesh")
	errOvertaken   = errors.New("another change of this user, made at the same time, has won: list the users")
	errVerb        = errors.New("the verb must be create, replace, set or delete")
	errTooLarge    = fmt.Errorf("the grants of a user may have %d bytes", maxRecord)
)

// Change changes a user on all nodes, and says which of them lack the change. This node must have a users file. After an error the
// change is not in force.
func (rep *Replicator) Change(ctx context.Context, c api.UserChange) (*api.UserChanged, error) {
	switch {
	case !access.ValidName(c.Name):
		return nil, access.ErrBadName
	case !rep.o.Synced(ctx.Done()):
		return nil, ctx.Err()
	case rep.shares():
		rep.recordsOfOthers.catchUp(ctx)
	case len(rep.o.Peers.WithLeavers()) > 1: // there are other nodes, but no protected links to send users over
		return nil, errOpenLinks
	}
	source := rep.o.Users.Source(c.Name)
	r, err := rep.store.edit(c.Name, func(old record) (record, error) { return old.after(c, source) })
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Name, err)
	}
	answers, missing := rep.broadcast(context.WithoutCancel(ctx), r)
	for _, a := range answers {
		rep.store.merge(a.Value.Record)
	}
	if rep.store.get(c.Name).beats(r) {
		return nil, fmt.Errorf("%s: %w", c.Name, errOvertaken)
	}
	report := reportOf(answers, missing)
	report.Name, report.Done = c.Name, describe(c, source)
	return report, nil
}

// after returns a user's record with a change applied, and its version counters set so that it supersedes r on all
// nodes. source says where the user's current account is defined.
func (r record) after(c api.UserChange, source access.Source) (record, error) {
	if err := r.checkVerb(c.Verb, source); err != nil {
		return r, err
	}
	switch {
	case c.Verb == api.DeleteUser:
		return record{User: api.User{Name: c.Name}, Life: r.Life, Removed: true}, nil
	case c.Verb == api.SetUser:
		r.Role, r.Grants = c.Role, c.Grants
		r.Edits++
	case r.Removed: // a deleted user is created again; the higher Life beats the removal
		r = record{User: c.User, Hash: c.Hash, Life: r.Life + 1, Logins: 1}
	default: // a create or replace; the higher Logins beats all edits of the old login's rights
		r = record{User: c.User, Hash: c.Hash, Life: r.Life, Logins: r.Logins + 1}
	}
	if len(r.text()) > maxRecord {
		return r, errTooLarge
	}
	_, err := r.account()
	return r, err
}

// checkVerb returns an error if a verb cannot be applied to this user, whose current account is defined in source. A
// delete may be repeated, to confirm that all nodes have it.
func (r record) checkVerb(verb string, source access.Source) error {
	switch {
	case !slices.Contains([]string{api.CreateUser, api.ReplaceUser, api.SetUser, api.DeleteUser}, verb):
		return errVerb
	case verb == api.DeleteUser && r.exists(): // this holds even if an admin of the file hides the user
		return nil
	case source == access.AdminOfFile:
		return errAdminOfFile
	case verb == api.CreateUser && (r.exists() || source == access.TheFile):
		return errExists
	case verb == api.SetUser && source == access.TheFile:
		return errInFile
	case verb == api.SetUser && !r.exists(), verb == api.DeleteUser && source == access.Nowhere && !r.Removed:
		return access.ErrNoUser
	}
	return nil
}

// describe says what a change has done. before is where the user was defined until then.
func describe(c api.UserChange, before access.Source) string {
	switch {
	case c.Verb == api.DeleteUser:
		return "deleted " + c.Name
	case c.Verb == api.SetUser:
		return "set " + c.Name + " to " + c.Rights()
	case before == access.Nowhere:
		return "created " + c.Name + " as " + c.Rights()
	}
	return "replaced " + c.Name + " with a new login, as " + c.Rights()
}

// reportOf counts the nodes on which a change is in force and saved, and lists the others with a reason.
func reportOf(answers []peers.Answer[ack], missing peers.Missing) *api.UserChanged {
	report := &api.UserChanged{Missing: []api.UnawareNode{}}
	for _, a := range answers {
		if a.Value.Problem == "" {
			report.Nodes++
		} else {
			report.Missing = append(report.Missing, api.UnawareNode{Node: a.From.Name, Reason: a.Value.Problem})
		}
	}
	for _, m := range missing {
		n := api.UnawareNode{Node: m.Name, Reason: "does not answer, and gets the change when it does"}
		if errors.Is(m.Why, peers.ErrDown) {
			n.Reason, n.Down = "is down or cut off, and gets the change when it returns", true
		}
		report.Missing = append(report.Missing, n)
	}
	slices.SortFunc(report.Missing, func(a, b api.UnawareNode) int { return cmp.Compare(a.Node, b.Node) })
	return report
}
