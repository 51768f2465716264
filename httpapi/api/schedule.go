package api

import "time"

// Schedule is the state of a topic's setting schedule.
type Schedule struct {
	// NextTick is when the next scheduled message is due, with the offset of the schedule's time zone.
	NextTick time.Time `json:"next_tick,omitzero"`

	// Obstacle explains why a tick that is due cannot be published. It is absent while all is well.
	Obstacle string `json:"obstacle,omitempty"`

	// LateMs says for how many milliseconds the Obstacle has held the tick up.
	LateMs int64 `json:"late_ms,omitempty"`
}
