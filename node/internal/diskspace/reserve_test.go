package diskspace

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

func TestReserveFollowsWhatJournalsHoldAndWhatIsFree(t *testing.T) {
	for name, c := range map[string]struct{ free, held, total, local, withReplicas int64 }{ // in MB
		"a tiny disk":           {26, 0, 32, 4, 16},
		"a crowded disk":        {300, 0, 20_000, 15, 1000},
		"a backlog on that one": {20, 280, 20_000, 15, 1000},
		"a large backlog":       {500, 90_000, 100_000, 1024, 1024},
	} {
		m := New(func() (int64, int64) { return c.free * mb, c.total * mb }, nil)
		j := m.ForJournal(nil)
		j.Holds(7 * mb)
		j.Holds(c.held * mb)
		_, local := m.Space()
		_, invited := m.SpaceForReplicas()
		m.ForJournal(replicas{})
		if _, after := m.Space(); local != c.local*mb || invited != c.withReplicas*mb || after != invited {
			t.Errorf("%s: the reserve is %d MB, %d for a first replica, and then %d", name, local/mb, invited/mb, after/mb)
		}
	}
}

func TestReplicatedTopicsStopAtTheFloor(t *testing.T) {
	if got := refusedBy(admitting(keeperOf(512, threeTopics).ForJournal(replicas{}))); got != "large medium small" {
		t.Errorf("refused %q", got)
	}
}

func TestHealthFailsOnlyWhilePublishesAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(600)
		j := s.ForJournal(nil)
		want := func(when string, want error) {
			t.Helper()
			if got := j.Health(); !errors.Is(got, want) {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		}
		_, _ = j.Admit("small", 100), j.Admit("large", 0)
		want("below the reserve, after a small topic and a forecast", nil)
		_ = j.Admit("large", 100)
		time.Sleep(time.Hour)
		want("long after a refusal", journal.ErrFull)
		s.free.Store(2000 * mb)
		want("with room", nil)
		s.free.Store(mb)
		time.Sleep(time.Second)
		want("at the last bytes", journal.ErrFull)
	})
}

func TestBatchThatDoesNotFitCountsAsAShortageForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(1030)
		j := s.ForJournal(nil)
		if j.Admit("large", 10*mb) == nil || j.Health() == nil {
			t.Fatal("a batch may take the reserve")
		}
		if _, refused := s.Refuses("large"); !refused || j.HasRoom() || j.Lacking() != 4*mb || !j.Expendable()("large") {
			t.Errorf("nothing makes room for its retry: %d bytes are lacking", j.Lacking())
		}
		if err := errors.Join(j.Admit("large", mb), j.Health()); err != nil {
			t.Errorf("a smaller batch: %v", err)
		}
		_ = j.Admit("large", 10*mb)
		if time.Sleep(recentRefusal); j.Health() != nil || j.Lacking() > 0 {
			t.Error("the shortage lasts without a publisher")
		}
	})
}

func TestSlowDiskIsNotOverrunWhileItsAnswerIsOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(1100)
		j := s.ForJournal(nil)
		_ = j.Admit("large", 1)
		s.slowDown(t, time.Second)
		for s.free.Load() > 0 && j.Admit("large", mb) == nil {
			s.free.Add(-mb)
			j.Wrote(mb)
		}
		if free := s.free.Load() / mb; free != 1024 {
			t.Errorf("%d MB are left", free)
		}
	})
}

func TestRoomForAStopLetsNoDurablePublishWaitForASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(50_000)
		s.StopRoom.Claim(500 * mb)
		s.HasRoom()
		s.slowDown(t, time.Second)
		began := time.Now()
		if err := s.StopRoom.AdmitDurable("large"); err != nil || time.Since(began) > gaugePatience {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}
