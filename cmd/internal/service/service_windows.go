package service

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// A stop may wait for running jobs. Meanwhile the handler reports every progressEvery, and asks for
// waitHint more, or the manager would take the service for hung.
const (
	progressEvery = time.Second
	waitHint      = 30 * time.Second
)

// Run calls the daemon. In a service, a stop of the service or of the machine ends its context.
func Run(ctx context.Context, d Daemon) (status int) {
	if isService, _ := svc.IsWindowsService(); !isService { // a user who may not ask is no service
		return d(ctx)
	}
	h := &handler{ctx: ctx, daemon: d}
	switch err := svc.Run("", h); { // a service with a process of its own needs no name
	case errors.Is(err, windows.ERROR_FAILED_SERVICE_CONTROLLER_CONNECT): // it is none after all
		return d(ctx)
	case err != nil:
		return cli.ExitFault
	}
	return h.status
}

type handler struct {
	ctx    context.Context
	daemon Daemon

	// status is the exit status, once Execute has returned.
	status int
}

// Execute implements svc.Handler. It returns only when the daemon has, because Windows may then end the process.
func (h *handler) Execute(_ []string, requests <-chan svc.ChangeRequest, states chan<- svc.Status) (ownCode bool, code uint32) {
	ctx, stop := context.WithCancel(h.ctx)
	defer stop()
	ended := make(chan int)
	go func() { ended <- h.runBesideProgram(ctx) }()
	state := svc.Status{State: svc.Running, Accepts: svc.AcceptStop | svc.AcceptShutdown}
	var progress <-chan time.Time
	for {
		states <- state
		select {
		case h.status = <-ended:
			return h.status != cli.ExitOK, uint32(h.status)
		case <-progress:
			state.CheckPoint++
		case r := <-requests:
			if r.Cmd == svc.Stop || r.Cmd == svc.Shutdown {
				stop()
				state = svc.Status{State: svc.StopPending, WaitHint: uint32(waitHint.Milliseconds())}
				progress = time.Tick(progressEvery)
			}
		}
	}
}

// runBesideProgram runs the daemon in the program's directory instead of System32. A stock nsqd does
// so too, and therefore has its data there unless --data-path is absolute.
func (h *handler) runBesideProgram(ctx context.Context) (status int) {
	program, err := os.Executable()
	if err != nil || os.Chdir(filepath.Dir(program)) != nil {
		return cli.ExitFault
	}
	return h.daemon(ctx)
}
