package admin

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// alertLateTick is longer than a failover holds a tick up.
const alertLateTick = 10 * time.Second

// mergeSchedules returns the worst report about each topic, because only some nodes know that a tick is late.
func mergeSchedules(policies replies[policyAnswer]) map[string]*api.Schedule {
	all := map[string]*api.Schedule{}
	for _, answer := range policies.answered() {
		for topic, s := range answer.Schedules {
			if all[topic] == nil || s.LateMs > all[topic].LateMs {
				all[topic] = &s
			}
		}
	}
	return all
}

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
