package policy

// ChannelPatterns is the ability to read a pattern TOPIC:CHANNEL. The other abilities are the names of settings.
const ChannelPatterns = "channel-patterns"

// SeveralFields is the ability to read a key or an id of several fields.
const SeveralFields = "several-fields"

// Abilities returns the policy features that nodes announce by name. A node of protocol 4 looks for a feature's name
// before it accepts a policy that uses it. The list never grows: a new setting requires a protocol version instead.
func Abilities() []string {
	return []string{
		ChannelPatterns, SeveralFields, retryDelay, MaxRate, MaxInFlight, filter, MaxBytes, Key, keyInFlight,
		Dedupe, dedupeWindow, dedupeMaxIDs, RequireFields, HomeSetting, MaxTopics, Restoring,
	}
}
