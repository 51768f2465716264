package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// alertLateTick is longer than a failover holds a tick up.
const alertLateTick = 10 * time.Second

// isLate reports whether a schedule needs attention. s may be nil.
func isLate(s *api.Schedule) bool { return s != nil && s.LateMs >= alertLateTick.Milliseconds() }

func describeLateTick(s *api.Schedule) string {
	return "a tick of its schedule could not be published for " + FormatDuration(time.Duration(s.LateMs)*time.Millisecond)
}

// explainLateTick adds a late tick to the topic's other problem. If the topic refuses publishes, that is the cause.
func (t *TopicRow) explainLateTick() {
	if !isLate(t.Schedule) {
		return
	}
	text := describeLateTick(t.Schedule)
	if t.refusesNow() == "" {
		text += ": " + t.Schedule.Obstacle
	}
	if t.Why != "" {
		text += "; " + t.Why
	}
	t.Stuck, t.Why = cmp.Or(t.Stuck, LateTick), text
}

// uncreatedScheduleAlerts returns the alerts for schedules whose topics cannot be created.
func (s *MeshState) uncreatedScheduleAlerts() (list []Alert) {
	if s.Limited { // a topic that seems to be missing may be hidden from the user
		return nil
	}
	for _, topic := range slices.Sorted(maps.Keys(s.durability.schedules)) {
		if one := s.durability.schedules[topic]; isLate(one) && s.topic(topic) == nil {
			list = append(list, Alert{Kind: LateTick, Grave: true, Next: "Create the topic, or remove its schedule.",
				Text: "for the new topic " + topic + ", " + describeLateTick(one) + ": " + one.Obstacle})
		}
	}
	return list
}

// scheduleNotes returns a note on the topics whose ticks nobody gets, as when a worker has misspelt the name. It is no
// alert, because a first deploy may set the schedule before it starts the workers.
func (s *MeshState) scheduleNotes() []string {
	var unread []string
	for i := range s.Topics {
		if t := &s.Topics[i]; t.Schedule != nil && !t.Schedule.LastTick.IsZero() && t.Channels == 0 {
			unread = append(unread, t.Name)
		}
	}
	if unread == nil {
		return nil
	}
	return []string{fmt.Sprintf("no channel gets the scheduled ticks of %s: start a worker, or check the name that it uses", theTopics(unread))}
}
