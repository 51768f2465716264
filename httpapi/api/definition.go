package api

// Definition lists the policies, topics and channels that a mesh should have. Nothing in it is
// ephemeral or tied to one mesh.
type Definition struct {
	// Policies maps each pattern to its settings.
	Policies map[string]map[string]string `json:"policies"`

	// Topics maps each topic to its channels.
	Topics map[string][]string `json:"topics"`
}

// Export is the answer of /definition.
type Export struct {
	Definition

	// Gaps gives the reasons why the definition may be incomplete, such as a node that is down.
	Gaps []string `json:"gaps,omitempty"`

	// Notes describes the parts that are left out on purpose.
	Notes []string `json:"notes,omitempty"`
}

// Wanted is the body of /definition/compare.
type Wanted struct {
	Definition

	// Prune also asks to remove the policies, topics and channels that the definition lacks.
	Prune bool `json:"prune,omitempty"`
}

// Comparison is the answer of /definition/compare: the changes that would make a mesh match a definition.
type Comparison struct {
	// Problems says why the definition cannot be applied. If there are any, all other fields are empty.
	Problems []Problem `json:"problems,omitempty"`

	// Policies lists the policies that differ, with their settings before and after.
	Policies []PolicyChange `json:"policies,omitempty"`

	// Create lists the topics and channels that the mesh lacks.
	Create []QueueName `json:"create,omitempty"`

	// Delete lists the topics and channels to remove. It is present only with prune.
	Delete []QueueName `json:"delete,omitempty"`

	// Kept describes the settings, topics and channels that stay, but that prune would remove.
	Kept []string `json:"kept,omitempty"`

	// Gaps gives the reasons why the mesh may have more than was compared.
	Gaps []string `json:"gaps,omitempty"`

	// Plan says what the changes of policies take away.
	Plan Plan `json:"plan"`

	// PolicySteps lists the changes of policies in a safe order: no state in between loses messages
	// or a guarantee.
	PolicySteps []PolicyStep `json:"policy_steps,omitempty"`

	// Unread names the topics that have no channel yet and get several. They must be paused
	// meanwhile, so that each channel gets their backlog.
	Unread []string `json:"unread,omitempty"`
}

// Problem is a reason why a definition cannot be applied.
type Problem struct {
	// Key is the path to the faulty part of the file, such as ["policy", "orders*", "replicas"]. It
	// is empty for the whole file.
	Key []string `json:"key"`

	Text string `json:"text"`
}

// PolicyKey returns the path to a policy, or to one of its settings, in a file for nsqmesh apply. It locates a Problem.
func PolicyKey(pattern string, setting ...string) []string {
	return append([]string{"policy", pattern}, setting...)
}

// PolicyStep is one call of /policy/change.
type PolicyStep struct {
	Pattern string            `json:"pattern"`
	Set     map[string]string `json:"set,omitempty"`
	Unset   []string          `json:"unset,omitempty"`
}

// QueueName names a topic, or one of its channels.
type QueueName struct {
	Topic string `json:"topic"`

	// Channel is empty for the topic itself.
	Channel string `json:"channel,omitempty"`
}

// String returns "topic orders" or "channel orders/billing".
func (q QueueName) String() string {
	if q.Channel == "" {
		return "topic " + q.Topic
	}
	return "channel " + q.Topic + "/" + q.Channel
}

// Key returns the path to the topic or channel in a file for nsqmesh apply. It locates a Problem.
func (q QueueName) Key() []string {
	if q.Channel == "" {
		return []string{"topic", q.Topic}
	}
	return []string{"topic", q.Topic, "channels", q.Channel}
}
