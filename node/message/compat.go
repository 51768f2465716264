package message

import "time"

// Doubt is a Skew.
//
// Deprecated: Use Skew.
type Doubt = Skew

// Doubt records a skew.
//
// Deprecated: Use AddSkew.
func (c *Clock) Doubt(s Skew) { c.AddSkew(s) }

// Expiry returns a timestamp before which all messages have expired.
//
// Deprecated: Use Expired.
func (c *Clock) Expiry(limit time.Duration) int64 {
	if c != nil && c.unchecked.Load() {
		return 0
	}
	return c.State().Earliest(limit)
}

// HistoryExpiry is like Expiry for retained messages, which do not age in a downtime that no other node has confirmed.
//
// Deprecated: Use HistoryExpired.
func (c *Clock) HistoryExpiry(limit time.Duration) int64 {
	return c.Expiry(limit) - int64(largestLead(c.State().Downtimes, limit))
}
