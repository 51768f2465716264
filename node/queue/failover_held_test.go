package queue

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	heldTimeout = 20 * time.Second
	heldTag     = 7

	// pastHeldTimeout allows for the rounding of a stored deadline.
	pastHeldTimeout = heldTimeout + claimGrace + 5*time.Second
)

// heldScene has one job at a polling worker of this node.
type heldScene struct {
	*scene
	sub *Subscription
	job message.Message

	// claim is what the other nodes say of any delivery, and polls counts the questions to them.
	claim atomic.Pointer[Claim]
	polls atomic.Int32
}

// withHeldJob runs a test after the first report of a job.
func withHeldJob(t *testing.T, settings string, test func(*testing.T, *heldScene)) {
	h := new(heldScene)
	inScene(t, "durability=fsync "+settings, func(t *testing.T, s *scene) {
		h.scene = s
		s.fill("a1")
		h.sub, h.job = h.poll("a1")
		h.want(Held, Kept, h.report())
		time.Sleep(time.Second) // the journal stores it
		test(t, h)
	}, claiming(&h.claim), func(o *Options) {
		ask := o.Claims
		o.Claims = func(topic, channel string, asked []Delivery) []Claim {
			h.polls.Add(1)
			return ask(topic, channel, asked)
		}
	})
}

// poll has a new worker take one job.
func (h *heldScene) poll(body string) (*Subscription, message.Message) {
	h.t.Helper()
	sub, _ := subscribe(h.t, h.channel(), 0, Terms{MsgTimeout: heldTimeout})
	sub.SetDemand(1)
	return sub, wantNow(h.t, sub, body)[0]
}

func reportOf(m message.Message, tag uint16) Report {
	return Report{ID: m.ID, Attempt: m.Attempts, Timestamp: m.Timestamp, Tag: tag, Time: heldTimeout}
}

func (h *heldScene) report() Report { return reportOf(h.job, heldTag) }

func (h *heldScene) want(want Reported, outcome Outcome, r Report) {
	h.t.Helper()
	if got := h.channel().TakeReports(Reports{Outcome: outcome, Worker: "an address", Jobs: []Report{r}})[0]; got != want {
		h.t.Fatalf("a report with the outcome %v has the result %d, want %d", outcome, got, want)
	}
}

// wantWaiting checks which jobs an idle worker gets now.
func (h *heldScene) wantWaiting(bodies ...string) {
	h.t.Helper()
	sub := h.worker(Terms{})
	defer sub.Close()
	wantNow(h.t, sub, bodies...)
}

// stallFor runs the channel's timeouts as if its timer came late by some time.
func (h *heldScene) stallFor(late time.Duration) {
	c := h.channel()
	c.mu.Lock()
	f, _ := c.contents.inFlight.get(h.job.ID)
	c.contents.requeueAndUnlock(c.takeTimedOut(nil, f.deadline+int64(late)))
}

type storeInDoubt struct{ Store }

func (storeInDoubt) InDoubt() bool { return true }

// loseLease makes the job's journal uncertain of its leader, until the result is called.
func (h *heldScene) loseLease() (regain func()) {
	c := h.channel()
	swap := func(stores []store) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.contents.stores = stores
	}
	before := c.contents.stores
	inDoubt := slices.Clone(before)
	for i := range inDoubt {
		inDoubt[i].Store = storeInDoubt{inDoubt[i].Store}
	}
	swap(inDoubt)
	return func() { swap(before) }
}

func TestHeldJobWaitsForItsReceiptAfterAnyOutage(t *testing.T) {
	for _, settings := range []string{"", "max-attempts=1", "key=bytes:0-1"} {
		withHeldJob(t, settings, func(_ *testing.T, h *heldScene) {
			h.sub.Touch([]message.ID{h.job.ID}, noFailure(h.t)) // it must not replace the tag
			time.Sleep(time.Second)
			h.kill(func(*Options) { time.Sleep(3 * heldTimeout) })
			time.Sleep(ReceiptGrace - time.Second)
			for range 3 {
				h.wantWaiting()
				h.want(Held, Touched, h.report())
				time.Sleep(heldTimeout - time.Second)
			}
			h.want(Applied, Finished, h.report())
			h.kill()
			time.Sleep(pastHeldTimeout)
			h.wantLeft()
		})
	}
}

func TestOnlyTheStoredReceiptIsTaken(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.kill()
		otherTag, otherAttempt := h.report(), h.report()
		otherTag.Tag++
		otherAttempt.Attempt++
		for _, outcome := range []Outcome{Kept, Touched, Finished} {
			h.want(NotHere, outcome, otherTag)
			h.want(NotHere, outcome, otherAttempt)
		}
		time.Sleep(pastHeldTimeout)
		h.wantWaiting("a1")
	})
}

func TestOnlyTheNodeOfADeliveryReportsIt(t *testing.T) {
	withHeldJob(t, "", func(t *testing.T, h *heldScene) {
		h.fill("b1")
		_, job := h.poll("b1")
		r := reportOf(job, heldTag)
		h.want(NotHere, Finished, r)
		if got := h.channel().TakeReports(Reports{Outcome: Kept, Node: "other", Jobs: []Report{r}})[0]; got != NotHere {
			t.Errorf("another node's report has the result %d", got)
		}
		r.Timestamp++ // another message with that id
		h.want(NotHere, Kept, r)
	})
}

func TestNextDeliveryIsNotHeldByTheLastOne(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.sub.Return([]message.ID{h.job.ID})
		h.poll("a1")
		h.want(NotHere, Finished, h.report())
	})
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.kill(func(o *Options) { o.Claims = nil }) // so that the job waits in its journal
		time.Sleep(pastHeldTimeout)
		_, next := h.poll("a1")
		h.want(NotHere, Finished, reportOf(next, heldTag))
	})
}

func TestDelayNeverLooksHeld(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		now := time.Now().UnixNano()
		delay := time.Duration(message.HeldUntil(now+int64(heldTimeout), heldTag) - now)
		h.sub.Requeue([]message.ID{h.job.ID}, []time.Duration{delay}, noFailure(h.t))
		time.Sleep(time.Second)
		h.kill()
		h.want(NotHere, Finished, h.report())
	})
}

func TestLateReportKeepsNoAbandonedJob(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.sub.Close()
		time.Sleep(heldTimeout / 2)
		h.want(Held, Kept, h.report())
		time.Sleep(heldTimeout / 2)
		h.wantWaiting("a1")
	})
}

func TestLeaderThatReturnsKeepsTheTagOfTheOneBetween(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.fill("b1")
		_, job := h.poll("b1")
		c := h.channel()
		c.mu.Lock()
		f, _ := c.contents.inFlight.get(job.ID)
		stored := f.message
		stored.Due = message.HeldUntil(time.Now().Add(heldTimeout).UnixNano(), heldTag)
		c.contents.inFlight.markRelayed(f, noSourceNode)
		c.recovery.reown(&stored)
		c.mu.Unlock()
		h.want(Applied, Finished, reportOf(job, heldTag))
	})
}

func TestRequeueOnDisconnectHoldsNothing(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.setPolicy("durability=fsync requeue-on-disconnect=true")
		h.fill("b1")
		_, job := h.poll("b1")
		h.want(Applied, Kept, reportOf(job, heldTag))
	})
}

func TestLastAnswerByReceiptCountsOnlyWhenStored(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.disk.Fail(testdisk.Write, "*")
		h.want(NotKnownYet, Finished, h.report())
	})
}

func TestReceiptIsNotJudgedInDoubt(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		regain := h.loseLease()
		h.want(NotKnownYet, Touched, h.report())
		regain()
		h.kill(func(o *Options) {
			o.Claims = func(string, string, []Delivery) []Claim { time.Sleep(time.Second); return nil }
		})
		h.want(NotKnownYet, Touched, h.report())
		time.Sleep(2 * time.Second)
		h.want(Held, Touched, h.report())
		time.Sleep(pastHeldTimeout) // the proxy ends
	})
}

func TestTouchByReceiptNeedsRenewBeyondTheLongestTimeout(t *testing.T) {
	for _, renew := range []bool{false, true} {
		withHeldJob(t, "", func(t *testing.T, h *heldScene) {
			r, got := h.report(), Held
			r.Renew = renew
			for end := time.Now().Add(h.options.MaxMsgTimeout + heldTimeout); time.Now().Before(end); time.Sleep(heldTimeout / 2) {
				got = h.channel().TakeReports(Reports{Outcome: Touched, Jobs: []Report{r}})[0]
			}
			if (got == Held) != renew {
				t.Errorf("with renew=%t the last touch has the result %d", renew, got)
			}
		})
	}
}

func TestOnlyItsReceiptSpeaksForAReclaimedJob(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		ids := []message.ID{h.job.ID}
		h.want(Held, Touched, h.report())
		h.sub.TimeOut(ids)
		h.sub.Abandon(ids, []time.Duration{0})
		h.sub.Close()
		time.Sleep(time.Second)
		h.wantWaiting()
		if len(h.RunningJobs()) != 1 {
			h.t.Error("the job counts as abandoned")
		}
	})
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.kill()
		time.Sleep(time.Second)
		h.want(Held, Touched, h.report())
		h.claim.Store(&Claim{Outcome: Requeued, Verdict: Postponed, Delay: time.Hour, Ago: time.Minute}) // of an earlier delivery
		time.Sleep(heldTimeout / 2)
		h.want(Held, Touched, h.report())
		h.claim.Store(&Claim{Outcome: Finished}) // the worker is back at its node
		time.Sleep(pastHeldTimeout)
		h.wantLeft()
	})
}

func TestReturnOfAnEarlierDeliveryLeavesAHeldJob(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.claim.Store(&Claim{Outcome: Returned})
		h.kill()
		h.wantWaiting()
		h.want(Applied, Finished, h.report())
	})
}

func TestProxyRarelyAsksAboutAJobThatBypassesItsNode(t *testing.T) {
	const span = 10 * time.Second
	for isOrphan, most := range map[bool]int32{false: int32(span/claimPause/rarePolls) + 1, true: 0} {
		withHeldJob(t, "", func(t *testing.T, h *heldScene) {
			h.kill()
			r := h.report()
			r.IsOrphan = isOrphan
			h.want(Held, Touched, r)
			h.polls.Store(0)
			if time.Sleep(span); h.polls.Load() > most {
				t.Errorf("it has asked %d times, want at most %d", h.polls.Load(), most)
			}
			h.want(Applied, Finished, r)
		})
	}
}

func TestProxyAsksBeforeAnyTimeout(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.kill()
		r := h.report()
		r.Time = rarePolls / 2 * claimPause
		h.want(Held, Touched, r)
		h.claim.Store(&Claim{Outcome: Finished})
		time.Sleep(pastHeldTimeout)
		h.wantLeft()
	})
}

func TestStallIsNoTimeoutOfAHeldJob(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.stallFor(2 * StallTime)
		h.wantWaiting()
		h.stallFor(StallTime / 2)
		h.wantWaiting("a1")
	})
}

func TestLeaderWithoutLeaseGivesUpNoLastAttempt(t *testing.T) {
	withHeldJob(t, "max-attempts=1 dead-letter-topic=dead", func(_ *testing.T, h *heldScene) {
		regain := h.loseLease()
		time.Sleep(pastHeldTimeout)
		regain()
		h.want(Applied, Finished, h.report())
	})
}

func TestStopCutsOffNoHeldJob(t *testing.T) {
	withHeldJob(t, "max-attempts=1 dead-letter-topic=dead", func(t *testing.T, h *heldScene) {
		if running, unheld := h.RunningJobs(), h.UnheldJobs(); len(running) != 1 || len(unheld) != 0 {
			t.Errorf("%v run, and %v are not held", running, unheld)
		}
		h.CutOffJobs(t.Context())
		h.claim.Store(&Claim{Outcome: Touched, Verdict: CutOff, Left: heldTimeout}) // the worker's node stops too
		h.restart()
		h.claim.Store(nil)
		time.Sleep(time.Second)
		h.want(Applied, Finished, h.report())
	})
}

func TestHeldJobKeepsItsUniqueID(t *testing.T) {
	for name, news := range map[string]func(*heldScene){
		"its node claims it": func(h *heldScene) { h.claim.Store(stillRunning) },
		"its node is silent": func(h *heldScene) {
			h.claim.Store(&Claim{Outcome: Kept})
			h.want(Held, Touched, h.report())
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHeldJob(t, "unique=bytes:0-1 max-attempts=1", func(_ *testing.T, h *heldScene) {
				h.kill()
				news(h)
				time.Sleep(time.Second)
				h.fill("a2")
				h.want(Applied, Finished, h.report())
				h.wantLeft()
			})
		})
	}
}

func TestPublishIsStoredIfTheSilentNodeOfAHeldJobMayHaveItsFinish(t *testing.T) {
	withHeldJob(t, "unique=bytes:0-1", func(_ *testing.T, h *heldScene) {
		h.kill()
		h.want(Held, Touched, h.report())
		h.want(Held, Kept, h.report())
		h.claim.Store(&Claim{Outcome: Kept})
		h.fill("a2")
		h.want(Applied, Finished, h.report())
		h.wantLeft("a2")
	})
}

func TestReclaimedJobNamesItsWorker(t *testing.T) {
	withHeldJob(t, "", func(t *testing.T, h *heldScene) {
		h.kill()
		r := h.report()
		r.Worker = "importer"
		h.want(Held, Kept, r)
		h.want(Applied, Requeued, h.report())
		if errors := h.channel().Errors(); len(errors) != 1 || errors[0].Worker != r.Worker {
			t.Errorf("the errors are %+v", errors)
		}
	})
}

func TestJobUnderAnAliasIsHeldAndInterrupted(t *testing.T) {
	withHeldJob(t, "", func(t *testing.T, h *heldScene) {
		h.fill("b1")
		_, job := h.poll("b1")
		job.ID = aliasOf(&job) // as at a node where another job has its id
		r := reportOf(job, heldTag+1)
		h.want(Held, Kept, r)
		time.Sleep(time.Second)
		h.kill()
		r.Timestamp = 0 // a receipt lacks it
		h.want(Held, Touched, r)
		h.drop(h.job.ID + 1)
		h.want(WasInterrupted, Touched, r)
		h.want(Applied, Finished, h.report())
	})
}

// drop interrupts the jobs in flight from an id on.
func (h *heldScene) drop(from message.ID) {
	h.t.Helper()
	c := h.channel()
	var ids []message.ID
	c.mu.Lock()
	for f := range c.contents.inFlight.all {
		if f.message.ID >= from {
			ids = append(ids, f.message.ID)
		}
	}
	c.mu.Unlock()
	_, err := h.Withdraw(h.topic(), c, Withdrawal{IDs: ids, Interrupt: true})
	succeed(h.t, err)
}

func TestInterruptionNamesOneReceiptForAWhile(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.drop(h.job.ID)
		h.want(WasInterrupted, Touched, h.report())
		h.want(NotHere, Touched, reportOf(h.job, heldTag+1))
		time.Sleep(InterruptionTime)
		h.want(NotHere, Touched, h.report())
	})
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.drop(h.job.ID)
		h.channel().ForgetAnswers() // as a replay does
		h.want(NotHere, Touched, h.report())
	})
}

func TestJobThatIsStillStoredIsNotInterrupted(t *testing.T) {
	withHeldJob(t, "", func(_ *testing.T, h *heldScene) {
		h.channel().Interrupt([]message.ID{h.job.ID}) // as by a drop that then fails
		h.want(Held, Touched, h.report())
	})
}

func TestInterruptionWaitsForTheRecoveryOfItsJob(t *testing.T) {
	withHeldJob(t, "unique=bytes:0-1", func(t *testing.T, h *heldScene) {
		h.kill(func(o *Options) {
			o.Claims = func(string, string, []Delivery) []Claim { time.Sleep(time.Second); return nil }
		})
		if got, err := h.topic().Interrupt("a"); got != message.Running || err != nil {
			t.Fatalf("the cancel returns %v and %v", got, err)
		}
		synctest.Wait()
		h.want(Interrupted, Touched, h.report())
		h.want(Applied, Requeued, h.report())
		time.Sleep(pastHeldTimeout)
		h.wantLeft()
	})
}
