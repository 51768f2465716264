package access

import (
	"cmp"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ToSendBack returns the permissions needed to send all dead letters in a topic back. That is Requeue on each pattern
// that has it as its dead-letter topic or, if there is none, on the whole mesh.
//
// Deprecated: nodes check the origin of each letter.
func ToSendBack(topic string, rules policy.Rules) (needs []Need) {
	for _, r := range rules {
		if r.Policy[policy.DeadLetter] == topic {
			need := toPattern(Requeue, r.Pattern)
			need.Channel = cmp.Or(need.Channel, "*") // letters return to channels, not to their topic
			needs = append(needs, need)
		}
	}
	if needs == nil {
		return []Need{{Rights: Requeue}}
	}
	return needs
}

// AddUser is Add for a user. An empty password makes her passwordless.
func AddUser(path, name string, role Role, password string, grants ...Grant) (err error) {
	login := Login{Way: WithProxy}
	if password != "" {
		login, err = NewPassword(password)
	}
	if err != nil {
		return err
	}
	a, err := NewAccount(name, login, role, grants...)
	if err != nil {
		return err
	}
	beforeWrite := func() error { return nil }
	_, err = Add(path, a, beforeWrite)
	return err
}

// AddToken is Add for a new token, which it passes to show.
func AddToken(path, name string, role Role, show func(token string) error, grants ...Grant) error {
	token, login := NewToken()
	a, err := NewAccount(name, login, role, grants...)
	if err != nil {
		return err
	}
	_, err = Add(path, a, func() error { return show(token) })
	return err
}
