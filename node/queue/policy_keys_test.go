package queue

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/testdisk"
)

func TestKeyedJobsWaitUntilTheirDeliveryIsWritten(t *testing.T) {
	inScene(t, byLetter+"max-attempts=1", func(t *testing.T, s *scene) {
		s.fill("a1", "b1", "a2")
		sub := s.worker(Terms{})
		s.disk.Fail(testdisk.Sync, "*")
		wantNow(t, sub)
		s.disk.Mend()
		time.Sleep(5 * time.Second)
		finishAll(t, sub, wantNow(t, sub, "a1", "b1"))
		wantNow(t, sub, "a2")
	})
}

func TestJobsBehindTheirKeysAreNotOverlooked(t *testing.T) {
	for name, test := range map[string]func(*scene, *Subscription){
		"the key is unset": func(s *scene, sub *Subscription) {
			s.setPolicy("durability=fsync")
			wantNow(s.t, sub, "a2", "a3")
		},
		"the oldest is dropped": func(s *scene, sub *Subscription) {
			s.setPolicy(byLetter + keepTwo)
			s.fill("a4")
			s.setPolicy("durability=fsync")
			wantNow(s.t, sub, "a3", "a4")
		},
		"the node drains": func(s *scene, _ *Subscription) {
			s.Suspend(true)
			other := receiver{left: -1}
			_, err := s.channel().Transfer(other.take, true)
			succeed(s.t, err)
			wantBodies(s.t, other.bodies(), "a1", "a2", "a3")
			s.kill()
			s.wantLeft()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, byLetter, func(t *testing.T, s *scene) {
				s.fill("a1", "a2", "a3")
				sub := s.worker(Terms{})
				wantNow(t, sub, "a1")
				test(s, sub)
			})
		})
	}
}
