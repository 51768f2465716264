package api

import "strings"

// User is an account, without its hash.
type User struct {
	Name   string   `json:"name"`
	Role   string   `json:"role"`             // viewer, operator, admin, or nobody for one that has only grants
	Login  string   `json:"login"`            // password, token or proxy
	Grants []string `json:"grants,omitempty"` // such as consume=orders*:billing or max-connections=200
}

// Rights returns the role and the grants in words.
func (u User) Rights() string {
	return strings.TrimSpace(strings.TrimPrefix(u.Role, "nobody") + " " + strings.Join(u.Grants, " "))
}

// ListedUser is an account that is in force.
type ListedUser struct {
	User
	Source string `json:"source"` // mesh or file
	Fixed  bool   `json:"fixed"`  // an admin of the users file, whom only an edit of that file changes
}

// Users lists the accounts of one node.
type Users struct {
	Users []ListedUser `json:"users"`
	Notes []string     `json:"notes"` // about names that both the mesh and the users file have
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
	Verb string `json:"verb"` // create; replace, which also takes a name that exists; set, which keeps the login; delete, which needs only the name
	User
	Hash string `json:"hash,omitempty"` // the SHA-256 of a token in hex, or the bcrypt hash of a password
}

// UserChanged says which nodes have a change of a user.
type UserChanged struct {
	Name    string        `json:"name"`
	Done    string        `json:"done"`  // in words
	Nodes   int           `json:"nodes"` // that have it on disk and in force
	Missing []UnawareNode `json:"missing"`
}

// UnawareNode is a node that lacks a change of a user.
type UnawareNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"` // continues a sentence that begins with its name
	Down   bool   `json:"down"`   // it gets the change when it returns
}
