package queue

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// claiming has the other nodes make one claim to every delivery, or none while that is nil.
func claiming(claim *atomic.Pointer[Claim]) func(*Options) {
	return func(o *Options) {
		o.Claims = func(_, _ string, asked []Delivery) (all []Claim) {
			for _, d := range asked {
				if c := claim.Load(); c != nil {
					all = append(all, *c)
					all[len(all)-1].Delivery = d
				}
			}
			return all
		}
	}
}

var stillRunning = &Claim{Outcome: Touched, Left: 20 * time.Second}

func TestClaimsDecideWhatComesAgainAfterAKill(t *testing.T) {
	finished, missing := &Claim{Outcome: Finished}, &Claim{Outcome: Kept, Left: 5 * time.Second}
	for name, c := range map[string]struct {
		first, later *Claim
		after        time.Duration
		attempt      uint16 // 0 if the messages never come again
	}{
		"unclaimed":           {nil, nil, 0, 2},
		"finished":            {finished, nil, 0, 0},
		"finished later":      {stillRunning, finished, 0, 0},
		"dropped":             {&Claim{Outcome: Finished, Verdict: Dropped}, nil, 0, 0},
		"touched on and on":   {stillRunning, stillRunning, 0, 0},
		"returned":            {&Claim{Outcome: Returned}, nil, 0, 1},
		"requeued":            {&Claim{Outcome: Requeued, Delay: 9 * time.Second, Ago: 4 * time.Second}, nil, 5 * time.Second, 2},
		"postponed":           {&Claim{Outcome: Requeued, Verdict: Postponed, Delay: 5 * time.Second}, nil, 5 * time.Second, 1},
		"worker has left":     {stillRunning, nil, stillRunning.Left + claimGrace, 2},
		"worker's node hangs": {stillRunning, missing, stillRunning.Left + claimGrace, 2},
		"worker's node stops": {&Claim{Outcome: Touched, Verdict: CutOff, Left: time.Minute}, nil, 0, 2},
		"node is missing":     {missing, missing, missing.Left, 2},
		"node returns":        {missing, finished, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, "durability=fsync", func(t *testing.T, s *scene) {
				s.run(Terms{Remote: true}, "a", "b")
				s.fill("c") // its write records the deliveries
				var claim atomic.Pointer[Claim]
				claim.Store(c.first)
				s.kill(claiming(&claim))
				claim.Store(c.later)
				sub, w := subscribe(t, s.channel(), 9, Terms{})
				var got, want []string
				began := time.Now()
				consumeFor(30*time.Second, sub, w, func(batch []message.Message) {
					for _, m := range batch {
						got = append(got, fmt.Sprint(m.Body, m.Attempts, time.Since(began).Round(time.Second)))
					}
					finishAll(t, sub, batch)
				})
				if c.attempt > 0 {
					want = []string{fmt.Sprint("a", c.attempt, c.after), fmt.Sprint("b", c.attempt, c.after)}
				}
				slices.Sort(got)
				wantBodies(t, got, append(want, "c1 0s")...)
				if n := s.topic().Holding(); (n > 0) != (c.later == stillRunning) {
					t.Errorf("%d messages are unfinished", n)
				}
			})
		})
	}
}

func TestUnclaimedJobHoldsItsKeyUntilItsTimeout(t *testing.T) {
	for _, settings := range []string{byLetter, byLetter + "max-in-flight=9"} {
		inScene(t, settings, func(t *testing.T, s *scene) {
			old, ids := s.run(Terms{}, "a1", "b1")
			time.Sleep(20 * time.Second)
			old.Touch(ids[1:], noFailure(t))
			s.fill("a2", "b2")
			s.kill(claiming(new(atomic.Pointer[Claim])))
			sub := s.worker(Terms{})
			time.Sleep(30 * time.Second)
			wantNow(t, sub)
			for _, key := range []string{"a", "b"} {
				time.Sleep(20 * time.Second)
				finishAll(t, sub, wantNow(t, sub, key+"1"))
				finishAll(t, sub, wantNow(t, sub, key+"2"))
			}
		})
	}
}

func TestJobThatNoNodeClaimsIsNoTimeout(t *testing.T) {
	for _, reasonToAdopt := range []string{"unique=bytes:0-2", "max-in-flight=9"} {
		inScene(t, byLetter+reasonToAdopt+" retry-delay=1h", func(t *testing.T, s *scene) {
			s.run(Terms{}, "a1")
			s.kill(claiming(new(atomic.Pointer[Claim])))
			sub := s.worker(Terms{})
			time.Sleep(s.options.MsgTimeout + time.Second)
			wantNow(t, sub, "a1")
			if n := s.Stats("t", "c")[0].Channels[0].TimeoutCount; n != 0 {
				t.Errorf("got %d timeouts", n)
			}

			s.setPolicy(byLetter + reasonToAdopt + " max-attempts=2 dead-letter-topic=dead")
			s.kill()
			time.Sleep(s.options.MsgTimeout + time.Second)
			text, _ := os.ReadFile(filepath.Join(s.options.DataPath, "nsqmesh.letters"))
			if letters := ParseLetters(text); len(letters) != 1 || letters[0].Error != unknownEnd {
				t.Errorf("got the dead letters %+v, want one that names the crash", letters)
			}
		})
	}
}

func TestDrainedJobsThatStillRunAreNotDeliveredAgain(t *testing.T) {
	var claim atomic.Pointer[Claim]
	inScene(t, "durability=fsync", func(t *testing.T, s *scene) {
		claim.Store(stillRunning)
		batch := bodies(1, "a", "b")
		batch[0].Attempts, batch[1].Attempts = 1, 1
		succeed(t, s.channel().Accept(batch))
		sub := s.worker(Terms{})
		wantNow(t, sub)
		s.channel().Reclaim(Reclaim{IDs: []message.ID{2}})
		wantNow(t, sub, "b")
		claim.Store(nil)
		time.Sleep(30 * time.Second)
		wantNow(t, sub, "a")
	}, claiming(&claim))
}

func TestAnswersAreFetchedWhenTheRelayHasEnded(t *testing.T) {
	var claim atomic.Pointer[Claim]
	inScene(t, "durability=fsync", func(_ *testing.T, s *scene) {
		node, _ := s.run(Terms{Remote: true}, "a", "b")
		claim.Store(&Claim{Outcome: Finished})
		node.FollowClaims()
		time.Sleep(2 * time.Minute)
		s.wantLeft()
	}, claiming(&claim))
}
