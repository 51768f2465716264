package policy

// A node of an earlier release ignores what it does not know of a policy, and would deliver without the limit. So each node announces the
// recent parts that it knows, and a change is refused while a node lacks one that the change needs.

// ChannelPatterns is the ability to read a pattern TOPIC:CHANNEL. The other abilities are the names of recent settings.
const ChannelPatterns = "channel-patterns"

// SeveralFields is the ability to read a key or an id of several fields.
const SeveralFields = "several-fields"

// Abilities returns the words that this release announces.
func Abilities() []string {
	all := []string{ChannelPatterns, SeveralFields}
	for _, s := range settings {
		if s.marks&recent != 0 {
			all = append(all, s.Name)
		}
	}
	return all
}

// Needs returns the abilities that a node must have to follow a policy.
func Needs(pattern string, p Policy) (all []string) {
	for _, ability := range Abilities() {
		if _, sets := p[ability]; sets || ability == ChannelPatterns && ofChannels(pattern) && len(p) > 0 {
			all = append(all, ability)
		}
	}
	if p.hasSeveralFields() {
		all = append(all, SeveralFields)
	}
	return all
}
