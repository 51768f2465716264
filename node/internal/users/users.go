// Package users keeps the users of the mesh the same on all nodes. Package access combines them with those of a node's users file.
//
//	record.go    what is known about a name, and which of two records counts
//	store.go     this node's records, in force and on disk
//	change.go    an admin's change, which goes to all nodes at once
//	exchange.go  the calls, and the loops that keep this node up to date
//	follower.go  catching up with a node that announces another digest
//	logouts.go   the sessions that users have ended, which are shared and saved in the same way
//
// Unlike policies, the records are not in the registry, which travels over unprotected links too. It has only each node's digest.
package users

import (
	"errors"
	"log/slog"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Options configures a Replicator.
type Options struct {
	// Users is nil without a users file. The node then keeps no users, and only says so to others.
	Users *access.Users

	// Protected is set if a key or certificates protect the links. Records travel only then.
	Protected bool

	Peers    *peers.Peers
	Registry *registry.Registry

	// Synced waits for the first sync with the mesh, and returns false if done is closed before.
	Synced func(done <-chan struct{}) bool

	Disk files.Volume
	Dir  string
	Log  *slog.Logger
}

// Replicator keeps the users of the mesh on one node.
type Replicator struct {
	o       Options
	store   store
	logouts logoutStore

	recordsOfOthers follower[[]record]
	logoutsOfOthers follower[access.Logouts]
}

// New returns a Replicator, which replicates the users of the mesh, and registers its calls for other nodes.
func New(o Options) *Replicator {
	rep := &Replicator{o: o, store: store{
		file: storeFileIn(o.Disk, o.Dir), inForce: o.Users, log: o.Log, records: map[string]record{},
		announce: func(digest string) { o.Registry.SetNote(registry.UsersNote, []byte(digest)) },
	}, logouts: logoutStore{
		file: logoutsFileIn(o.Disk, o.Dir), inForce: o.Users, log: o.Log,
		announce: func(digest string) { o.Registry.SetNote(registry.LogoutsNote, []byte(digest)) },
	}}
	rep.recordsOfOthers = follower[[]record]{
		peers: o.Peers, registry: o.Registry, note: registry.UsersNote, fetch: fetchCall, merge: func(all []record) { rep.store.merge(all...) },
	}
	rep.logoutsOfOthers = follower[access.Logouts]{
		peers: o.Peers, registry: o.Registry, note: registry.LogoutsNote, fetch: fetchLogoutsCall, merge: rep.logouts.merge,
	}
	fetchLogoutsCall.Handle(o.Peers, rep.answerFetchLogouts)
	pushLogoutCall.Handle(o.Peers, rep.answerPushLogout)
	fetchCall.Handle(o.Peers, rep.answerFetch)
	pushCall.Handle(o.Peers, rep.answerPush)
	return rep
}

// Load puts the saved users and logouts in force. A damaged file is no error.
func (rep *Replicator) Load() error {
	if rep.o.Users == nil {
		return nil
	}
	return errors.Join(rep.store.load(), rep.logouts.load())
}

// List returns the accounts that are in force on this node, which must have a users file.
func (rep *Replicator) List() *api.Users {
	list := &api.Users{Users: []api.ListedUser{}, Notes: []string{}}
	for _, a := range rep.o.Users.List() {
		source := rep.o.Users.Source(a.Name)
		row := api.ListedUser{User: a.Describe(), Source: "file", Fixed: source == access.AdminOfFile}
		if source == access.TheMesh {
			row.Source = "mesh"
		}
		list.Users = append(list.Users, row)
		if row.Fixed && rep.store.get(a.Name).exists() {
			list.Notes = append(list.Notes, a.Name+" is an admin in the users file, which hides the user of the mesh with that name")
		}
	}
	for _, name := range rep.o.Users.Overruled() {
		list.Notes = append(list.Notes, name+" in the users file is ignored, because the mesh has deleted or replaced that user")
	}
	return list
}
