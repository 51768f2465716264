//go:build !windows

package service

import "context"

// Run only calls the daemon, because service managers here stop it with a signal.
func Run(ctx context.Context, d Daemon) (status int) { return d(ctx) }
