package api

import "strings"

// User is an account, without its hash.
type User struct {
	Name string `json:"name"`

	// Role is "viewer", "operator", "admin", or "nobody" for an account that has only grants.
	Role string `json:"role"`

	// Login is "password", "token", or "proxy" for a user whom a proxy or a certificate identifies.
	Login string `json:"login"`

	// Grants lists rights and limits besides the role, such as consume=orders*:billing or
	// max-connections=200.
	Grants []string `json:"grants,omitempty"`
}

// Rights returns the role and the grants in words.
func (u User) Rights() string {
	return strings.TrimSpace(strings.TrimPrefix(u.Role, "nobody") + " " + strings.Join(u.Grants, " "))
}

// ListedUser is an account that is in force.
type ListedUser struct {
	User

	// Source is "mesh" for an account that all nodes share, or "file" for one in this node's users file.
	Source string `json:"source"`

	// Fixed is set for an admin of the users file, whom only an edit of that file can change.
	Fixed bool `json:"fixed"`
}

// Users lists the accounts of one node.
type Users struct {
	Users []ListedUser `json:"users"`

	// Notes says which account counts, where both the mesh and the users file have a name.
	Notes []string `json:"notes"`
}

// The verbs of a UserChange.
const (
	CreateUser  = "create"
	ReplaceUser = "replace"
	SetUser     = "set"
	DeleteUser  = "delete"
)

// UserChange changes a user on all nodes.
type UserChange struct {
	// Verb is "create"; "replace", which also takes a name that exists; "set", which keeps the login;
	// or "delete", which needs only the name.
	Verb string `json:"verb"`

	User

	// Hash is the SHA-256 of a token in hex, or the bcrypt hash of a password.
	Hash string `json:"hash,omitempty"`
}

// UserChanged says which nodes have a change of a user.
type UserChanged struct {
	Name string `json:"name"`

	// Done describes the change in words.
	Done string `json:"done"`

	// Nodes counts the nodes that have stored and applied the change.
	Nodes int `json:"nodes"`

	Missing []UnawareNode `json:"missing"`
}

// UnawareNode is a node that lacks a change of a user.
type UnawareNode struct {
	Node string `json:"node"`

	// Reason continues a sentence that begins with the node's name.
	Reason string `json:"reason"`

	// Down is set if the node is down or cut off. It gets the change when it returns.
	Down bool `json:"down"`
}
