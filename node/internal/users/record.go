package users

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// record is what the mesh knows about a name. That of a removed user stays forever, because an old disk may return at any time.
type record struct {
	api.User

	// Hash is the hash of the user's token or password.
	Hash string `json:"hash,omitempty"`

	// Life counts the creates that followed a removal. It and the fields below order the records of a
	// name, each before the next. So a removal beats all edits that were made without knowing of it,
	// and a new token or password beats all changes of the old one's rights.
	Life uint64 `json:"life"`

	Removed bool `json:"removed,omitempty"`

	// Logins counts the tokens or passwords that the user has had in this Life.
	Logins uint64 `json:"logins"`

	// Edits counts the changes of rights since the last of those.
	Edits uint64 `json:"edits"`
}

// beats reports whether r supersedes another record of the same user. Ties are broken by content, so that all nodes
// choose alike. Any record beats the zero value.
func (r record) beats(other record) bool {
	return cmp.Or(slices.Compare(r.rank(), other.rank()), slices.Compare(r.text(), other.text())) > 0
}

// rank returns the version of a user's record. Life counts re-creations, Logins new credentials, and Edits changes of
// rights. Within one Life a removal beats all changes, so only a later create undoes it.
func (r record) rank() []uint64 {
	if r.Removed {
		return []uint64{r.Life, 1}
	}
	return []uint64{r.Life, 0, r.Logins, r.Edits}
}

func (r record) text() []byte {
	text, _ := json.Marshal(r) // plain data cannot fail
	return text
}

func (r record) exists() bool { return r.Name != "" && !r.Removed }

func (r record) account() (*access.Account, error) {
	role, grants, err := access.ParseRights(r.Role, r.Grants)
	if err != nil {
		return nil, err
	}
	return access.NewAccount(r.Name, access.Login{Way: r.Login, Hash: r.Hash}, role, grants...)
}
