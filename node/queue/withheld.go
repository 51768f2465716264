package queue

// withheld says why the consumer gets fewer messages than its RDY allows, or is empty. The limits of a policy and of
// memory concern all consumers alike, so throttledBy reports those. c.mu is held.
func (s *Subscription) withheld() string {
	if s.reserved && s.readyCount > s.unanswered() {
		return "reserved for messages that may have crashed a worker"
	}
	return s.channel.dealer.Withheld(&s.taker)
}

// withheld is like that of a subscription, for the first consumer that has a reason. c.mu is held.
func (c *Channel) withheld() string {
	for _, s := range c.consumers {
		switch why := s.withheld(); {
		case why == "":
		case s.zone == remote:
			return "the consumers of a node are " + why
		default:
			return "a consumer is " + why
		}
	}
	return ""
}
