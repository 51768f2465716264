package client

// Duplicate is a published message that the topic's dedupe or unique has left out, because a message with its id is stored.
type Duplicate struct {
	Topic string

	// Index is the message's position among the bodies of a MultiPublish, and 0 for other publishes.
	Index int

	// Body is the body that was left out. It may share its memory with the one that was passed to the
	// publish.
	Body []byte

	// OtherBody is set if the stored message has another body, so two different messages may share an id.
	OtherBody bool
}

// WithDuplicateHandler returns a Producer that shares p's connections, and calls handle for each message of its publishes that is left
// out. Such a publish still succeeds, after handle has returned. Other answers wait meanwhile, so handle must not block or publish.
//
// If a message had to be sent again, the stored one may be its own first try. It is then reported only with OtherBody.
func (p *Producer) WithDuplicateHandler(handle func(Duplicate)) *Producer {
	with := *p
	with.onDuplicate = &handle
	return &with
}

// A node that has left messages out answers with okWithDuplicates and a digit for each message of the command.
const (
	okWithDuplicates = "OK "
	sameBody         = '1'
	otherBody        = '2'
)

// reportDuplicates tells the publishes of one command which messages dedupe left out. Each message has one digit.
func reportDuplicates(list []*publish, digits []byte) {
	for _, m := range list {
		n := min(m.count(), len(digits))
		if m.onDuplicate != nil {
			m.reportDuplicates(digits[:n])
		}
		digits = digits[n:]
	}
}

// reportDuplicates calls onDuplicate for each message whose digit in the node's answer marks it as a duplicate. After a
// resend, an identical body is not reported, because it may be this publish's own first try.
func (m *publish) reportDuplicates(digits []byte) {
	for i, digit := range digits {
		d := Duplicate{Topic: m.topic, Index: i, Body: m.body, OtherBody: digit == otherBody}
		if m.command == mpub {
			d.Body = m.bodies[i]
		}
		if d.OtherBody || (digit == sameBody && !m.unconfirmed) {
			m.onDuplicate(d)
		}
	}
}
