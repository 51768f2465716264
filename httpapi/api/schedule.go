package api

import "time"

// Schedule is the state of a topic's setting schedule.
type Schedule struct {
	NextTick time.Time `json:"next_tick,omitzero"` // with the offset of the schedule's zone
	Obstacle string    `json:"obstacle,omitempty"` // why a tick that is due cannot be published, human-readable
	LateMs   int64     `json:"late_ms,omitempty"`  // for how long that has been so
}
