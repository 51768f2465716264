package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Key is a key behind which messages of a channel wait.
type Key struct{ api.Key }

// shownKeys is the number of the longest keys that a channel shows.
const shownKeys = 5

// Name returns the key in quotes. Keys come from message bodies, so control characters are escaped for the terminal.
func (k Key) Name() string {
	if k.Key.Key == "" {
		return "(no key)"
	}
	return strconv.Quote(k.Key.Key)
}

// Holder says what the messages of the key wait for.
func (k Key) Holder() string {
	var all []string
	if k.InFlight > 0 {
		all = append(all, Grouped(int64(k.InFlight))+" in flight")
	}
	if k.Paced {
		all = append(all, "held back by key-rate")
	}
	if k.DelayedMs > 0 {
		how := "deferred"
		if k.Attempts > 0 {
			how = "requeued"
		}
		all = append(all, fmt.Sprintf("a %s message is due in %s", how, FormatDuration(max(time.Second, time.Duration(k.DelayedMs)*time.Millisecond))))
	}
	if k.Attempts > 1 || (k.Attempts > 0 && k.DelayedMs > 0) {
		all = append(all, Plural(int64(k.Attempts), "attempt")+" so far")
	}
	return cmp.Or(strings.Join(all, ", "), "its next message waits for a consumer")
}

// LongestKeys returns the keys behind which most messages of a channel wait. Keys are parts of bodies, so it returns none to a user who may not
// consume the channel. A command has no user here: the nodes check its token.
func (a *Admin) LongestKeys(ctx context.Context, c *ChannelRow) []Key {
	keys := []Key{}
	v, hasUser := ctx.Value(visitorKey{}).(visitor)
	forbidden := hasUser && !v.user.May(access.Need{Rights: access.Consume, Topic: c.Topic, Channel: c.Name})
	if c.Keys == nil || c.Keys.Behind == 0 || forbidden {
		return keys
	}
	s, err := a.State(ctx)
	if err != nil {
		return keys
	}
	holders := s.members.withQueue(&c.Queue).withoutStock()
	for _, answer := range askAll[api.LongestKeys](ctx, a, holders, "/channel/keys"+Query("topic", c.Topic, "channel", c.Name)).answered() {
		for _, k := range answer.Keys {
			keys = append(keys, Key{k})
		}
	}
	slices.SortStableFunc(keys, func(x, y Key) int { return cmp.Compare(y.Waiting, x.Waiting) })
	return keys[:min(len(keys), shownKeys)]
}

// addKeys adds one node's counters about ordering keys to the channel's. k is nil if the channel has no key.
func (c *ChannelRow) addKeys(k *api.Keys) {
	if k == nil {
		return
	}
	sum := cmp.Or(c.Keys, &api.Keys{})
	c.Keys = &api.Keys{
		Keys: sum.Keys + k.Keys, Behind: sum.Behind + k.Behind, Full: sum.Full || k.Full, WithoutKey: sum.WithoutKey + k.WithoutKey,
		Delayed: sum.Delayed + k.Delayed, Paced: sum.Paced + k.Paced,
	}
}

// WaitsForKeys says why a channel's messages wait although consumers have room for them. It is empty unless their keys are the reason.
func (c *ChannelRow) WaitsForKeys() string {
	if c.Keys == nil || c.Paused > 0 || c.Throttled != "" || c.Ready <= c.InFlight {
		return ""
	}
	switch mostWaitForKey := 2*(c.Keys.Behind-c.Keys.Paced) > c.Depth; {
	case c.Keys.Full:
		return fmt.Sprintf("%s wait behind %s, which is all that the channel can hold: newer keys wait too", Grouped(c.Keys.Behind), Plural(c.Keys.Keys, "busy key"))
	case mostWaitForKey && c.Keys.Delayed > 0:
		return fmt.Sprintf("%s waiting behind others of the same key, %s held by a message that is not due; more consumers would not help",
			Plural(c.Keys.Behind, "message"), Plural(c.Keys.Delayed, "key"))
	case mostWaitForKey:
		return fmt.Sprintf("%s waiting behind %s; more consumers would not help", Plural(c.Keys.Behind, "message"), Plural(c.Keys.Keys, "busy key"))
	}
	return ""
}

func (row *TopicRow) addDuplicates(t *api.Topic) {
	row.Duplicates += t.Duplicates
	row.WithoutID += t.WithoutID
	row.OtherBodies += t.OtherBodies
	row.ForgottenIDs += t.ForgottenIDs
	row.hasLateLetters = row.hasLateLetters || t.HasLateLetters
	row.otherBodiesLately = row.otherBodiesLately || t.OtherBodiesLately
	row.forgottenIDsLately = row.forgottenIDsLately || t.ForgottenIDsLately
}
