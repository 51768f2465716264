package message

// Three facts share the four bytes of Message.Source, because a further field would make every message a sixth larger.
// No message needs two of them at once. Only the accessors in this file use the field.
//
//	RelayTag  a message that came through a relay
//	BodySize  a message from a journal, while it waits without its body
//	Repeat    a message in a publisher's batch that dedupe has left out, and that no queue gets

// RelayTag returns the number by which a relay finds the source node of a message FromRelay.
func (m *Message) RelayTag() uint32 { return m.Source }

// SetRelayTag stores the number by which a relay finds the node that the message came from.
func (m *Message) SetRelayTag(tag uint32) { m.Source = tag }

// DropBody frees the body of a durable message, which its journal still has, and remembers its size.
func (m *Message) DropBody() { m.Body, m.Source = "", uint32(len(m.Body)) }

// SetBody undoes DropBody, and clears the remembered size.
func (m *Message) SetBody(body string) { m.Body, m.Source = body, 0 }

// LacksBody reports whether DropBody has left a size in place of the body.
func (m *Message) LacksBody() bool { return m.Body == "" && m.Source > 0 && m.Durable() }

// BodySize returns the length of the body, also if it was dropped.
func (m *Message) BodySize() int {
	if m.LacksBody() {
		return int(m.Source)
	}
	return len(m.Body)
}

// Repeat returns whether dedupe has left out a message that a client has published.
func (m *Message) Repeat() Repeat { return Repeat(m.Source) }

// SetRepeat records in a publisher's message whether dedupe has left it out as a duplicate.
func (m *Message) SetRepeat(r Repeat) { m.Source = uint32(r) }
