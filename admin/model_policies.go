package admin

import "github.com/nsqmesh/nsqmesh/node/policy"

// PolicyList lists all policies, the most general first, and the settings that they can have.
type PolicyList struct {
	Coverage
	Rules     []PolicyRule       `json:"rules"`
	Settings  []PolicySetting    `json:"settings"`
	Inherited []InheritedSetting `json:"inherited"` // by dead-letter topics, which are as safe as their sources
}

// PolicyRule is the policy for the topics that match a name or pattern.
type PolicyRule struct {
	Pattern string        `json:"pattern"`
	Source  string        `json:"source"` // mesh, or file: the config file of a node
	Policy  policy.Policy `json:"policy"` // value by setting
	Nodes   []string      `json:"nodes"`  // nodes with this policy; empty means all
	Topics  int           `json:"topics"` // number of topics that match now

	RetryNote string `json:"retry_note"` // about how long a failing message is retried, in words; may be empty
}

// InheritedSetting is a durability or a number of replicas that a dead-letter topic has because its sources have it.
type InheritedSetting = policy.Inherited

// PolicySetting describes a setting that a policy can have.
type PolicySetting struct {
	Name string `json:"name"`
	Form string `json:"form"` // human-readable syntax of its value
	Help string `json:"help"`

	ForChannels bool `json:"for_channels"` // a pattern TOPIC:CHANNEL may have it

	Choices []string `json:"choices,omitempty"` // all possible values, where they are few
	Group   string   `json:"group,omitempty"`   // title of the settings that have the same purpose
}

// HeldSetting is a setting in force for a topic, and the policy that it comes from.
type HeldSetting struct {
	Setting string   `json:"setting"`
	Value   string   `json:"value"`
	Pattern string   `json:"pattern"`
	Source  string   `json:"source"` // mesh, or file: the config file of a node
	Nodes   []string `json:"nodes"`  // where it applies; empty means everywhere

	Inherited bool `json:"inherited"` // a dead-letter topic has it because the topics of Pattern send their dead letters there
}
