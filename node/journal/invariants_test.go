package journal

import "testing"

func TestEachBreachOfTheInvariantOfRunningMessagesIsFound(t *testing.T) {
	waiting, lent := pending{number: 1}, pending{number: 2}
	for name, breach := range map[string]func(*Cursor){
		"none":               nil,
		"running and lent":   func(c *Cursor) { c.running.add([]pending{lent}) },
		"running and queued": func(c *Cursor) { c.redeliver.add([]pending{waiting}) },
		"revoked and queued": func(c *Cursor) { c.front = []pending{lent} },
		"running and unread": func(c *Cursor) { c.next = waiting.number },
		"not revoked":        func(c *Cursor) { c.lent.get(7).revoked = false },
		"without details":    func(c *Cursor) { clear(c.lent.revoked) },
		"without a loan":     func(c *Cursor) { c.lent.revoked[8] = new(RevokedCopy) },
	} {
		c := &Cursor{next: 3}
		c.running.add([]pending{waiting})
		c.lent.add(loan{pending: lent, id: 7, running: true})
		c.revokeLoan(c.lent.get(7), new(RevokedCopy))
		if breach != nil {
			breach(c)
		}
		if fault := c.faultOfRunning(); (fault == "") != (breach == nil) {
			t.Errorf("%s: got %q", name, fault)
		}
	}
}
