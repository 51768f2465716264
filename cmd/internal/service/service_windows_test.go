package service

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/windows/svc"
)

func TestAStopWaitsForTheDaemonAndReportsProgress(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, command := range []svc.Cmd{svc.Stop, svc.Shutdown} {
		synctest.Test(t, func(t *testing.T) {
			saved := false
			h := &handler{ctx: t.Context(), daemon: func(ctx context.Context) int {
				<-ctx.Done()
				time.Sleep(3 * waitHint)
				saved = true
				return 0
			}}
			requests, states := make(chan svc.ChangeRequest), make(chan svc.Status)
			go func() {
				defer close(states)
				if own, code := h.Execute(nil, requests, states); own || code != 0 || !saved {
					t.Errorf("ended with %v, %d; saved: %v", own, code, saved)
				}
			}()
			for _, next := range []svc.Cmd{svc.Interrogate, command} {
				if s := <-states; s.State != svc.Running || s.Accepts != svc.AcceptStop|svc.AcceptShutdown {
					t.Errorf("before the stop: %+v", s)
				}
				requests <- svc.ChangeRequest{Cmd: next}
			}
			for last, more := <-states; more; {
				began, before := time.Now(), last
				last, more = <-states
				late := time.Since(began).Milliseconds() >= int64(before.WaitHint)
				if late || before.State != svc.StopPending || (more && last.CheckPoint <= before.CheckPoint) {
					t.Errorf("%+v came %v after %+v", last, time.Since(began), before)
				}
			}
		})
	}
}

func TestADaemonRunsBesideTheProgramAndReportsItsFailure(t *testing.T) {
	t.Chdir(t.TempDir())
	h := &handler{ctx: t.Context(), daemon: func(context.Context) int {
		program, _ := os.Executable()
		if _, err := os.Stat(filepath.Base(program)); err != nil {
			t.Error(err)
		}
		return 2
	}}
	if own, code := h.Execute(nil, nil, make(chan svc.Status, 1)); !own || code != 2 || h.status != 2 {
		t.Errorf("ended with %v, %d and status %d, want 2", own, code, h.status)
	}
}
