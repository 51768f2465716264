package backup

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A channel delivers its own messages before the shared ones.
func TestOnlyTheEndOfATopicWithKeysIsShared(t *testing.T) {
	for settings, want := range map[string]string{
		"durability=disk": "map[:[1 3] a:[2] b:[2]]",
		"key=topic":       "map[:[3] a:[1 2] b:[1 2]]",
	} {
		topic := Topic{Name: "orders", Channels: []Channel{{Name: "a"}, {Name: "b"}}}
		records := []Record{
			{Body: "1", Channels: []Pending{{Channel: "a"}, {Channel: "b"}}},
			{Body: "2", Channels: []Pending{{Channel: "a"}, {"b", Progress{Due: 1}}}},
			{Body: "3", Channels: []Pending{{Channel: "a"}, {Channel: "b"}}},
		}
		r := restorer{backup: &Summary{}, nodes: make([]surveyed, 1), inForce: policy.NewRules(parseRules("mesh orders " + settings)), read: map[string]int64{}}
		r.backup.count(Batch{topic.Name, records})
		got := map[string][]string{}
		for to, part := range r.split(topic, records, false) {
			for _, record := range part {
				got[to.channel] = append(got[to.channel], record.Body)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("with %s: got %v, want %s", settings, got, want)
		}
	}
}

type refusal string

func (r refusal) Error() string { return "refused" }
func (r refusal) Code() string  { return string(r) }

func TestOnlyTheCodeOfAnAnswerSaysThatNothingWasStored(t *testing.T) {
	for err, want := range map[error]bool{
		fmt.Errorf("node a: %w", refusal(NotStored)):            false,
		refusal("NO_QUORUM"):                                    true,
		errors.New("POST /restore?channel=NOT_STORED: timeout"): true,
	} {
		if got := mayBeStored(err); got != want {
			t.Errorf("mayBeStored(%v) = %v", err, got)
		}
	}
}
