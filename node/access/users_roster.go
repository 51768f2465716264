package access

import (
	"maps"
	"slices"
)

// roster is one version of the accounts that are in force on a node. It does not change.
//
// The mesh decides about each name that it has or has removed, so an old users file brings nobody back. The admins of the file are the
// exception: whatever happens to the mesh, they can log in.
type roster struct {
	// users is the owner of this roster, which knows whether it is still in force.
	users *Users

	// secret comes from the users file. It signs sessions, the digest and the token of nodes.
	secret string

	// digest caches the result of computeDigest.
	digest string

	// accounts lists those of the file in its order, and then those of the mesh by name.
	accounts []*Account

	// byName holds the accounts that are not tokens.
	byName map[string]*Account

	// byHash holds the tokens by their hashes, including the one that nodes use among themselves.
	byHash map[string]*Account

	// sources says where the account with each name comes from.
	sources map[string]Source

	// overruled names the accounts of the file that are ignored, because the mesh has replaced or
	// deleted them.
	overruled []string
}

// Source says where the account with a name comes from.
type Source int

// The sources.
const (
	Nowhere Source = iota
	TheMesh
	TheFile

	// AdminOfFile marks an admin of the users file, whom the mesh cannot change.
	AdminOfFile
)

// newRoster merges the accounts of the users file and of the mesh, where nil is a deleted user, and adds the nodes' own
// token. The mesh wins a conflict, except over admins of the file, who must always be able to log in.
func newRoster(u *Users, f *usersFile, mesh map[string]*Account) *roster {
	r := &roster{users: u, secret: f.secret, byName: map[string]*Account{}, byHash: map[string]*Account{}}
	r.sources = map[string]Source{nodeName: AdminOfFile}
	r.byHash[tokenHash(r.nodeToken())] = &Account{Principal: Principal{Name: nodeName, Role: Admin, roster: r}, Token: true}
	for _, a := range f.accounts {
		if a.IsAdmin() {
			r.sources[a.Name] = AdminOfFile
		}
	}
	for _, a := range f.accounts {
		_, inMesh := mesh[a.Name]
		switch {
		case r.sources[a.Name] == AdminOfFile:
			r.add(*a, AdminOfFile)
		case inMesh:
			r.overruled = append(r.overruled, a.Name)
		default:
			r.add(*a, TheFile)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(mesh)) {
		if mesh[name] != nil && r.sources[name] != AdminOfFile {
			r.add(*mesh[name], TheMesh)
		}
	}
	r.digest = r.computeDigest()
	return r
}

// add puts an account in force. Of two with the same name or token, the first counts.
func (r *roster) add(a Account, from Source) {
	a.roster = r
	r.accounts = append(r.accounts, &a)
	r.sources[a.Name] = from
	index, key := r.byName, a.Name
	if a.Token {
		index, key = r.byHash, a.hash
	}
	if index[key] == nil {
		index[key] = &a
	}
}

// computeDigest returns a keyed hash of all accounts, by which nodes compare their users without revealing them.
func (r *roster) computeDigest() string {
	lines := []string{"digest"}
	for _, index := range []map[string]*Account{r.byName, r.byHash} {
		for _, a := range index {
			lines = append(lines, a.line())
		}
	}
	slices.Sort(lines[1:])
	return r.sign(lines...)[:16]
}
