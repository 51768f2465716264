// Package dirty collects the names of the topics and channels that have changed, so that a loop visits only those.
package dirty

// Set holds the changed channels of each topic. The zero value is empty. It is not safe for concurrent use.
type Set map[string]Channels

// Channels is a set of channel names. Nil stands for the topic itself and all its channels.
type Channels map[string]struct{}

// Add adds a channel, or the whole topic if channel is empty.
func (s *Set) Add(topic, channel string) {
	if *s == nil {
		*s = Set{}
	}
	switch channels, known := (*s)[topic]; {
	case channel == "":
		(*s)[topic] = nil
	case !known:
		(*s)[topic] = Channels{channel: {}}
	case channels != nil:
		channels[channel] = struct{}{}
	}
}

// Merge adds all names of another set.
func (s *Set) Merge(other Set) {
	for topic, channels := range other {
		if channels == nil {
			s.Add(topic, "")
		}
		for channel := range channels {
			s.Add(topic, channel)
		}
	}
}

// Take returns the names and empties the set.
func (s *Set) Take() Set {
	taken := *s
	*s = nil
	return taken
}
