package api

import "time"

// Schedule is the state of a topic's setting schedule.
type Schedule struct {
	// NextTick is when the next scheduled message is due, with the offset of its time zone. It is
	// absent if all entries are off.
	NextTick time.Time `json:"next_tick,omitzero"`

	// LastTick is the time of the last tick that one of the present entries has published. It is
	// absent if there is none, or without LastKnown.
	LastTick time.Time `json:"last_tick,omitzero"`

	// LastKnown is set if the leader of the topic's home has answered. Only that knows the last ticks.
	LastKnown bool `json:"last_known,omitempty"`

	// Obstacle explains why a tick that is due cannot be published. It is absent while all is well.
	Obstacle string `json:"obstacle,omitempty"`

	// LateMs says for how many milliseconds the Obstacle has held the tick up.
	LateMs int64 `json:"late_ms,omitempty"`
}

// ScheduleEntry is one periodic job of a topic's schedule.
type ScheduleEntry struct {
	// Times says when its ticks are due, such as "30 2 * * *" or "@every 1h".
	Times string `json:"times"`

	// Body is the JSON object that each tick has, without "at". It is absent if there is none.
	Body string `json:"body,omitempty"`

	// Off is set if the entry is switched off.
	Off bool `json:"off,omitempty"`

	// NextTick is when its next tick is due, with the offset of its time zone. It is absent if the
	// entry is off.
	NextTick time.Time `json:"next_tick,omitzero"`

	// LastTick is the time of its last tick that was published. It is absent if there is none, or
	// without the schedule's LastKnown.
	LastTick time.Time `json:"last_tick,omitzero"`
}
