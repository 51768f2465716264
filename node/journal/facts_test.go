package journal

import (
	"testing"
	"time"
)

func TestFactsSurviveTheLogAndASnapshot(t *testing.T) {
	for name, snapshot := range map[string]bool{"log": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			dir, retention := t.TempDir(), Retention{Age: time.Hour, Bytes: 1 << 40, Version: 7, FromFile: true}
			j := open(t, dir, Options{})
			topic := j.topic("orders")
			topic.SetCreated(3)
			topic.SetOpen(true)
			topic.Retain(retention)
			topic.OpenCursor("billing", 4, nil)
			messages := batch("deferred", "waiting")
			messages[0].Due = time.Now().Add(time.Hour).UnixNano()
			if err := topic.Publish(messages); err != nil {
				t.Fatal(err)
			}
			if snapshot {
				saveSnapshot(t, j.replica)
			}
			if err := j.Close(); err != nil {
				t.Fatal(err)
			}
			topic = open(t, dir, Options{}).topic("orders")
			topic.SetCreated(9)
			c, _ := topic.OpenCursor("billing", 9, nil)
			if topic.Created("") != 3 || topic.Created("billing") != 4 || topic.Recorded() != retention {
				t.Errorf("got stamps %d and %d and %+v, want 3, 4 and %+v", topic.Created(""), topic.Created("billing"), topic.Recorded(), retention)
			}
			if n := c.Count(); n != (Counts{Waiting: 1, Deferred: 1}) {
				t.Errorf("got %+v, want one waiting and one deferred message", n)
			}
		})
	}
}
