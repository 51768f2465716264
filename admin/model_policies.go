package admin

import "github.com/nsqmesh/nsqmesh/node/policy"

// PolicyList lists all policies, the most general first, and the settings that they can have.
type PolicyList struct {
	Coverage
	Rules    []PolicyRule    `json:"rules"`
	Settings []PolicySetting `json:"settings"`

	// Inherited lists what dead-letter topics inherit, to be as safe as their sources.
	Inherited []InheritedSetting `json:"inherited"`
}

// PolicyRule is the policy for the topics that match a name or pattern.
type PolicyRule struct {
	Pattern string `json:"pattern"`

	// Source is mesh, or file for the config file of a node.
	Source string `json:"source"`

	// Policy has the values by the name of their setting.
	Policy policy.Policy `json:"policy"`

	// Nodes names those with this policy. It is empty if all that answer have it.
	Nodes []string `json:"nodes"`

	// Topics counts those that match now.
	Topics int `json:"topics"`

	// RetryNote says in words about how long a failing message is retried. It may be empty.
	RetryNote string `json:"retry_note"`
}

// InheritedSetting is a durability or a number of replicas that a dead-letter topic has because its sources have it.
type InheritedSetting = policy.Inherited

// PolicySetting describes a setting that a policy can have.
type PolicySetting struct {
	Name string `json:"name"`

	// Form describes the syntax of its value in words.
	Form string `json:"form"`

	Help string `json:"help"`

	// ForChannels is set if a pattern TOPIC:CHANNEL may have it.
	ForChannels bool `json:"for_channels"`

	// Choices has all possible values, where they are few.
	Choices []string `json:"choices,omitempty"`

	// Group is the title of the settings that have the same purpose.
	Group string `json:"group,omitempty"`
}

// HeldSetting is an effective setting of a topic or channel, and the policy that it comes from.
type HeldSetting struct {
	Setting string `json:"setting"`
	Value   string `json:"value"`
	Pattern string `json:"pattern"`

	// Source is mesh, or file for the config file of a node.
	Source string `json:"source"`

	// Nodes names those on which it applies. It is empty if it does on all that answer.
	Nodes []string `json:"nodes"`

	// Inherited is set if a dead-letter topic has it because the topics of Pattern send their dead
	// letters there.
	Inherited bool `json:"inherited"`
}
