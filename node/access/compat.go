package access

import (
	"cmp"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ToSendBack returns what sending back the dead letters in a topic needs without a check of each
// letter's origin: they go to the topics whose policies name it. If none does any more, they may go anywhere.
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
